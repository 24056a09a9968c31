package tickets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/human"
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
	// Standby is a second run of this site whose replica has the last write of the released term (T17), if any.
	Standby ticket.Run
}

var errChanged = refuse(seeStatus+", then run the command again", "the ticket changed while the command was running")

// ErrUnconfirmed is wrapped by the error of a ticket change whose result is unknown.
var ErrUnconfirmed = errors.New("the cluster log at this site has not confirmed the ticket change")

// perQueuedCommit extends the wait for a commit for each one ahead of it. The loss of a site changes all tickets at once.
const perQueuedCommit = 200 * time.Millisecond

// commit commits changes in one log entry, and waits until this node's log has come so far.
// It returns the new view of the first, and the index of the entry.
func (k *Keeper) commit(ctx context.Context, changes ...change) (v *view, index uint64, err error) {
	var parts []state.TicketPart
	for _, c := range changes {
		c.Rev, c.By = c.on.Rev, c.on.agent.Self
		parts = append(parts, state.TicketPart{Command: c.Command, Service: c.Service, Decision: c.on.completed(c.Decision, c.Command)})
	}
	o := changes[0].Order
	ahead := k.committing.Add(1) - 1
	defer k.committing.Add(-1)
	ctx, cancel := k.env.WithTimeout(ctx, ticket.VoteLasts+time.Duration(ahead)*perQueuedCommit)
	defer cancel()
	out, err := k.env.Commit(ctx, &state.Command{Who: o.Who, Reason: o.Reason, Decision: parts[0].Decision,
		Ticket: &state.Ticket{Service: o.Service, Command: parts[0].Command, With: parts[1:]}})
	if err == nil {
		v, err = k.await(ctx, o.Service, func(v *view) bool { return v.Rev >= out.TicketRev })
	}
	switch {
	case err != nil:
		return nil, 0, fmt.Errorf("%w for %s, but it may still take effect (%s): %w", ErrUnconfirmed, o.Service, seeStatus, err)
	case out.Result == lock.Conflict:
		return nil, 0, errChanged
	case out.Err() != nil:
		return nil, 0, refuse("check hanode status", "the node chosen for %s was rejected: %v", changes[0].on.unit(), out.Err())
	}
	return v, out.Index, nil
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
	if v.spec.Group != "" {
		out.Sentence += fmt.Sprintf(". It moved with all of group %s", v.spec.Group)
	}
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

// LostSpan states a loss such as "3s of writes". It is no upper bound if it includes the cache of an image.
func LostSpan(span string, cache time.Duration) string {
	if cache == 0 {
		return "at most the last " + span
	}
	return "about the last " + span + ", including " + CachedWrites(cache)
}

// CachedWrites describes cluster.ServiceSpec.ImageCache.
func CachedWrites(cache time.Duration) string {
	return fmt.Sprintf("an estimated %v of writes in the cache of an image that were not fsynced", cache)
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

// Take begins a term at this site with the copy of a node, and returns the number of its decision.
// The Grant follows by itself.
func (k *Keeper) Take(ctx context.Context, o Order, node string, b Basis) (uint64, error) {
	return k.TakeAll(ctx, []Part{{o, node, b}})
}

// TakeAll is Take for the members of a group, and returns the decision of the first. A declaration has to
// list all members. Otherwise the parts are those whose tickets are not at this site.
func (k *Keeper) TakeAll(ctx context.Context, parts []Part) (uint64, error) {
	views, err := k.lookAll(parts)
	if err != nil {
		return 0, err
	}
	if inherited(parts, views) {
		return views[0].move.Decision, nil
	}
	b := parts[0].Basis
	declared := (b.SiteOff || b.Conceded.Term != 0) && b.Released == nil
	for _, v := range views {
		switch {
		case v.Holds() && declared && !every(views, (*view).Holds):
		case v.Holds(), v.Phase == ticket.Blank && b.Released == nil:
			return 0, v.wrongPhase()
		case v.active != "":
			return 0, refuse("start that node; if it is permanently lost, "+seeStatus, "%s was the last active node of %s at this site and has not confirmed that it stopped", v.active, v.name)
		}
	}
	if declared {
		return k.declare(ctx, parts, views)
	}
	if b.Released == nil {
		if parts, err = k.askReleased(ctx, parts, views); err != nil {
			return 0, err
		}
	}
	var changes []change
	for i, p := range parts {
		changes = append(changes, change{p.Order, views[i], ticket.Command{Op: ticket.Inherit, Word: *p.Basis.Released, Node: k.runOf(p.Node), Standby: p.Basis.Standby}})
	}
	_, _, err = k.commit(ctx, changes...)
	if views, _ := k.lookAll(parts); views != nil && inherited(parts, views) {
		return views[0].move.Decision, nil
	}
	return 0, err
}

// askReleased asks the other site whether it holds none of the tickets, and returns the parts with its words.
func (k *Keeper) askReleased(ctx context.Context, parts []Part, views []*view) ([]Part, error) {
	answers, err := k.askAbout(ctx, views, ticket.News)
	if err != nil {
		return nil, views[0].mustDeclare()
	}
	parts = slices.Clone(parts)
	for i, a := range answers {
		v := views[i]
		if a.Holds() {
			return nil, refuse("run this at that site: hanode site switchover "+v.unit(), "%s is reachable and owns the ticket for %s", v.Other, v.name)
		}
		if v.Phase == ticket.Away && v.Heir == "" && v.Word().After(a.Word) {
			return nil, v.mustDeclare() // the node that answered knows less than this one
		}
		if parts[i].Basis.Released = &a.Word; !a.Word.After(v.Word()) {
			a.Word = v.Word()
		}
	}
	return parts, nil
}

// inherited says whether this site holds, for each part, a term after the one that was released.
func inherited(parts []Part, views []*view) bool {
	for i, v := range views {
		if w := parts[i].Basis.Released; w == nil || !v.Holds() || v.Term <= w.Term {
			return false
		}
	}
	return true
}

func (v *view) mustDeclare() error {
	return refuse("if all of its nodes are powered off, add --i-have-verified-off="+v.Other, "%s may still be running %s", v.Other, v.unit())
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
	return k.ClaimAll(ctx, []Part{{Order: o, Basis: b}})
}

// ClaimAll is Claim for all members of a group.
func (k *Keeper) ClaimAll(ctx context.Context, parts []Part) (uint64, error) {
	views, err := k.lookAll(parts)
	if err != nil {
		return 0, err
	}
	for _, v := range views {
		if v.Phase != ticket.Here {
			return 0, v.wrongPhase()
		}
	}
	switch b := parts[0].Basis; {
	case every(views, func(v *view) bool { return v.waits() == "" && v.Mode != ticket.Disarming }):
		return 0, refuse("check hanode status", "this site is already allowed to run %s", views[0].unit())
	case !b.SiteOff && b.Conceded.Term == 0:
		return 0, views[0].mustDeclare()
	}
	return k.declare(ctx, parts, views)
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
			return refuse("start the arbiter; if it is lost too, wait for site_timeout to expire, then claim the service", "%s may still fail over automatically", v.name)
		case !v.Allows(v.agent.Self.Node):
			return refuse("claim the service, then run this command again", "this site cannot confirm that it owns the ticket for %s", v.name)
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
func (k *Keeper) declare(ctx context.Context, parts []Part, views []*view) (uint64, error) {
	var changes []change
	var arbitrated []*view
	for i, v := range views {
		if b := parts[i].Basis; !b.SiteOff && !v.MayUse(b.Conceded, k.claimant(v)) {
			return 0, RefuseCode(v.name, v.Other, v.run)
		}
		if v.Arbiter != "" {
			arbitrated = append(arbitrated, v)
		}
		changes = append(changes, change{parts[i].Order, v, ticket.Command{Op: ticket.Declare, Node: k.runOf(parts[i].Node)}})
	}
	if len(arbitrated) > 0 {
		if err := k.declaredVote(ctx, arbitrated, parts[0].Basis.ArbiterOff); err != nil {
			return 0, err
		}
	}
	v, _, err := k.commit(ctx, changes...)
	if err != nil {
		return 0, err
	}
	return v.move.Decision, nil
}

// declaredVote gets the arbiter's votes. An arbiter that was declared off is asked as well, briefly.
func (k *Keeper) declaredVote(ctx context.Context, views []*view, off bool) error {
	v, asking := views[0], ctx
	if off && !v.agent.Arbiter.Lately(v.now) {
		var cancel func()
		asking, cancel = k.env.WithTimeout(ctx, ticket.AskEvery)
		defer cancel()
	}
	a, err := k.vote(asking, views, ticket.DeclaredVote)
	if err == nil && a.Wait > 0 { // the other site may have died a moment ago
		k.sleep(ctx, min(a.Wait, ticket.Silence)+ticket.AskEvery/2)
		a, err = k.vote(ctx, views, ticket.DeclaredVote)
	}
	switch {
	case errors.Is(err, errChanged):
		return err
	case a.Yes, err != nil && off:
		return nil
	case err != nil:
		return refuse(fmt.Sprintf("if the arbiter is also powered off, use --i-have-verified-off=%s,arbiter", v.Other), "the arbiter must agree, but it is unreachable")
	case a.Wait > 0:
		return refuse("power off its nodes first, or restore the WAN link", "%s is still running: the arbiter last saw it %s ago", v.Other, human.Duration(a.Silent))
	}
	return refuse(seeStatus, "the arbiter has recorded a more recent move of %s than this site has", v.unit())
}
