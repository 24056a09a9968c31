package preflight

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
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

func TestEightFenceDevicesAreTestedAtOnceByEachFencer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, c := newChecker(t, "")
		b.ProbeFence = func(context.Context, *cluster.FenceDeviceSpec, string) error { time.Sleep(time.Second); return nil }
		requests := daemontest.Answer(c.Node("b"), api.OpFenceProbe, new(api.FenceProbe), nil)
		s := specOf(cluster.ServiceSpec{Nodes: []string{"a", "b"}, Fence: cluster.FenceRequired})
		s.FenceDevices = slices.Repeat([]cluster.FenceDeviceSpec{{Nodes: []string{"a", "b"}}}, 9)
		began := time.Now()
		b.RunFenceChecks(t.Context(), FenceChecks(s))
		synctest.Wait()
		if took, open := time.Since(began), c.Node("b").OpenConnections(); took != 2*time.Second || len(requests()) != 9 || open != 0 {
			t.Errorf("%d requests took %v, and left %d connections", len(requests()), took, open)
		}
	})
}

func TestACanceledOrMalformedProbeDoesNotBlameTheDevice(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b := &Checker{Deps{ProbeFence: func(context.Context, *cluster.FenceDeviceSpec, string) error { return errors.New("killed") }}}
	wantText(t, errorOf(b.FenceProbe(ctx, api.FenceProbeRequest{Device: []byte("{}")})), "context canceled")
	wantText(t, errorOf(b.FenceProbe(ctx, api.FenceProbeRequest{Device: []byte("{")})), "cannot read the fence device")
}
