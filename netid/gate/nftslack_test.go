package gate

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
)

const ms = time.Millisecond

func TestATimeoutAllowsForStalledJiffies(t *testing.T) {
	for _, c := range []struct{ tick, left, want time.Duration }{
		{4 * ms, time.Second, 972 * ms},
		{1 * ms, time.Second, 972 * ms},
		{10 * ms, time.Second, 937 * ms},
		{4 * ms, 38 * ms, 10 * ms},
		{4 * ms, 37 * ms, 0},
		{4 * ms, -time.Second, 0},
	} {
		slack := newNFTSlack(c.tick)
		if got := slack.timeout(c.left); got != c.want {
			t.Errorf("with a tick of %v and %v left, the timeout is %v, want %v", c.tick, c.left, got, c.want)
		}
	}
}

// The clock is simulated, so this test must not run in parallel with others.
func TestTheNFTGateOpensAgainAfterAStalledTransaction(t *testing.T) {
	const lease = 100 * ms // the shortest that a spec can set
	var n *nftGate
	newSpace(t).must(t, "install the gate", func() (err error) {
		n, err = newNFTGate("hanode_test", map[netip.Addr]uint32{vip4: 1})
		return err
	})
	defer n.close()
	n.slack = newNFTSlack(4 * ms)

	now, perReading := cluster.Instant(time.Hour), time.Duration(0)
	defer boottime.Simulate(func() cluster.Instant { now = now.Add(perReading); return now })()
	renew := func() time.Duration {
		t.Helper()
		open := &n.slots[1].open
		open.setTimeout(0) // it stays 0 unless the gate is opened
		if err := n.refresh(1, now.Add(lease+perReading)); err != nil {
			t.Fatal(err)
		}
		return time.Duration(binary.BigEndian.Uint64(open.msg[open.timeouts[0]:])) * ms
	}

	perReading = 90 * ms
	if renew(); n.slack.delay != nftMaxDelay {
		t.Fatalf("after a stall, a transaction is allowed %v", n.slack.delay)
	}
	perReading = 0
	var timeout time.Duration
	for i := range 100 {
		if timeout = renew(); timeout < nftMinTimeout {
			t.Fatalf("renewal %d has a timeout of %v", i+1, timeout)
		}
	}
	if timeout != 72*ms {
		t.Errorf("the timeout has only returned to %v", timeout)
	}
}
