package preflight

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// lostPeers knows that b is unreachable. Connections to any other node fail.
type lostPeers struct{}

func (lostPeers) Peer(name string) (*api.Client, error) {
	if name == "b" {
		return nil, errors.New("b is unreachable")
	}
	return api.Forward(name, func(context.Context) (net.Conn, error) { return nil, net.ErrClosed }), nil
}

func TestAFenceCheckThatDidNotRunDoesNotPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probe := func(_ context.Context, _ *cluster.FenceDeviceSpec, target string) error {
			if target == "c" {
				return errors.New("no such outlet")
			}
			return nil
		}
		b := &Checker{Deps{Self: "a", Peers: lostPeers{}, ProbeFence: probe}}
		for _, c := range []struct {
			by, target, failure string
			ran                 bool
		}{{"a", "b", "", true}, {"a", "c", "no such outlet", true}, {"b", "a", "", false}, {"c", "a", "", false}} {
			checks := []FenceCheck{{Device: new(cluster.FenceDeviceSpec), By: c.by, Target: c.target}}
			b.RunFenceChecks(t.Context(), checks)
			if got := checks[0]; got.Failure != c.failure || (got.NotAsked == nil) != c.ran {
				t.Errorf("got %+v, want %+v", got, c)
			}
		}
	})
}
