package tickets

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

// Order says who wants a ticket changed. Its Decision is recorded if the change is accepted.
type Order struct {
	Service, Who, Reason string
	Decision             *state.Decision
}

// Basis is what a new term rests on. With none of it, the other site is asked whether it holds nothing.
type Basis struct {
	Released   *ticket.Word // what Release has returned at the other site
	SiteOff    bool         // a person has declared all nodes of the other site off
	ArbiterOff bool         // and the arbiter
	// Conceded is what the other site showed a person (T16), if anything.
	Conceded ticket.Concession
}

var errChanged = refuse(seeStatus+", then run the command again", "the ticket changed while the command was running")

// commit commits a command that rests on v, and waits until this node's log has come so far.
func (k *Keeper) commit(ctx context.Context, o Order, v *view, c ticket.Command) (*view, error) {
	c.Rev, c.By = v.Rev, v.agent.Self
	o.Decision = v.completed(o.Decision, c)
	ctx, cancel := k.env.WithTimeout(ctx, ticket.VoteLasts)
	defer cancel()
	out, err := k.env.Commit(ctx, &state.Command{Who: o.Who, Reason: o.Reason, Decision: o.Decision,
		Ticket: &state.Ticket{Service: o.Service, Command: c}})
	if err == nil {
		v, err = k.await(ctx, o.Service, func(v *view) bool { return v.Rev >= out.TicketRev })
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the cluster log at this site has not confirmed the ticket change for %s, but it may still take effect (%s): %w", o.Service, seeStatus, err)
	case out.Result == lock.Conflict:
		return nil, errChanged
	case out.Err() != nil:
		return nil, refuse("check hanode status", "the node chosen for %s was rejected: %v", o.Service, out.Err())
	}
	return v, nil
}

// RegionsStay is part of every statement of loss about a service with memory regions.
const RegionsStay = "the contents of memory regions, which are not replicated between sites"

// completed returns a copy of d with what every move between sites records: the loss of memory
// regions, and the epoch with which a term begins.
func (v *view) completed(d *state.Decision, c ticket.Command) *state.Decision {
	arrives := v.Elsewhere() && (c.Op == ticket.Inherit || c.Op == ticket.Seize || c.Op == ticket.Declare)
	if d == nil || !arrives && c.Op != ticket.Release {
		return d
	}
	out := *d
	if len(v.spec.Memories) > 0 {
		out.Lost = LostWithRegions(d.Lost)
	}
	if next := v.Record; arrives && next.Apply(c, ticket.Run{}) {
		out.NoteFirstEpoch(ticket.InTerm(v.epoch, next.Term) + 1)
	}
	return &out
}

// LostWithRegions adds memory regions to a statement of what volumes lose.
func LostWithRegions(volumes string) string {
	return RegionsStay + ". On volumes: " + volumes
}

// step commits a command for a ticket in the phase from. A change of the mode may get in between.
func (k *Keeper) step(ctx context.Context, o Order, from ticket.Phase, c ticket.Command) (v *view, err error) {
	for range 5 {
		if v, err = k.look(o.Service); err != nil {
			return nil, err
		}
		if v.Phase != from {
			return nil, v.wrongPhase()
		}
		if v, err = k.commit(ctx, o, v, c); !errors.Is(err, errChanged) {
			break
		}
	}
	return v, err
}

func (v *view) wrongPhase() error {
	switch v.Phase {
	case ticket.Here:
		return refuse(seeStatus, "%s is at this site, and no site switchover is in progress", v.name)
	case ticket.Leaving, ticket.Released:
		return refuse(seeStatus, "%s is moving to %s", v.name, v.Other)
	case ticket.Blank:
		return refuse(seeStatus, "%s has never reported its ticket for %s to this site", v.Other, v.name)
	}
	return refuse(seeStatus, "%s is at %s", v.name, v.Other)
}

