package specs

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// Apply validates, commits, and waits for the running services that the change affects. An unchanged service is not touched.
func (b *Handlers) Apply(ctx context.Context, r api.ApplyRequest, p api.Progress) (*api.Outcome, error) {
	if err := b.Commits.CheckBase(ctx, r.Order); err != nil {
		return nil, err
	}
	b.Commits.AwaitParted(ctx, func(s snapshot.Shared) bool { return slices.Contains(r.Remove, s.Name) })
	in := b.inForce()
	now, version := in.spec, in.version
	if r.SpecVersion != 0 && r.SpecVersion != version {
		return nil, api.Errorf(api.CodeMoved, "apply refused: the current spec is version %d, but this change is based on version %d. Review it with hanode spec show, then apply again", version, r.SpecVersion)
	}
	file := r.File
	if file == "" {
		file = "spec.hcl"
	}
	written := in.withAway(&r) // problems are shown at the lines of this text
	next, text, ds := in.parseOrdered(file, written)
	r.Text = text
	if len(ds) > 0 {
		return nil, invalid(ds)
	}
	next.DeferJoins(now.Joining())
	changes := spec.Diff(now, next)
	if err := b.ownedHere(&in, next, r.Text, changes); err != nil {
		return nil, err
	}
	if err := checkLayouts(now, next); err != nil {
		return nil, err
	}
	changed, same := touched(next, changes)
	plan := &api.Plan{Order: fmt.Sprintf("apply %s", file), SpecVersion: version, Unchanged: same}
	for _, c := range changes {
		d, warning := deltaOf(c, now, r.Remove)
		if d.Class == string(spec.Refused) {
			return nil, refusedChange(c, changes, r.Remove)
		}
		plan.Changes = append(plan.Changes, d)
		if warning != "" {
			plan.Warnings = append(plan.Warnings, warning)
		}
	}
	notes, err := b.checkVolumeChanges(&in, next)
	if err != nil {
		return nil, err
	}
	if err := admit.SpecChanges(b.Cluster.Snapshot(), next); err != nil {
		return nil, err
	}
	if err := b.addressesFree(ctx, now, next, file); err != nil {
		return nil, err
	}
	if err := b.keepsProtection(now, next, r.Remove); err != nil {
		return nil, err
	}
	siteWarnings, err := b.checkNewSites(ctx, &in, next)
	if err != nil {
		return nil, err
	}
	compiled, err := next.Encode()
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	problems, idle := notRun(next)
	attached := attachedSubnets()
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil, err
	}
	refused, warned := checkVotes(c.State(), next)
	problems, idle = append(problems, refused...), append(idle, warned...)
	refused, warned = checkRoutes(c.State(), next, attached)
	problems, idle = append(problems, refused...), append(idle, warned...)
	problems = append(problems, preflight.NewWitnessChecks(next, c.State().Compiled())...)
	if r.Plan && now != nil && now.ApplyNeedsAdmin { // a role that may not apply may still plan, and must not run programs that way
		var omitted []spec.Problem
		changed, omitted = preflight.WithoutNewAgents(next, now, changed)
		idle = append(idle, omitted...)
	}
	var warnings []spec.Problem
	var remote []loss.Answer
	var there blockCheck
	stored := storedFiles{}
	if len(problems) == 0 {
		problems, warnings = b.validateEverywhere(ctx, next, compiled, changed, stored, p)
		if err := b.Commits.NoQuorum(); err != nil && len(problems) > 0 { // unreachable nodes do not make the spec invalid
			return nil, err
		}
		refused, warned := unkept(next, now, b.Member.Fitness())
		problems, warnings = append(refused, problems...), slices.Concat(warned, idle, warnings)
	}
	if len(problems) == 0 {
		there = b.checkThere(ctx, next, r.Text, changed, p)
		problems, warnings = there.Problems, append(warnings, there.Warnings...)
		remote = b.addRemoteFiles(ctx, next, stored, there.Stored)
	}
	if len(problems) == 0 {
		refused, warned := b.checkFencing(ctx, now, next, &r, p)
		problems, warnings = refused, append(warnings, warned...)
	}
	if len(problems) > 0 {
		return nil, unusable(file, written, problems)
	}
	for _, w := range warnings {
		plan.Warnings = append(plan.Warnings, warningLine(w))
	}
	// The replicas are examined last, so that the answer is fresh. Deleting a service or its volume blocks
	// leaves the files on every disk, and needs no --discard.
	released := releasedServices(in.spec, next)
	retired := slices.Concat(r.Remove, released)
	named := api.Order{Plan: r.Plan, Discard: slices.Concat(r.Discard, retired)}
	guard, err := b.guardReplicas(ctx, &in, next, named, there.Replaced)
	guardFirstReplicas(&guard, b.Cluster.Snapshot().State(), next, stored)
	if err := cmp.Or(err, guard.Check(named)); err != nil {
		return nil, err
	}
	planned := b.announceMoves(next)
	for _, m := range planned {
		notes = append(notes, m.String())
	}
	for i := range next.Services {
		if s := &next.Services[i]; s.SiteFailover == "automatic" && s.ImageCache() > 0 {
			notes = append(notes, fmt.Sprintf("an automatic site failover of %s can lose about %v of writes in addition to max_loss (%v), "+
				"because an image caches writes that were not fsynced", s.Name, s.ImageCache(), s.MaxLoss))
		}
		if s := &next.Services[i]; claim.ReplicatesItself(s) && s.OnFailure.Restarts > 0 && spec.Touched(changes, s.Name) {
			notes = append(notes, "after a crash, "+s.Name+" is restarted in place, which can overwrite the data of its standby. "+
				"Unless it saves every write to disk, set restarts = 0 in its on_failure block")
		}
	}
	notes = slices.Concat(siteWarnings, notes, pendingModes(now, next, changes))
	if r.Plan {
		plan.Warnings = append(plan.Warnings, notes...)
		b.addMoves(plan, planned)
		guard.Fill(plan, named).Risk = inventory.RiskOf(append(guard.Answers, remote...)...)
		b.Services.AddRestarts(plan, now, next)
		if plan.Risk.None() && slices.ContainsFunc(planned, func(m plannedMove) bool { return claim.ReplicatesItself(now.Service(m.service)) }) {
			plan.Risk = api.RiskOf(claim.OwnData())
		}
		plan.Discard = slices.DeleteFunc(plan.Discard, func(service string) bool { return slices.Contains(retired, service) })
		for _, service := range released {
			plan.Warnings = append(plan.Warnings, service+" will no longer have volumes. The files remain on disk; hanode volume release converts them to plain directories")
		}
		return &api.Outcome{Plan: b.Commits.Based(plan), Spec: version}, nil
	}
	for _, a := range remote {
		notes = append(notes, a.Sentence)
	}
	if len(changes) == 0 && version > 0 && in.source == r.Text {
		return &api.Outcome{Text: fmt.Sprintf("no changes: spec version %d is already in effect", version), Spec: version, Next: []string{"hanode status"}}, nil
	}
	in.shared = b.Cluster.Shared() // a service may have left during the checks
	if err := b.ownedHere(&in, next, r.Text, changes); err != nil {
		return nil, err
	}
	if _, err := b.checkVolumeChanges(&in, next); err != nil { // the active node may have failed or changed during the checks
		return nil, err
	}
	stopped, err := b.stopRemoved(ctx, next, r, p)
	if err != nil {
		return nil, b.startAgain(ctx, r.Who, stopped, err)
	}
	b.awaitCleanup(ctx, now, next, r.Remove)
	change := b.Services.Begin(ctx, r.Order, moves.Change{Kind: moves.KindApply, Version: version + 1})
	defer change.End()
	o, err := b.Commits.Commit(ctx, commit.Signed(r.Order, &state.Command{SpecApply: &state.SpecApply{Base: version, Source: []byte(r.Text), Compiled: compiled, Remove: r.Remove},
		Decision: &state.Decision{Kind: "apply", OrderedBy: r.Who, Reason: r.Reason, Outcome: "done", Sentence: fmt.Sprintf("spec version %d was applied by %s%s", version+1, r.Who, guard.Discarded())}}))
	if err != nil {
		return nil, b.startAgain(ctx, r.Who, stopped, err)
	}
	notes = append(notes, b.resetFailoverLimits(ctx, r.Order, now, next)...)
	unconfirmed, err := change.Confirm(ctx, p)
	if err != nil {
		return nil, commit.NotYet(err, api.DecisionID(o.Decision))
	}
	return &api.Outcome{Text: moves.WithNotes(fmt.Sprintf("spec version %d is in effect", o.Version), append(notes, unconfirmed...)...), Spec: o.Version, Decision: api.DecisionID(o.Decision), Problems: placed(file, written, warnings, "warning"), Next: []string{"hanode status"}}, nil
}

