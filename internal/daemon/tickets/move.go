package tickets

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// Move is the ticket.Move of a service, or of each member of a group.
type Move struct {
	index uint64            // of the Give in the log
	revs  map[string]uint64 // by service: the revision of the ticket after the Give
}

// ErrSuperseded means that a ticket is leaving, but not in the caller's move.
var ErrSuperseded = refuse(seeStatus, "the move was canceled, and another command is now moving the service")

// check returns nil if the ticket is still leaving in this move.
func (m *Move) check(v *view) error {
	switch {
	case v.LeavesIn(ticket.Move{Index: m.index, Rev: m.revs[v.name]}, v.givenAt):
		return nil
	case v.Phase == ticket.Leaving:
		return ErrSuperseded
	}
	return v.wrongPhase()
}

// giveIndex returns the log index of the Give of a leaving ticket, or 0 if its event is no longer retained.
func giveIndex(st *state.State, s *state.Service) uint64 {
	if s.Lock.Ticket.Phase == ticket.Leaving {
		for _, e := range slices.Backward(st.Events) {
			if e.Kind == "site-leaving" && e.Object == s.Name {
				return e.Index
			}
		}
	}
	return 0
}

// step commits op if check accepts every ticket, and returns the index of the entry. The log accepts op only at the
// revisions that were checked. A change of the mode may get in between, so step tries again.
func (k *Keeper) step(ctx context.Context, parts []Part, op ticket.Op, check func(*view) error) (uint64, error) {
	for range 5 * len(parts) {
		views, err := k.lookAll(parts)
		if err != nil {
			return 0, err
		}
		var changes []change
		for i, v := range views {
			if err := check(v); err != nil {
				return 0, err
			}
			changes = append(changes, change{parts[i].Order, v, ticket.Command{Op: op, Word: ticket.Word{Heir: parts[i].Node}}})
		}
		if _, index, err := k.commit(ctx, changes...); !errors.Is(err, errChanged) {
			return index, err
		}
	}
	return 0, errChanged
}

// Give begins a planned move of a service, or of all members of a group, and waits until they have stopped.
// If the log has confirmed the Give, it returns the Move even with an error.
func (k *Keeper) Give(ctx context.Context, orders ...Order) (_ *Move, err error) {
	var parts []Part
	for _, o := range orders {
		parts = append(parts, Part{Order: o})
	}
	m := &Move{revs: map[string]uint64{}}
	m.index, err = k.step(ctx, parts, ticket.Give, func(v *view) error {
		if v.Phase != ticket.Here {
			return v.wrongPhase()
		}
		m.revs[v.name] = v.Rev + 1
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, o := range orders {
		v, err := k.await(ctx, o.Service, func(v *view) bool { return m.check(v) != nil || v.active == "" })
		switch {
		case err != nil:
			return m, fmt.Errorf("%s has not stopped at this site yet: %w", o.Service, err)
		case v.Phase == ticket.Here:
			return m, refuse("see hanode explain "+o.Service, "%s remains at this site: %s", v.unit(), v.move.Reason)
		}
		if err := m.check(v); err != nil {
			return m, err
		}
	}
	return m, nil
}

// TakeBack cancels m before its Release, for the service's whole group. It is no error if the ticket is back already.
func (k *Keeper) TakeBack(ctx context.Context, m *Move, o Order) error {
	_, err := k.step(ctx, []Part{{Order: o}}, ticket.TakeBack, m.check)
	if v, _ := k.look(o.Service); v != nil && v.Phase == ticket.Here {
		return nil
	}
	return err
}

// Release completes m, and ends this site's term. The Node of each part is its heir, which is the node of the other
// site that has all data.
func (k *Keeper) Release(ctx context.Context, m *Move, parts ...Part) (words []ticket.Word, _ error) {
	if _, err := k.step(ctx, parts, ticket.Release, m.check); err != nil {
		return nil, err
	}
	views, err := k.lookAll(parts)
	for _, v := range views {
		words = append(words, v.Word())
	}
	return words, err
}