// Give begins a planned move to the other site. It returns when everything is shut here.
func (k *Keeper) Give(ctx context.Context, o Order) error {
	if _, err := k.step(ctx, o, ticket.Here, ticket.Command{Op: ticket.Give}); err != nil {
		return err
	}
	v, err := k.await(ctx, o.Service, func(v *view) bool { return v.Phase != ticket.Leaving || v.active == "" })
	switch {
	case err != nil:
		return fmt.Errorf("%s has not stopped at this site yet: %w", o.Service, err)
	case v.Phase == ticket.Here:
		return refuse("see hanode explain "+o.Service, "%s remains at this site: %s", o.Service, v.move.Reason)
	case v.Phase != ticket.Leaving:
		return v.wrongPhase()
	}
	return nil
}

// TakeBack gives a planned move up before its Release. One that was given up already is no error.
func (k *Keeper) TakeBack(ctx context.Context, o Order) error {
	_, err := k.step(ctx, o, ticket.Leaving, ticket.Command{Op: ticket.TakeBack})
	if v, _ := k.look(o.Service); v != nil && v.Phase == ticket.Here {
		return nil
	}
	return err
}

// Release ends this site's term after Give. heir is the node of the other site that has all data.
func (k *Keeper) Release(ctx context.Context, o Order, heir string) (ticket.Word, error) {
	v, err := k.step(ctx, o, ticket.Leaving, ticket.Command{Op: ticket.Release, Word: ticket.Word{Heir: heir}})
	if err != nil {
		return ticket.Word{}, err
	}
	return v.Word(), nil
}

// Take begins a term at this site with the copy of a node, and returns the number of its decision.
// The Grant follows by itself.
func (k *Keeper) Take(ctx context.Context, o Order, node string, b Basis) (uint64, error) {
	v, err := k.look(o.Service)
	switch {
	case err != nil:
		return 0, err
	case v.inherited(b.Released):
		return v.move.Decision, nil
	case v.Holds(), v.Phase == ticket.Blank && b.Released == nil:
		return 0, v.wrongPhase()
	case v.active != "":
		return 0, refuse("start that node, or remove it: hanode member remove "+v.active, "%s was the last active node of %s at this site and has not confirmed that it stopped", v.active, v.name)
	case (b.SiteOff || b.Conceded.Term != 0) && b.Released == nil:
		return k.declare(ctx, o, v, k.runOf(node), b)
	case b.Released == nil:
		a, err := k.askOne(ctx, v, ticket.News)
		if err != nil {
			return 0, v.mustDeclare()
		}
		if a.Holds() {
			return 0, refuse("run this at that site: hanode site switchover "+v.name, "%s is reachable and owns the ticket for %s", v.Other, v.name)
		}
		if v.Phase == ticket.Away && v.Heir == "" && v.Word().After(a.Word) {
			return 0, v.mustDeclare() // the node that answered knows less than this one
		}
		if b.Released = &a.Word; !a.Word.After(v.Word()) {
			a.Word = v.Word()
		}
	}
	_, err = k.commit(ctx, o, v, ticket.Command{Op: ticket.Inherit, Word: *b.Released, Node: k.runOf(node)})
	if v, _ := k.look(o.Service); v != nil && v.inherited(b.Released) {
		return v.move.Decision, nil
	}
	return 0, err
}

// inherited says whether this site holds a term after the one that w ended.
func (v *view) inherited(w *ticket.Word) bool { return w != nil && v.Holds() && v.Term > w.Term }

func (v *view) mustDeclare() error {
	return refuse("if all of its nodes are powered off, add --i-have-verified-off="+v.Other, "%s may still be running %s", v.Other, v.name)
}

// runOf is the admitted run of a node of this site. The log refuses the zero Run.
func (k *Keeper) runOf(node string) ticket.Run {
	return read(k, func(c *decide.Core) (run ticket.Run) {
		if m := c.State().MemberByName(node); m != nil {
			run = ticket.Run{Node: m.No, Inc: c.State().Group.Admission(m.No).Inc}
		}
		return run
	})
}

