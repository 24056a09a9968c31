package tickets

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

// The tickets of a group change sites in one log entry (A2). A service without a group is treated as a group of one.

// Part is one service's share of an operation on a group.
type Part struct {
	Order
	Node  string // the node whose replica the next term begins with
	Basis Basis
}

// Candidate is the node that would take a service over, with an upper bound of its replication lag.
type Candidate struct {
	Node string
	Age  time.Duration
}

// change is a command for one ticket, with the view on which it rests.
type change struct {
	Order
	on *view
	ticket.Command
}

// unit names what moves between the sites: the group, or else the service.
func (v *view) unit() string { return cmp.Or(v.spec.Group, v.name) }

// lookAll returns the views of the parts' services.
func (k *Keeper) lookAll(parts []Part) ([]*view, error) {
	names := make([]string, len(parts))
	for i := range parts {
		names[i] = parts[i].Service
	}
	return k.lookAt(names...)
}

// lookAtGroup returns the views of all members of v's group, in start order.
func (k *Keeper) lookAtGroup(v *view) ([]*view, error) {
	if v.spec.Group == "" {
		return []*view{v}, nil
	}
	names := read(k, func(c *decide.Core) []string { return cluster.NamesOf(c.State().Compiled().Members(v.spec.Group)) })
	if !slices.Contains(names, v.name) {
		return nil, errChanged
	}
	return k.lookAt(names...)
}

// candidates chooses a node for each of the views, or says why the services cannot be taken over.
func (k *Keeper) candidates(ctx context.Context, views []*view) (all []Candidate, whyNot string) {
	ctx, cancel := k.env.WithTimeout(ctx, callWithin)
	defer cancel()
	var names []string
	for _, v := range views {
		names = append(names, v.name)
	}
	return k.cfg.Candidates(ctx, names)
}

// vote asks the arbiter for its votes, and sums up the answers. Yes needs all of them, and Silent is the shortest.
func (k *Keeper) vote(ctx context.Context, views []*view, want ticket.Want) (ticket.Answer, error) {
	answers, err := k.askAbout(ctx, views, want)
	if err != nil {
		return ticket.Answer{}, err
	}
	sum := answers[0]
	for _, a := range answers[1:] {
		sum.Yes, sum.Wait, sum.Silent = sum.Yes && a.Yes, max(sum.Wait, a.Wait), min(sum.Silent, a.Silent)
	}
	return sum, nil
}

func every(views []*view, f func(*view) bool) bool {
	return !slices.ContainsFunc(views, func(v *view) bool { return !f(v) })
}