// inForce is what a new spec is compared with.
type inForce struct {
	spec    *cluster.Spec
	version uint64
	source  string
	members []spec.Member // that it may name
	site    string
	arbiter bool
	level   uint64 // the cluster's feature level
	shared  []snapshot.Shared
}

func (b *Handlers) inForce() inForce {
	c := b.Cluster.Detail()
	in := inForce{spec: c.State().Compiled(), version: c.State().Spec.N, source: string(c.State().Spec.Source), level: c.State().FeatureLevel}
	in.site, in.shared, in.arbiter = membership.SiteOf(c.State()), c.Shared(), c.State().Arbiter != nil
	for i := range c.State().Members {
		m := &c.State().Members[i]
		if m.Removed {
			continue
		}
		sm := spec.Member{Name: m.Name, Role: m.Role, Site: m.Site}
		for _, a := range m.Addrs {
			if ap, err := netip.ParseAddrPort(a); err == nil {
				sm.Addresses = append(sm.Addresses, ap.Addr())
			}
		}
		in.members = append(in.members, sm)
	}
	for _, g := range c.State().Guests {
		in.members = append(in.members, spec.Member{Name: g.Name, Role: cluster.RoleGuest, Site: g.Site})
	}
	in.members = append(in.members, unlinked(c.State(), in.shared)...)
	in.members = append(in.members, awaited(in.spec, c.State().Was, in.members)...)
	return in
}

