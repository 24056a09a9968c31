package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// daemonPace is the daemon's interval of health reports and probes. relayTime has to suit it.
const daemonPace = 2 * time.Second

func likeADaemon(c *Config) {
	c.HealthEvery, c.ProbeEvery = daemonPace, daemonPace
	c.Health = func() Health { return Health{Wall: time.Now().UnixMilli()} }
}

// Each case runs at four points in the cycle of health reports. b observes a, and c relays.
func TestALogFailureIsReportedOnlyUntilTheMemberRunsAgain(t *testing.T) {
	exit := func(w *world, a *member) {
		w.net.cut(a.id, true)
		a.stop()
		w.net.cut(a.id, false)
	}
	fail := func(w *world, a *member) { a.AnnounceLogFailure(); exit(w, a) }
	block := func(w *world, from, to cluster.NodeID) {
		w.net.mu.Lock()
		defer w.net.mu.Unlock()
		w.net.drop = func(x, y cluster.NodeID) bool { return x == from && y == to }
	}
	restart := func(w *world) *member {
		defer time.Sleep(20 * time.Second)
		return w.start(0, likeADaemon)
	}
	for _, x := range []struct {
		name string
		want bool
		play func(w *world, a, b *member)
	}{
		{"delivered", true, func(w *world, a, _ *member) { fail(w, a) }},
		{"followed by a graceful exit", true, func(_ *world, a, _ *member) { a.AnnounceLogFailure(); a.stop() }},
		{"followed by a relayed report", true, func(w *world, a, b *member) {
			block(w, a.id, b.id)
			time.Sleep(daemonPace)
			block(w, a.id, a.id)
			fail(w, a)
		}},
		{"repeated after a restart", true, func(w *world, a, _ *member) { fail(w, a); fail(w, restart(w)) }},
		{"lost", false, func(w *world, a, b *member) { block(w, a.id, b.id); fail(w, a) }},
		{"followed by a restart and a power loss", false, func(w *world, a, _ *member) { fail(w, a); exit(w, restart(w)) }},
		{"stale or false", false, func(w *world, a, _ *member) {
			a.AnnounceLogFailure()
			time.Sleep(relayTime + 3*daemonPace)
			exit(w, a)
		}},
		{"malformed", false, func(w *world, a, b *member) {
			exit(w, a)
			id := string(a.id[:])
			for _, text := range []string{"", "\x01", "\x01" + id[1:], "\x01" + id + "x", "\x02" + id, "\x01x" + id[1:]} {
				(&delegate{b.Gossip}).NotifyMsg([]byte(text))
			}
		}},
	} {
		for phase := time.Duration(0); phase < daemonPace; phase += daemonPace / 4 {
			t.Run(fmt.Sprint(x.name, "/", phase), func(t *testing.T) {
				inFakeTime(t, func(t *testing.T) {
					w := newWorld(t, 3)
					a, b, c := w.start(0, likeADaemon), w.start(1, likeADaemon), w.start(2, likeADaemon)
					time.Sleep(10*time.Second + phase)
					x.play(w, a, b)
					time.Sleep(time.Minute)
					if got := b.sees(a.id); got.LogFailed != x.want || got.Alive || b.sees(c.id).LogFailed {
						t.Errorf("b sees a as %+v, and c as %+v", got, b.sees(c.id))
					}
				})
			})
		}
	}
}
