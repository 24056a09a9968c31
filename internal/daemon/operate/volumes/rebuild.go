package volumes

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/loss"
)

// rebuild is a "volume resync" or "volume replace" of this node's replica, with the evidence for it.
type rebuild struct {
	*Handlers
	r       *api.VolumeRequest
	what    string // as in "volume resync of db on b"
	inv     loss.Inventory
	own     loss.Replica
	active  *loss.Replica // nil: no reachable replica accepts writes
	whyHeld string        // why this replica refuses to follow; "": it does not

	unmounted string // advice about the files of removed volumes
}

func (b *Handlers) examine(ctx context.Context, r *api.VolumeRequest, copies local.Copies) *rebuild {
	x := &rebuild{Handlers: b, r: r, what: fmt.Sprintf("volume %s of %s on %s", r.Action, r.Service, b.Self), inv: b.Replicas.Inventory(ctx, r.Service)}
	for i := range x.inv.Replicas {
		if k := &x.inv.Replicas[i]; k.Node == b.Self {
			x.own = *k
		} else if k.Active && k.Usable() {
			x.active = k
		}
	}
	x.unmounted = b.whereRemovedVolumesAre(r.Service)
	copies.Refresh(ctx)
	if st, _, why := copies.Status(); why == "" {
		x.whyHeld = st.Own.Why
	}
	if site := b.Sites.RolledBack(r.Service); site != "" {
		x.whyHeld = "the replica is kept unchanged because " + site + " was restored from a snapshot"
	}
	if x.whyHeld != "" {
		x.distrustSource(b.Sites.RolledBack(r.Service))
	}
	return x
}

// whereRemovedVolumesAre returns a sentence for each volume that has files on this node, but no mount, because the spec no longer has it.
func (b *Handlers) whereRemovedVolumesAre(service string) (text string) {
	d, _ := status.DataOf(b.Cluster.Snapshot(), service)
	k, _ := disks.Read(filepath.Join(b.StateDir, "volumes", service+".json")) // without a record, no removed volume is known
	for _, name := range slices.Sorted(maps.Keys(k.Had)) {
		if why, _ := k.WhyNotRelease(service, name, b.Self); why == "" && !k.Had[name].Adopted && !slices.Contains(cluster.VolumeNames(d.Spec.Volumes), name) {
			text += fmt.Sprintf(". The removed volume %s is not mounted: keep its files with hanode volume release %s/%[1]s --to DIR on %[3]s", name, service, b.Self)
		}
	}
	return text
}

// distrustSource handles a held replica whose data the histories claim to be safe on its source. A site
// that was restored from a snapshot can use positions twice, so the source's side then counts as unrelated.
func (x *rebuild) distrustSource(rolledBack string) {
	suspect := func(k *loss.Replica) bool { return k.Node != x.Self && (k.Active || k.InSync || k.Site == rolledBack) }
	act := loss.Action{Kind: loss.Delete, Nodes: []string{x.Self}}
	if x.active != nil {
		act.Kind, act.Source, act.SaveDivergent = loss.Overwrite, x.active.Node, true
	}
	if !slices.ContainsFunc(loss.Assess(x.inv, act).Proof, func(node string) bool { return suspect(x.inv.Find(node)) }) {
		return
	}
	for i := range x.inv.Replicas {
		if k := &x.inv.Replicas[i]; suspect(k) {
			k.Origin = "not " + x.own.Origin
		}
	}
}

func (x *rebuild) discards() bool { return slices.Contains(x.r.Discard, x.r.Service) }

// resync decides what "volume resync" does. A replica with data to discard is released rather than marked.
func (x *rebuild) resync(ctx context.Context, copies local.Copies, out *api.VolumeAnswer) (do func() error, _ error) {
	act := loss.Action{Kind: loss.Invalidate, Nodes: []string{x.Self}}
	if x.active != nil {
		act.Kind, act.Source, act.SaveDivergent = loss.Overwrite, x.active.Node, true
	}
	answer := loss.Assess(x.inv, act)
	if x.whyHeld == "" && (answer.Safe() || !x.discards() || !x.own.Reachable) {
		out.Text = append(out.Text, "the replica on "+x.Self+" is fully compared with that of the active node; only the differences are transferred")
		return func() error { return copies.CompareAnew(ctx) }, x.check(ctx, answer, true, out)
	}
	out.Text = append(out.Text, "the replica on "+x.Self+" is released, and is overwritten with the active node's data as soon as it connects")
	if err := x.check(ctx, answer, false, out); err != nil {
		return nil, err
	}
	if !x.discards() {
		if err := x.refuse(out, x.whyHeld, x.advice(ctx)+". To overwrite this replica instead, repeat the command with --discard "+x.r.Service); err != nil {
			return nil, err
		}
	}
	return func() error {
		if x.own.Reachable { // a damaged replica needs "volume replace" afterwards
			if err := copies.Release(ctx, x.own.Position); err != nil {
				return err
			}
		}
		return x.Sites.AcceptRollback(x.r.Service)
	}, nil
}

