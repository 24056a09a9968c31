package status

import (
	"sync"

	"github.com/hanode/hanode/internal/api"
)

// poller lets concurrent waits share one status. A command for all services has one wait per service,
// and a status for each of them would keep the daemon from renewing its leases.
type poller struct {
	mu            sync.Mutex
	running, next *poll
}

type poll struct {
	done   chan struct{}
	status *api.Status
	err    error
}

// get returns the result of a read that began after the call. The caller must not modify it.
func (p *poller) get(read func() (*api.Status, error)) (*api.Status, error) {
	p.mu.Lock()
	if next := p.next; next != nil {
		p.mu.Unlock()
		<-next.done
		return next.status, next.err
	}
	own := &poll{done: make(chan struct{})}
	if earlier := p.running; earlier != nil {
		p.next = own
		p.mu.Unlock()
		<-earlier.done
		p.mu.Lock()
	}
	p.running, p.next = own, nil
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running = nil
		close(own.done)
	}()
	own.err = errPollFailed // remains if read panics
	own.status, own.err = read()
	return own.status, own.err
}

var errPollFailed = api.Errorf(api.CodeFailed, "cannot read the status; see the log of the daemon")
