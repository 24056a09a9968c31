package peers_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/peers"
)

var show, result, expect = daemontest.Show, daemontest.Result, daemontest.Expect

func TestOnlyNodesThatAnswerAreInTheResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := daemontest.New(t, daemontest.Config{Members: "a b late lost failing w"})
		c.Down("late", "lost")
		expect(t, show(c.Peers.OtherNames(), c.Peers.IsHeard("b"), c.Peers.IsHeard("lost")), "[b failing] true false")
		for _, name := range []string{"b", "late", "lost"} {
			daemontest.Answer(c.Node(name), api.OpExplain, &api.Explanation{Target: name}, nil)
		}
		time.AfterFunc(500*time.Millisecond, func() { c.Up("late") })
		got := peers.AskNodes(t.Context(), c.Peers, time.Minute, []string{"b", "late", "lost", "failing"},
			func(ctx context.Context, c *api.Client) (*api.Explanation, error) {
				return api.OpExplain.Get(ctx, c, "")
			})
		synctest.Wait()
		expect(t, show(got, "open:", c.Node("b").OpenConnections()), "[b:{Target:b} late:{Target:late}] open: 0")
	})
}

func TestOneConnectionIsKeptBrieflyAfterAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := daemontest.New(t, daemontest.Config{})
		ask := func() func(answered bool) {
			client, done, err := c.Peers.WarmPeer("b")
			if err != nil {
				t.Fatal(err)
			}
			expect(t, result(client.Version(t.Context())), "Node:b")
			return done
		}
		open := func(want int) {
			t.Helper()
			synctest.Wait()
			if got := c.Node("b").OpenConnections(); got != want {
				t.Errorf("%d connections are open, want %d", got, want)
			}
		}
		first, second := ask(), ask()
		first(true)
		second(true)
		open(1)
		done := ask()
		time.Sleep(2 * time.Second)
		open(1)
		done(false)
		open(0)
		ask()(true)
		time.Sleep(2 * time.Second)
		open(0)

		c.Down("b")
		_, _, err := c.Peers.WarmPeer("b")
		expect(t, result(nil, err), "error(failed) b is unreachable")
	})
}

// lyon is a site at which x answers first.
type lyon struct{ failing string }

func (s lyon) Call(_ context.Context, _, node, kind string, _, reply any) error {
	switch kind {
	case s.failing:
		return io.EOF
	case peers.CallName:
		*reply.(*string) = "x"
	default:
		*reply.(*string) = kind + " on " + node
	}
	return nil
}

func TestARequestGoesToOneNodeOfTheOtherSite(t *testing.T) {
	for failing, want := range map[string]string{"": "merge on x", peers.CallName: "error(failed) EOF",
		"merge": "error(failed) EOF"} {
		var reply string
		err := peers.CallOne(t.Context(), lyon{failing}, "lyon", "merge", nil, &reply)
		expect(t, result(reply, err), want)
	}
}