// mayDelete decides whether "volume replace" may delete this replica.
func (x *rebuild) mayDelete(ctx context.Context, out *api.VolumeAnswer) error {
	if x.Sites.RolledBack(x.r.Service) != "" {
		return api.Refusal(x.what+" refused", x.whyHeld, x.advice(ctx)).Offer("to overwrite this replica instead,",
			api.OpVolume.Command(api.VolumeRequest{Order: api.Order{Discard: []string{x.r.Service}}, Action: api.VolumeResync, Service: x.r.Service, Node: x.Self}))
	}
	return x.check(ctx, loss.Assess(x.inv, loss.Action{Kind: loss.Delete, Nodes: []string{x.Self}}), true, out)
}

// check states the rule's answer, and refuses what would lose data that the command does not name.
// needsActive also refuses to give up a usable replica while no active can rebuild it.
func (x *rebuild) check(ctx context.Context, answer loss.Answer, needsActive bool, out *api.VolumeAnswer) error {
	guard := inventory.Guard{What: x.what, Answers: []loss.Answer{answer}}
	if !answer.Safe() && !x.discards() { // the advice may take a dry run at the other site
		guard.Remedy = x.advice(ctx)
	}
	plan := guard.Fill(new(api.Plan), x.r.Order)
	if answer.Safe() && x.own.Usable() { // equal histories do not prove that the other replica's files are intact
		plan.Risk.Verdict, plan.Risk.Unknown = api.RiskUnknown, true
		plan.Risk.Text = "unknown: according to the replication history, " + answer.WhySafe + ", but the files were not compared. " +
			"Any that differ are replaced with the active node's version, even if that one is damaged. " +
			"To list them, run hanode volume verify " + x.r.Service + " while this replica is connected"
	}
	out.Risk, out.Discard, out.Warnings = &plan.Risk, plan.Discard, plan.Warnings
	if !x.r.Plan { // a plan has it under "At risk"
		out.Text[0] += guard.Discarded()
	}
	if err := guard.Check(x.r.Order); err != nil {
		return err
	}
	if needsActive && x.active == nil && x.own.Usable() && !x.discards() {
		return x.refuse(out, "no reachable node is running "+x.r.Service+", so this replica would not be rebuilt", x.advice(ctx))
	}
	return nil
}

// refuse refuses a command that --discard would permit. A plan only says so.
func (x *rebuild) refuse(out *api.VolumeAnswer, why, do string) error {
	if !x.r.Plan {
		return commit.Refused(x.what+" refused", why, do)
	}
	if len(out.Discard) == 0 {
		out.Discard, out.Warnings = []string{x.r.Service}, []string{"this command will be refused: " + why + "; " + do}
	}
	return nil
}

// advice is the way forward that keeps this replica's data.
func (x *rebuild) advice(ctx context.Context) string {
	service := x.r.Service
	otherSiteAnswers := slices.ContainsFunc(x.inv.Replicas, func(k loss.Replica) bool { return k.Site != x.own.Site && (k.Reachable || k.Why != "") })
	// A site switchover prefers a replica that follows the active node.
	neighborFollows := slices.ContainsFunc(x.inv.Replicas, func(k loss.Replica) bool { return k.Site == x.own.Site && k.Node != x.Self && k.Following })
	switch newest := x.inv.Newest(); {
	case x.active != nil && (!x.own.Usable() || x.own.Distrusted != ""):
		return "to keep its files, first copy them from the subdirectory tree of each backing directory on " + x.Self
	case !x.own.Usable() || x.whyHeld == "" && newest != nil && newest.Node != x.Self:
	case x.active != nil && (x.active.Site == x.own.Site || neighborFollows):
	case x.Commits.HeldHere("", service) != nil && otherSiteAnswers:
		return "to continue from this replica, " + x.Admission.Advise(ctx, api.OpSiteSwitchover.Command(api.SiteMoveRequest{Service: service, To: x.own.Site, AcceptLoss: true}))
	}
	if x.active != nil {
		return "to keep its files, first copy them from the volume's read-only mount on " + x.Self + x.unmounted
	}
	return "repeat the command when " + service + " is running on a reachable node (hanode status shows how to start it)"
}

// noReplicaLeft reports whether no reachable replica of a service has data.
func (b *Handlers) noReplicaLeft(ctx context.Context, service string) bool {
	return !slices.ContainsFunc(b.Replicas.Inventory(ctx, service).Replicas, func(k loss.Replica) bool { return k.Reachable && k.HasData })
}