// stopRemoved stops what is to be deleted, in good order and before it is: a service that is deleted while it runs ends with its lease, and what
// takes its address or name meanwhile must wait for that. It returns the services that were not stopped before, also after an error.
func (b *Handlers) stopRemoved(ctx context.Context, next *cluster.Spec, r api.ApplyRequest, p api.Progress) (stopped []string, _ error) {
	for _, name := range r.Remove {
		if b.Cluster.Snapshot().Tenant(name).No == 0 || b.Commits.HeldHere("stop", name) != nil || next.Service(name) != nil {
			continue
		}
		if !b.Cluster.Snapshot().Tenant(name).Stopped {
			stopped = append(stopped, name)
		}
		if _, err := b.Services.Service(ctx, api.ServiceRequest{Order: api.Order{Who: r.Who, Via: r.Via, Reason: "the service is being removed from the spec"}, Service: name, Action: api.ActionStop}, p); err != nil {
			return stopped, err
		}
	}
	return stopped, nil
}

// startAgain undoes stopRemoved after an apply has failed or was interrupted, and adds the result to the error.
func (b *Handlers) startAgain(ctx context.Context, who string, stopped []string, cause error) error {
	if len(stopped) == 0 {
		return cause
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	var results []string
	for _, name := range stopped {
		switch _, err := b.Services.Desire(ctx, api.Order{Who: who, Reason: "the apply that would have removed it failed"}, name, "run", 0); {
		case err == nil:
			results = append(results, name+" was not removed, and its stop was canceled")
		case b.Cluster.Snapshot().Tenant(name).No != 0:
			results = append(results, fmt.Sprintf("%s may stay stopped until you run hanode service start %[1]s", name))
		}
	}
	failure := *api.AsError(cause)
	failure.Do = strings.Join(append(results, "See hanode status, and apply the spec again"), ". ")
	return &failure
}

// addressesFree refuses an address that goes from one service to another while the first one is served. Each node follows when its log does, and one that is behind would answer
// at the address beside the new owner. A service that is to be deleted is stopped before (stopRemoved).
func (b *Handlers) addressesFree(ctx context.Context, now, next *cluster.Spec, file string) error {
	moved := movedAddresses(now, next)
	if len(moved) == 0 {
		return nil
	}
	st, err := b.Reporter.Status(ctx, api.StatusQuery{Local: true})
	if err != nil {
		return err
	}
	for _, m := range moved {
		if s := st.Service(m.from); s != nil && s.State != api.StateStopped {
			return api.Refusal("apply refused", fmt.Sprintf("%s cannot move from service %s to %s while %s is running, because both could briefly answer at that address", m.addr, m.from, m.to, m.from),
				fmt.Sprintf("stop the service during the change: hanode service stop %s ; hanode apply %s ; hanode service start %s", m.from, file, m.from))
		}
	}
	return nil
}

// touched parts the services of a spec into those that changes concern and the others.
func touched(s *cluster.Spec, changes []spec.Change) (yes, no []string) {
	for i := range s.Services {
		if name := s.Services[i].Name; spec.Touched(changes, name) {
			yes = append(yes, name)
		} else {
			no = append(no, name)
		}
	}
	return yes, no
}

// refusedChange refuses c. If c deletes a service, the refusal names every service that is missing from the spec and from remove.
func refusedChange(c spec.Change, all []spec.Change, remove []string) error {
	if c.Key == "service" {
		var missing []string
		for _, o := range all {
			if o.Key == "service" && o.Class == spec.Refused && !slices.Contains(remove, o.Service) {
				missing = append(missing, o.Service)
			}
		}
		what, them := "service", "it"
		if len(missing) > 1 {
			what, them = "services", "them"
		}
		return api.Refusal("apply refused", fmt.Sprintf("the new spec does not contain the existing %s %s", what, strings.Join(missing, ", ")),
			"apply replaces the whole spec. To keep "+them+", make your change with hanode spec edit, or in the output of hanode spec show. "+
				"To stop and delete "+them+", repeat the command with --remove "+strings.Join(missing, " --remove "))
	}
	// checkLayouts has refused the only other key of this class.
	return api.Refusal("apply refused", fmt.Sprintf("service %s: %s cannot be changed from %s to %s, because that directory contains the volume's files. By default, it is derived from path", c.Service, c.Key, c.Old, c.New),
		"to change only the mount point, set backing = "+c.Old+" in the volume block. To move the files, "+readopt)
}

func invalid(ds spec.Diagnostics) error {
	e := api.Errorf(api.CodeInvalid, "the spec is not valid")
	e.Problems = diagnostics(ds)
	return e
}

// sourceWidth is how much of a line of the file fits on a screen, beside its number.
const sourceWidth = 70

// diagnostics are faults of a spec as operators see them.
func diagnostics(ds []spec.Diagnostic) []api.Diagnostic {
	var out []api.Diagnostic
	for _, d := range ds {
		one := api.Diagnostic{File: d.File, Line: d.Line, Column: d.Column, Severity: "error", Text: d.What, Do: d.Remedy}
		one.Source, one.Mark = d.Marked(sourceWidth)
		out = append(out, one)
	}
	return out
}

// unusable shows what stands in the way of running a spec, each at its line of the text.
func unusable(file, text string, ps []spec.Problem) error {
	e := api.Errorf(api.CodeInvalid, "the spec cannot be applied")
	e.Problems = placed(file, text, ps, "error")
	return e
}

// placed shows each problem at its line of the text.
func placed(file, text string, ps []spec.Problem, severity string) []api.Diagnostic {
	ds := spec.Place(file, []byte(text), ps)
	out := diagnostics(ds)
	for i := range ds {
		out[i].Node, out[i].Text, out[i].Severity = ps[i].Node, ds[i].Where+": "+ds[i].What, severity
	}
	return out
}

// notRun is what this version cannot run of a spec. Idle is what the spec can do without: a warning.
func notRun(s *cluster.Spec) (refused, idle []spec.Problem) {
	var needed, spared []spec.Limit
	for _, l := range spec.NotYet() {
		if l.Idle {
			spared = append(spared, l)
		} else {
			needed = append(needed, l)
		}
	}
	refused, idle = spec.CheckScopes(s)
	return append(spec.Unsupported(s, needed), refused...), append(spec.Unsupported(s, spared), idle...)
}

// warningLine is a warning in one line of a plan.
func warningLine(w spec.Problem) string {
	w.What = strings.TrimSuffix(w.What, ".")
	if w.Node == "" {
		return fmt.Sprintf("%s: %s: %s", cmp.Or(w.Service, w.Where), w.What, w.Remedy)
	}
	return fmt.Sprintf("%s, on %s: %s: %s", w.Service, w.Node, w.What, w.Remedy)
}

// CheckText says what can be said of a spec without asking any member: what is wrong with it, and, as warnings, what apply would refuse because this
// version cannot run it.
func CheckText(file string, text []byte) []api.Diagnostic {
	s, ds := spec.Parse(file, text)
	if len(ds) > 0 {
		return diagnostics(ds)
	}
	refused, idle := notRun(s)
	return placed(file, string(text), append(refused, idle...), "warning")
}

// deltaOf is a change of the spec as a plan shows it. remove: the services whose deletion is ordered.
func deltaOf(c spec.Change, now *cluster.Spec, remove []string) (d api.SpecDelta, warning string) {
	d = api.SpecDelta{Object: "service " + c.Service, Key: c.Key, From: c.Old, To: c.New, Class: string(c.Class)}
	switch {
	case c.Service == "":
		d.Object, d.Key, _ = strings.Cut(c.Key, " ") // "cluster", "max_failovers"
	case c.Key == "service" && c.Class == spec.Refused && slices.Contains(remove, c.Service):
		d.Class = api.ClassNeedsStop
		warning = c.Service + " will be stopped and deleted from the spec"
		if was := now.Service(c.Service); was != nil && was.Replication != nil {
			warning += "; its data directory " + was.Replication.DataDirectory + " is kept on every node"
		} else if was.HasData() {
			warning += "; the files of its volumes are kept"
		}
	}
	return d, warning
}
