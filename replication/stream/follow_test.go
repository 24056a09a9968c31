package stream

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// beatAfterData sends a heartbeat in the same packet as each data frame.
type beatAfterData struct{ net.Conn }

func (c beatAfterData) Write(b []byte) (int, error) {
	all := b
	if len(b) > frameHead {
		if h, err := parseHead(b); err == nil && h.typ == frameData {
			beat := make([]byte, frameHead)
			(&head{typ: frameBeat, epoch: h.epoch, gen: h.gen}).put(beat)
			all = slices.Concat(b, beat)
		}
	}
	n, err := c.Conn.Write(all)
	return min(n, len(b)), err
}

func TestAHeartbeatDoesNotDelayAnAcknowledgment(t *testing.T) {
	g := newGroup(t, 2)
	g.pipe = func() (net.Conn, net.Conn) {
		a, b := tcpPair()
		return beatAfterData{a}, beatAfterData{b}
	}
	g.lead(1)
	g.awaitInSync(1, 2)
	const writes = 8
	began := time.Now()
	for range writes {
		if err := g.nodes[0].write(1, 1, 0, "x"); err != nil {
			t.Fatal(err)
		}
	}
	tier.AtMost(t, "writing", time.Since(began), writes*beatEvery/2)
	if !g.inSync().Has(2) {
		t.Errorf("the in-sync set is %v", g.inSync())
	}
}
