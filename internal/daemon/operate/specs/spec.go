package specs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// Spec returns a version of the spec.
func (b *Handlers) Spec(_ context.Context, n uint64) (*api.SpecText, error) {
	var out *api.SpecText
	c := b.Cluster.Snapshot()
	for _, v := range append(c.State().Specs, c.State().Spec) {
		if v.N != 0 && (v.N == n || (n == 0 && v.N == c.State().Spec.N)) {
			out = &api.SpecText{Version: v.N, At: api.Stamp(v.At), By: v.Who, Reason: v.Reason, Text: string(v.Source)}
		}
	}
	if out == nil && n == 0 {
		return nil, api.Errorf(api.CodeNotFound, "no spec has been applied yet; start with an empty file, or with hanode spec example")
	} else if out == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no spec version %d; hanode spec log lists the available versions", n)
	}
	return out, nil
}

func (b *Handlers) SpecLog(context.Context) ([]api.SpecChange, error) {
	var out []api.SpecChange
	c := b.Cluster.Snapshot()
	var before *cluster.Spec
	for _, v := range append(append([]state.SpecVersion(nil), c.State().Specs...), c.State().Spec) {
		if v.N == 0 {
			continue
		}
		now, err := cluster.DecodeSpec(v.Compiled)
		if err != nil {
			continue
		}
		ch := api.SpecChange{Version: v.N, At: api.Stamp(v.At), By: v.Who, Reason: v.Reason}
		if before != nil || v.N == 1 { // of the oldest that is kept nobody knows what it changed
			all := []string{}
			for _, d := range spec.Diff(before, now) {
				all = append(all, changeText(d))
			}
			ch.Summary = strings.Join(all, "; ")
		}
		before = now
		out = append(out, ch)
	}
	return out, nil
}

// changeText is one change in the words of spec log: "db: check sql every 1s to 2s", "db: new".
func changeText(c spec.Change) string {
	what := strings.TrimPrefix(c.Service+": "+c.Key, ": ")
	if c.Key == "service" {
		what = c.Service + ":"
	}
	switch {
	case c.New == spec.Present:
		return what + " added"
	case c.Old == spec.Present:
		return what + " deleted"
	}
	return fmt.Sprintf("%s %s to %s", what, cmp.Or(c.Old, "-"), cmp.Or(c.New, "-"))
}

// awaited are the names that the spec has of the members of an earlier cluster, after it was made anew from a backup or forked: until they join, the spec can be changed
// without leaving them out. was: the ids of earlier clusters.
func awaited(now *cluster.Spec, was []string, joined []spec.Member) (out []spec.Member) {
	if len(was) == 0 || now == nil {
		return nil
	}
	await := func(name string, role cluster.Role) {
		is := func(m spec.Member) bool { return m.Name == name }
		if !slices.ContainsFunc(joined, is) && !slices.ContainsFunc(out, is) {
			out = append(out, spec.Member{Name: name, Role: role})
		}
	}
	for i := range now.Services {
		for _, name := range now.Services[i].Nodes {
			await(name, cluster.RoleNode)
		}
		for _, r := range now.Services[i].Remotes {
			if here := func(m spec.Member) bool { return m.Role == cluster.RoleGuest && m.Site == r.Site }; !slices.ContainsFunc(joined, here) {
				out = append(out, spec.Member{Name: "remote nodes of " + r.Site, Role: cluster.RoleGuest, Site: r.Site})
				for _, name := range r.Nodes {
					out = append(out, spec.Member{Name: name, Role: cluster.RoleGuest, Site: r.Site})
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now.Nodes)) {
		await(name, cluster.RoleNode)
	}
	for _, name := range slices.Sorted(maps.Keys(now.Witnesses)) {
		await(name, cluster.RoleWitness)
	}
	return out
}

// isAwaited says whether a node of the spec in force has yet to join the cluster.
func (b *Handlers) isAwaited(name string) bool {
	c := b.Cluster.Snapshot()
	return c.State().MemberByName(name) == nil && slices.ContainsFunc(awaited(c.State().Compiled(), c.State().Was, nil), func(m spec.Member) bool { return m.Name == name })
}
