package sites

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/survey"
)

// linkWatch keeps what this node has measured about the nodes of other sites.
type linkWatch struct {
	mu     sync.Mutex
	clocks map[string]clockSample // by node
	probes map[string]*portProbe  // by node
}

// clockSample is one reading of another node's wall clock.
type clockSample struct {
	site      string
	offset    time.Duration // its clock minus this node's, within half of roundTrip
	roundTrip time.Duration
	at        time.Time
}

// measured records that a node read its wall clock as theirs, at some time between sent and received.
func (w *linkWatch) measured(site, node string, sent, received, theirs time.Time) {
	if theirs.IsZero() {
		return
	}
	trip := received.Sub(sent)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.clocks == nil {
		w.clocks = map[string]clockSample{}
	}
	w.clocks[node] = clockSample{site: site, offset: theirs.Sub(sent.Add(trip / 2)), roundTrip: trip, at: received}
}

func (w *linkWatch) roundTrip(node string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clocks[node].roundTrip
}

// clockOf is the last reading of a node's clock; nil: there is none.
func (w *linkWatch) clockOf(node string) *api.ClockOffset {
	w.mu.Lock()
	defer w.mu.Unlock()
	s, ok := w.clocks[node]
	if !ok {
		return nil
	}
	return &api.ClockOffset{OffsetMs: api.Ms(s.offset), ErrorMs: api.Ms(s.roundTrip/2 + time.Millisecond)} // times are sent in milliseconds
}

// ClockOffset is the wall clock of another site minus this node's, and the most by which that can be
// wrong for any node there. The last reading is kept while the site is unreachable.
// known is false if this daemon has not read a clock of that site since it started.
func (b *Handlers) ClockOffset(site string) (offset, within time.Duration, known bool) {
	return b.links.offsetOf(site)
}

func (w *linkWatch) offsetOf(site string) (offset, within time.Duration, known bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var newest time.Time
	for _, s := range w.clocks {
		if s.site == site && s.at.After(newest) {
			newest = s.at
		}
	}
	var low, high time.Duration
	for _, s := range w.clocks {
		if s.site != site || newest.Sub(s.at) > time.Hour { // that node left long before the others
			continue
		}
		slack := s.roundTrip/2 + time.Millisecond
		if !known {
			low, high, known = s.offset, s.offset, true
		}
		low, high = min(low, s.offset-slack), max(high, s.offset+slack)
	}
	return (low + high) / 2, (high - low) / 2, known
}

// portProbe is the result of a plain TCP connection to a node that is silent.
type portProbe struct {
	began time.Time
	open  bool
}

const (
	probeEvery   = 10 * time.Second
	probeTimeout = 2 * time.Second
)

// portOpen says whether the last probe of a silent node connected. It never waits: a probe that is due runs in the background.
func (w *linkWatch) portOpen(node string, addrs []string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.probes[node]
	if last != nil && time.Since(last.began) < probeEvery {
		return last.open
	}
	p := &portProbe{began: time.Now(), open: last != nil && last.open && time.Since(last.began) < 3*probeEvery}
	if w.probes == nil {
		w.probes = map[string]*portProbe{}
	}
	w.probes[node] = p
	go func() {
		open := false
		for _, a := range addrs {
			if c, err := sockets.DialTCP(context.Background(), net.Dialer{Timeout: probeTimeout}, a); err == nil {
				open = true
				c.Close()
				break
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		p.open = open
	}()
	return p.open
}

// whySilent is a hint for a node that sends nothing although its port accepts connections. The TCP
// handshake uses small packets and the TLS handshake large ones, so that is how an MTU black hole looks.
func (b *Handlers) whySilent(v *site.Visit, node string) string {
	if time.Since(v.Heard) <= peers.SilentAfter {
		return ""
	}
	for _, n := range v.Told.Nodes {
		if n.Name == node && len(n.Addrs) > 0 && b.links.portOpen(node, n.Addrs) {
			host, _, _ := net.SplitHostPort(n.Addrs[0])
			return fmt.Sprintf("%s accepts TCP connections but sends no data, so it is probably not powered off. "+
				"If its cluster was recovered or restored, hanode status there shows how to link the sites again. "+
				"Otherwise its daemon may be hung, or the WAN link may be dropping large packets. Check the MTU: ping -M do -s 1472 %s", node, host)
		}
	}
	return ""
}

func (b *Handlers) clockOf(site string) survey.SiteClock {
	if site == b.Sites.Own() {
		return survey.SiteClock{Known: true}
	}
	offset, within, known := b.ClockOffset(site)
	if !known {
		return survey.SiteClock{}
	}
	return survey.SiteClock{Known: true, Least: offset - within}
}
