package preflight

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/power"
	"github.com/hanode/hanode/internal/api"
)

// FenceCheck is a status query through one device, for one target, from one node.
type FenceCheck struct {
	Device     *cluster.FenceDeviceSpec
	Target, By string

	Failure  string // "": passed, unless NotAsked is set
	NotAsked error  // why By did not run the query
	Warning  string // why action = "reboot" has no effect
}

// FenceChecks returns all queries that a spec calls for. s may be nil.
func FenceChecks(s *cluster.Spec) (out []FenceCheck) {
	if s == nil {
		return nil
	}
	for i := range s.FenceDevices {
		for _, target := range s.FenceDevices[i].Nodes {
			for _, by := range s.Fencers(target) {
				out = append(out, FenceCheck{Device: &s.FenceDevices[i], Target: target, By: by})
			}
		}
	}
	return out
}

// RunFenceChecks runs queries and fills in their results. Those of one device run in sequence, because many allow only one session.
func (b *Checker) RunFenceChecks(ctx context.Context, checks []FenceCheck) {
	var g errgroup.Group
	g.SetLimit(8)
	for len(checks) > 0 {
		n := slices.IndexFunc(checks, func(c FenceCheck) bool { return c.Device != checks[0].Device })
		if n < 0 {
			n = len(checks)
		}
		same := checks[:n]
		checks = checks[n:]
		g.Go(func() error {
			for i := range same {
				c := &same[i]
				device, _ := json.Marshal(c.Device) // a compiled spec always encodes
				out, err := b.probeOn(ctx, c.By, api.FenceProbeRequest{Device: device, Target: c.Target}, c.Device.Timeout)
				c.Failure, c.Warning, c.NotAsked = out.Error, out.Warning, err
			}
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
}

// ProbeOn runs a test on a node. It returns why the test failed, or an error if the node did not run it.
func (b *Checker) ProbeOn(ctx context.Context, node string, r api.FenceProbeRequest, limit time.Duration) (string, error) {
	out, err := b.probeOn(ctx, node, r, limit)
	return out.Error, err
}

func (b *Checker) probeOn(ctx context.Context, node string, r api.FenceProbeRequest, limit time.Duration) (api.FenceProbe, error) {
	ctx, cancel := context.WithTimeout(ctx, limit+5*time.Second)
	defer cancel()
	probe := b.FenceProbe
	if node != b.Self {
		c, err := b.Peers.Peer(node)
		if err != nil {
			return api.FenceProbe{}, err
		}
		defer c.Close()
		probe = func(ctx context.Context, r api.FenceProbeRequest) (*api.FenceProbe, error) {
			return api.OpFenceProbe.Get(ctx, c, r)
		}
	}
	out, err := probe(ctx, r)
	if err != nil {
		return api.FenceProbe{}, err
	}
	return *out, nil
}

// FenceProbe runs a test on this node.
func (b *Checker) FenceProbe(ctx context.Context, r api.FenceProbeRequest) (*api.FenceProbe, error) {
	var d cluster.FenceDeviceSpec
	var err error
	if r.Watchdog != "" {
		err = power.CheckWatchdog(r.Watchdog)
	} else if r.Service != "" {
		err = b.probeShared(ctx, r.Service)
	} else if err = json.Unmarshal(r.Device, &d); err != nil {
		return nil, api.Errorf(api.CodeUsage, "cannot read the fence device to test: %v", err)
	} else {
		err = b.ProbeFence(ctx, &d, r.Target)
	}
	if err != nil {
		return &api.FenceProbe{Error: err.Error()}, ctx.Err()
	}
	if d.Action == "reboot" {
		if err := (&power.Agents{Group: b.agentGroup()}).MaySwitchOn(ctx, d.Agent); err != nil {
			return &api.FenceProbe{Warning: `action = "reboot" has no effect, because ` + err.Error()}, ctx.Err()
		}
	}
	return &api.FenceProbe{}, nil
}