// Claim lets a site serve that holds the ticket and reaches nobody who confirms it.
func (k *Keeper) Claim(ctx context.Context, o Order, b Basis) (uint64, error) {
	v, err := k.look(o.Service)
	switch {
	case err != nil:
		return 0, err
	case v.Phase != ticket.Here:
		return 0, v.wrongPhase()
	case v.waits() == "" && v.Mode != ticket.Disarming:
		return 0, refuse("check hanode status", "this site is already allowed to run %s", v.name)
	case !b.SiteOff && b.Conceded.Term == 0:
		return 0, v.mustDeclare()
	}
	return k.declare(ctx, o, v, ticket.Run{}, b)
}

// Retire ends the ticket of a service that has one site again, on a person's word that the other site
// is gone for good (T14).
func (k *Keeper) Retire(ctx context.Context, o Order) error {
	settling, cancel := k.env.WithTimeout(ctx, 2*ticket.Silence) // the way back to Manual may have just begun
	defer cancel()
	_, _ = k.await(settling, o.Service, func(v *view) bool { return v.Mode == ticket.Manual })
	for range 5 {
		v, err := k.look(o.Service)
		switch {
		case err != nil:
			return err
		case v.Phase != ticket.Here:
			return v.wrongPhase()
		case v.Mode != ticket.Manual:
			return refuse("start the arbiter; if it is lost too, wait for site_timeout to expire, then run: hanode site claim "+v.name, "%s may still fail over automatically", v.name)
		case !v.Allows(v.agent.Self.Node):
			return refuse("hanode site claim "+v.name+", then run this command again", "this site cannot confirm that it owns the ticket for %s", v.name)
		}
		out, err := k.env.Commit(ctx, &state.Command{Who: o.Who, Reason: o.Reason, Decision: o.Decision,
			Ticket: &state.Ticket{Service: o.Service, Command: ticket.Command{Op: ticket.Retire, Rev: v.Rev, By: v.agent.Self}}})
		if err != nil || out.Result != lock.Conflict {
			return errors.Join(err, out.Err())
		}
	}
	return errChanged
}

// declare begins a term on a person's word that the other site is off (T7), or has conceded the term (T16).
func (k *Keeper) declare(ctx context.Context, o Order, v *view, node ticket.Run, b Basis) (uint64, error) {
	if !b.SiteOff && !v.MayUse(b.Conceded, v.unused) {
		return 0, refuse("run hanode site status at "+v.Other+" again. If it shows the same code, restore the WAN link, or power off that site and use --i-have-verified-off",
			"the code for term %d is outdated or has been used: %s is in term %d (%s) at this site", b.Conceded.Term, v.name, v.Term, v.Phase)
	}
	if v.Arbiter != "" {
		if err := k.declaredVote(ctx, v, b.ArbiterOff); err != nil {
			return 0, err
		}
	}
	v, err := k.commit(ctx, o, v, ticket.Command{Op: ticket.Declare, Node: node})
	if err != nil {
		return 0, err
	}
	return v.move.Decision, nil
}

// declaredVote gets the arbiter's vote. An arbiter that was declared off is asked as well, briefly.
func (k *Keeper) declaredVote(ctx context.Context, v *view, off bool) error {
	asking := ctx
	if off && !v.agent.Arbiter.Lately(v.now) {
		var cancel func()
		asking, cancel = k.env.WithTimeout(ctx, ticket.AskEvery)
		defer cancel()
	}
	a, err := k.askOne(asking, v, ticket.DeclaredVote)
	if err == nil && a.Wait > 0 { // the other site may have died a moment ago
		k.sleep(ctx, min(a.Wait, ticket.Silence)+ticket.AskEvery/2)
		a, err = k.askOne(ctx, v, ticket.DeclaredVote)
	}
	switch {
	case a.Yes, err != nil && off:
		return nil
	case err != nil:
		return refuse(fmt.Sprintf("if the arbiter is also powered off, use --i-have-verified-off=%s,arbiter", v.Other), "the arbiter must agree, but it is unreachable")
	case a.Wait > 0:
		return refuse("power off its nodes first, or restore the WAN link", "%s is still running: the arbiter last saw it %s ago", v.Other, a.Silent.Round(time.Millisecond))
	}
	return refuse(seeStatus, "the arbiter has recorded a more recent move of %s than this site has", v.name)
}
