package specs

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// validateEverywhere asks each node that is to carry a changed service whether it can, one after the other: two nodes that ask the network for
// one address at the same time might take each other for its owner. Warnings stand in nobody's way.
func (b *Handlers) validateEverywhere(ctx context.Context, next *cluster.Spec, compiled []byte, services []string, stored storedFiles, p api.Progress) (out, warnings []spec.Problem) {
	if out = b.tooNewForCluster(next); out != nil {
		return out, nil
	}
	if out = preflight.SharedMACs(b.Cluster.Snapshot().State(), next); out != nil {
		return out, nil
	}
	var facts []spec.Facts
	for _, name := range nodesOf(next, services) {
		if b.isAwaited(name) {
			continue
		}
		if p != nil {
			p(api.Step{Text: "validating the changes on " + name, State: "running"})
		}
		v, err := b.validateMounted(ctx, name, api.ValidateRequest{Compiled: compiled, Services: services})
		if err == nil {
			err = stored.add(v)
		}
		if err != nil {
			problem := spec.Problem{Node: name, Where: "node", What: fmt.Sprintf("cannot validate the spec on %s: %v", name, err),
				Remedy: "bring " + name + " back online and apply again, or remove it from nodes = [...]"}
			if ctx.Err() == nil && b.Commits.NoQuorum() == nil && isSafeRevert(b.Cluster.Snapshot().State(), next) {
				problem.Remedy = "this does not prevent a return to the previous spec. Run hanode verify when " + name + " is back"
				warnings = append(warnings, problem)
			} else {
				out = append(out, problem)
			}
			continue
		}
		for _, o := range v.Problems {
			out = append(out, spec.Problem{Node: v.Node, Service: o.Service, Where: o.Where, What: o.What, Remedy: o.Remedy, InUse: o.AddressInUse()})
		}
		for _, o := range v.Warnings {
			warnings = append(warnings, spec.Problem{Node: v.Node, Service: o.Service, Where: o.Where, What: o.What, Remedy: o.Remedy})
		}
		facts = append(facts, spec.Facts{Node: v.Node, Users: v.Users, Files: v.Files})
	}
	for _, o := range b.Preflight.TooManyForOlder(next) {
		if !slices.ContainsFunc(out, func(have spec.Problem) bool { return have.What == o.What }) { // the nodes that were asked have said it, too
			out = append(out, o)
		}
	}
	return append(out, spec.Compare(next, facts)...), warnings
}

// remountWithin is how long a node may take to mount the volumes of a service again after a change of the spec.
const remountWithin = 10 * time.Second

// validateMounted repeats a validation that meets the mount of a volume server that is being replaced.
func (b *Handlers) validateMounted(ctx context.Context, node string, r api.ValidateRequest) (*api.Validation, error) {
	for began := time.Now(); ; time.Sleep(remountWithin / 20) {
		v, err := b.validateOn(ctx, node, r)
		if err != nil || !slices.ContainsFunc(v.Problems, api.Obstacle.DeadMount) || ctx.Err() != nil || time.Since(began) >= remountWithin {
			return v, err
		}
	}
}

// unkept says which members cannot keep a profile that the spec names anew. A profile that is in force already is not refused when something else
// changes: that it is not kept is an alarm. Missing measurements cause only a warning, because collecting them takes up to an hour.
func unkept(next, now *cluster.Spec, members []membership.Fitness) (out, warnings []spec.Problem) {
	if next.Profile == "auto" || now != nil && now.Profile == next.Profile && now.Lease == next.Lease {
		return nil, nil
	}
	t, err := cluster.Profile(next.Profile)
	if err == nil && next.Lease > 0 {
		t, err = t.WithLease(next.Lease)
	}
	if err != nil {
		return []spec.Problem{{Where: "profile", What: err.Error(), Remedy: "choose another profile"}}, nil
	}
	for _, f := range members {
		if why := membership.Unfit(t, f); why != "" {
			out = append(out, spec.Problem{Node: f.Name, Where: "profile", What: why, Remedy: membership.ProfileRemedy(members)})
		}
	}
	if doubts := membership.Doubts(t, members); len(out) == 0 && len(doubts) > 0 {
		warnings = []spec.Problem{{Where: "profile",
			What:   fmt.Sprintf("this cluster may be too slow for a lease of %v (profile %s), which would cause needless failovers: %s", t.TTL, t.Profile, strings.Join(doubts, "; ")),
			Remedy: `use profile = "auto", which measures before it selects a profile, or watch for the alarm profile-not-kept`}}
	}
	return out, warnings
}

func nodesOf(s *cluster.Spec, services []string) []string {
	var out []string
	for i := range s.Services {
		for _, n := range s.Services[i].Nodes {
			if slices.Contains(services, s.Services[i].Name) && !slices.Contains(out, n) {
				out = append(out, n)
			}
		}
	}
	return out
}

func (b *Handlers) validateOn(ctx context.Context, name string, r api.ValidateRequest) (*api.Validation, error) {
	ctx, cancel := context.WithTimeout(ctx, preflight.ValidateTime)
	defer cancel()
	if name == b.Self {
		return b.Preflight.Validate(ctx, r)
	}
	c, err := b.Peers.Peer(name)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return api.OpValidate.Get(ctx, c, r)
}

// movedAddress is an address that a spec gives to another service than the one before.
type movedAddress struct {
	addr     netip.Addr
	from, to string
}

// movedAddresses are those of services that both specs have.
func movedAddresses(now, next *cluster.Spec) (out []movedAddress) {
	owner := preflight.AddressOwners(now)
	for i := range next.Services {
		to := next.Services[i].Name
		for _, v := range next.Services[i].VIPs {
			if from := owner[v.Prefix.Addr()]; from != "" && from != to && next.Service(from) != nil {
				out = append(out, movedAddress{v.Prefix.Addr(), from, to})
			}
		}
	}
	return out
}

// tooNewForCluster refuses what a member of an older version would ignore.
func (b *Handlers) tooNewForCluster(next *cluster.Spec) (out []spec.Problem) {
	level := b.Cluster.Snapshot().State().FeatureLevel
	for _, need := range spec.NeedsLevel(next, level) {
		out = append(out, spec.Problem{Service: need.Service, Remedy: "upgrade all members, then run: hanode upgrade finish",
			What: fmt.Sprintf("%s require feature level %d, but the cluster is at level %d", need.What, need.Level, level)})
	}
	return out
}
