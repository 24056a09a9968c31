package peers

import (
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// warmFor is how long a connection waits for the next question. A console asks for the status each
// second, and a TLS handshake with each other node would cost more than the answer.
const warmFor = 1500 * time.Millisecond

// warmClients are connections to other nodes that were just used, at most one for each name.
type warmClients struct{ byName sync.Map }

// warmClient is one rest of a client. Whoever takes it out of the map owns the client.
type warmClient struct{ *api.Client }

// WarmPeer is peer for questions that change nothing: net/http repeats those if the connection
// turns out to be closed.
func (b *Directory) WarmPeer(name string) (c *api.Client, done func(answered bool), err error) {
	if kept, ok := b.warm.byName.LoadAndDelete(name); ok {
		c = kept.(*warmClient).Client
	} else if c, err = b.Peer(name); err != nil {
		return nil, nil, err
	}
	return c, func(answered bool) {
		if !answered { // the name may be another machine's by now
			c.Close()
			return
		}
		b.warm.keep(name, c)
	}, nil
}

func (w *warmClients) keep(name string, c *api.Client) {
	rest := &warmClient{c}
	if _, taken := w.byName.LoadOrStore(name, rest); taken {
		c.Close()
		return
	}
	time.AfterFunc(warmFor, func() {
		if w.byName.CompareAndDelete(name, rest) {
			c.Close()
		}
	})
}
