package convert

import (
	"cmp"
	"net/netip"
	"slices"
)

// unit is what moves together: an instance, or the instances of a sync group, as each node has them.
type unit struct {
	name   string
	group  bool
	per    [][]*instance // by node; none: its file has no such instance
	groups []*group      // by node
}

// units finds out which instances of the files belong together: by router id and an address, as VRRP does, else by name.
func units(nodes []*node) (out []*unit) {
	type nameKey struct {
		name  string
		group bool
	}
	type addressKey struct {
		id int
		ip netip.Addr
	}
	byName, byAddress := map[nameKey]*unit{}, map[addressKey]*unit{}
	for k, n := range nodes {
		groupOf, ofGroup := n.groupOf(), map[*group]*unit{}
		for _, i := range n.instances {
			g, key := groupOf[i.name], nameKey{name: i.name}
			if g != nil {
				key = nameKey{g.name, true}
			}
			free := func(u *unit) bool { return u != nil && len(u.per[k]) == 0 }
			u := ofGroup[g]
			for _, a := range i.addresses {
				if o := byAddress[addressKey{i.id, a.prefix.Addr()}]; u == nil && free(o) {
					u = o
				}
			}
			if u == nil && free(byName[key]) {
				u = byName[key]
			}
			if u == nil {
				u = &unit{name: key.name, group: key.group, per: make([][]*instance, len(nodes)), groups: make([]*group, len(nodes))}
				out, byName[key] = append(out, u), u
			}
			if u.per[k], u.groups[k] = append(u.per[k], i), g; g != nil {
				ofGroup[g], u.group = u, true
			}
			for _, a := range i.addresses {
				byAddress[addressKey{i.id, a.prefix.Addr()}] = u
			}
		}
	}
	return out
}

func (u *unit) all() []*instance { return slices.Concat(u.per...) }

// order is the nodes from the preferred one on. A node whose file nobody gave counts as one with the default priority.
func (u *unit) order(nodes []*node) []int {
	rank := func(k int) int {
		switch {
		case len(u.per[k]) > 0 && u.per[k][0].master:
			return 4*u.per[k][0].priority + 2
		case len(u.per[k]) > 0:
			return 4 * u.per[k][0].priority
		case !nodes[k].known:
			return 4*100 + 1
		}
		return 0
	}
	out := make([]int, len(nodes))
	for k := range out {
		out[k] = k
	}
	slices.SortStableFunc(out, func(a, b int) int { return cmp.Compare(rank(b), rank(a)) })
	return out
}

// first is the unit as the most preferred node that has it says it.
func (u *unit) first(nodes []*node) (k int, all []*instance) {
	for _, k := range u.order(nodes) {
		if len(u.per[k]) > 0 {
			return k, u.per[k]
		}
	}
	return 0, nil
}

// watched are the instances of a node, and their group if they have one.
func (u *unit) watched(k int) (out []*watched) {
	for _, i := range u.per[k] {
		out = append(out, &i.watched)
	}
	if g := u.groups[k]; g != nil {
		out = append(out, &g.watched)
	}
	return out
}
