package services

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/patch"
	"github.com/hanode/hanode/replication/server"
)

// rewindable is a service for which a rewind is requested, as this node sees it.
type rewindable struct {
	snapshot.Tenant
	spec     *cluster.ServiceSpec
	epoch    cluster.Epoch
	last     state.RewindRecord
	upgraded bool // no member has a version whose archive gives up bookmarks for disk space
	refusal  error
	obstacle map[string]string // why each node with an archive cannot be promoted; "": it can
}

func refuseRewind(service, why, do string) error {
	return api.Refusal("rewind of "+service+" refused", why, do)
}

func (b *Handlers) rewindable(service string) rewindable {
	c := b.Cluster.Detail(service)
	st := c.State()
	out, s := rewindable{Tenant: c.Tenant(service), obstacle: map[string]string{}}, st.ServiceByName(service)
	if s == nil {
		out.refusal = api.NoService(service)
		return out
	}
	out.spec, out.epoch = st.Compiled().Service(service), s.Lock.Epoch
	out.upgraded = st.FeatureLevel >= cluster.LevelEvidence
	if s.Rewind != nil {
		out.last = *s.Rewind
	}
	view := c.View()
	look, _ := c.Look(s.No)
	switch why, do := st.RewindRefusal(s); {
	case why != "":
		out.refusal = refuseRewind(service, why, do)
	case out.spec.Rewind == nil:
		out.refusal = refuseRewind(service, "the service has no rewind block, so it has no restore points", "add a rewind block and run hanode apply; restore points begin then")
	case look.Moving:
		out.refusal = refuseRewind(service, "the service is being moved or stopped", "wait until that has finished; see hanode status")
	case !s.Stopped && !out.Here && !out.Heard:
		out.refusal = refuseRewind(service, "the service has no active node, or its active node is unreachable", "hanode explain "+service)
	default:
		for _, name := range out.spec.ArchiveNodes() {
			if m := st.MemberByName(name); m != nil {
				out.obstacle[name] = view.RewindOn(look.Facts, m.No)
			}
		}
	}
	return out
}

// planRewind chooses the node and estimates the rewind. The active node does that, because it alone knows of a move that is being prepared.
func (b *Handlers) planRewind(ctx context.Context, r api.RewindToRequest, s *rewindable) (*api.Plan, error) {
	r.Plan = true
	if r.Local {
		return b.planRewindHere(ctx, r, s)
	}
	when, err := restorepoints.ParseWhen(api.PointQuery{Service: r.Service, When: r.When, Timezone: r.Timezone})
	if err == nil {
		r.When, err = absoluteWhen(r.When, when, r.Timezone)
	}
	if err != nil {
		return nil, err
	}
	if s.Heard && !s.Here && r.Via == "" {
		return askPlan(ctx, b.Peers.Forward(s.Holder), r)
	}
	archives := new(api.Archives)
	if when.Bookmark != "" {
		if archives, err = b.Points.Archives(ctx, r.Service); err != nil {
			return nil, err
		}
	}
	nodes := s.spec.ArchiveNodes()
	if r.Node != "" && !slices.Contains(nodes, r.Node) {
		return nil, api.Errorf(api.CodeNotFound, "%s keeps no archive of %s at this site; see hanode rewind list %s", r.Node, r.Service, r.Service)
	}
	if r.Node != "" {
		nodes = []string{r.Node}
	} else if i := slices.Index(nodes, s.Name()); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}
	var miss error
	var damaged *api.Plan // is used only if no undamaged archive can be
	var obstacles []string
	r.Local = true
	for _, node := range nodes {
		plan, err := b.planRewindOn(ctx, node, r, s)
		var e *api.Error
		switch why, known := s.obstacle[node]; {
		case errors.As(err, &e) && (e.Code == api.CodeUsage || e.Code == api.CodeInvalid):
			return nil, err
		case e != nil && e.Code == api.CodeNotFound:
			miss = cmp.Or(miss, err)
		case e != nil:
			obstacles = append(obstacles, node+": "+cmp.Or(e.Why, e.What))
		case err != nil:
			obstacles = append(obstacles, node+": "+err.Error())
		case newerBookmark(archives, &plan.Rewind.Point):
			obstacles = append(obstacles, node+" has only an older bookmark with that name")
		case why != "" || !known:
			obstacles = append(obstacles, node+" has the restore point, but "+cmp.Or(why, "has not joined the cluster"))
		case plan.Rewind.Damaged:
			damaged, obstacles = cmp.Or(damaged, plan), append(obstacles, node+": its archive is damaged")
		default:
			for _, why := range obstacles {
				plan.Warnings = append(plan.Warnings, "one archive is not used. "+why)
			}
			return plan, b.completeRewindPlan(ctx, plan, &r, s)
		}
	}
	if damaged != nil {
		return damaged, b.completeRewindPlan(ctx, damaged, &r, s)
	}
	if miss != nil && len(obstacles) == 0 {
		return nil, miss
	}
	if e := (*api.Error)(nil); errors.As(miss, &e) {
		obstacles = append(obstacles, strings.TrimSuffix(e.What+": "+e.Why, ": "))
	}
	return nil, refuseRewind(r.Service, cmp.Or(strings.Join(obstacles, "; "), "no node at this site keeps an archive"),
		"see hanode rewind list "+r.Service+" and hanode status; to copy files from a restore point, even a partly damaged one, mount it with hanode rewind open")
}

func askPlan(ctx context.Context, c *api.Client, r api.RewindToRequest) (*api.Plan, error) {
	defer c.Close()
	out, err := api.OpRewindTo.Get(ctx, c, r)
	if err != nil {
		return nil, err
	}
	if out.Plan == nil || out.Plan.Rewind == nil {
		return nil, api.Errorf(api.CodeFailed, "the other node did not return a plan; compare the versions with hanode version")
	}
	return out.Plan, nil
}

func (b *Handlers) planRewindOn(ctx context.Context, node string, r api.RewindToRequest, s *rewindable) (*api.Plan, error) {
	if node == b.Self {
		return b.planRewindHere(ctx, r, s)
	}
	if !b.Peers.IsHeard(node) {
		return nil, errors.New("the node is unreachable")
	}
	c, err := b.Peers.Peer(node)
	if err != nil {
		return nil, err
	}
	return askPlan(ctx, c, r)
}

// planRewindHere compares a restore point in this node's archive with its replica.
func (b *Handlers) planRewindHere(ctx context.Context, r api.RewindToRequest, s *rewindable) (*api.Plan, error) {
	found, err := b.Points.ResolvePoint(ctx, api.PointQuery{Service: r.Service, When: r.When, Timezone: r.Timezone})
	if err != nil {
		return nil, err
	}
	st, err := b.Points.Recorder(r.Service).Status(ctx)
	if err == nil && st.Phase != archive.Recording && !r.NoUndo {
		err = errors.New("its archive is not recording, so the rewind could not be undone (add --no-undo to accept that): " + cmp.Or(st.Why, string(st.Phase)))
	}
	sv := b.Local.Service(r.Service)
	if err == nil && (sv == nil || sv.Copies() == nil) {
		err = errors.New("it has no replica of the service")
	}
	var e patch.Estimate
	if err == nil {
		args, _ := json.Marshal(cluster.PendingRewind{To: found.Pos, NoUndo: r.NoUndo}) // it cannot fail
		var answer json.RawMessage
		if answer, err = sv.Copies().Order(ctx, server.Order{What: server.OrderPlanRewind, Args: args}); err == nil {
			err = json.Unmarshal(answer, &e)
		}
	}
	if err != nil {
		return nil, refuseRewind(r.Service, err.Error(), "hanode rewind list "+r.Service)
	}
	number := nextRewindNumber(s.last.Request.Number, st.Bookmarks)
	p := &api.Plan{Rewind: &api.RewindPlan{Point: b.Points.PointOf(found), When: pinned(r.When, found), Number: number, Undo: cluster.UndoBookmark(number),
		ChangedFiles: e.Changed, RecreatedFiles: e.Recreated, RemovedFiles: e.Removed, Bytes: e.Bytes, SpaceBytes: e.Space, InPlaceBytes: e.InPlace}}
	if r.NoUndo {
		p.Rewind.Undo = ""
	}
	if p.Rewind.Damaged = st.NeedsRepair || st.Suspect; p.Rewind.Damaged {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the archive on %s is damaged: %s. To use another node's archive, add --node", b.Self, st.Damaged))
	}
	return p, nil
}

// absoluteWhen replaces a time by the instant that it means on this node, now. Another node may have another time zone.
func absoluteWhen(when string, w delta.When, timezone string) (string, error) {
	switch {
	case len(w.Times) == 1:
		return time.Unix(w.Times[0], 0).UTC().Format(time.RFC3339), nil
	case len(w.Times) > 1 && timezone == "":
		return "", &api.Error{Code: api.CodeUsage, Do: "repeat the command with one of these times",
			What: fmt.Sprintf("the time occurs more than once: %q and %q", delta.FormatTime(time.Unix(w.Times[0], 0)), delta.FormatTime(time.Unix(w.Times[1], 0)))}
	}
	return when, nil
}

// newerBookmark reports whether any node has a later bookmark with the name of a restore point. A node misses those that were set during its gaps.
func newerBookmark(all *api.Archives, p *api.RestorePoint) bool {
	return slices.ContainsFunc(all.Nodes, func(a api.Archive) bool {
		return slices.ContainsFunc(a.Bookmarks, func(m api.RestorePoint) bool {
			return m.Bookmark == p.Bookmark && !m.Diverged && cmp.Or(cmp.Compare(m.Position.Epoch, p.Position.Epoch), cmp.Compare(m.Position.Sequence, p.Position.Sequence)) > 0
		})
	})
}

// nextRewindNumber avoids the numbers of the other site's rewinds, which this site's log does not know.
func nextRewindNumber(logged uint64, bookmarks []delta.Found) uint64 {
	for _, m := range bookmarks {
		if digits, ok := strings.CutPrefix(m.Bookmark, cluster.UndoPrefix); ok {
			if n, err := strconv.ParseUint(digits, 10, 32); err == nil {
				logged = max(logged, n)
			}
		}
	}
	return logged + 1
}

// pinned returns a WHEN that selects the same restore point at any later time.
func pinned(when string, found delta.Found) string {
	if w, _ := delta.ParseWhen(when, time.Now()); len(w.Times) > 0 { // it was resolved before
		return found.Time.UTC().Format(time.RFC3339)
	}
	return delta.FormatPosition(found.Pos) // a bookmark can be set again
}

func pointText(p *api.RestorePoint) string {
	text := delta.FormatTime(p.Time.Time.Local())
	switch {
	case p.Bookmark != "":
		return fmt.Sprintf("%s (bookmark %s)", text, p.Bookmark)
	case p.Diverged:
		return fmt.Sprintf("%s (position %s, diverged)", text, p.When)
	}
	return text
}

// completeRewindPlan adds the steps, the outage and the risk, and refuses a rewind that does not fit on a replica.
func (b *Handlers) completeRewindPlan(ctx context.Context, p *api.Plan, request *api.RewindToRequest, s *rewindable) error {
	r, service := p.Rewind, request.Service
	node, point := r.Point.Node, pointText(&r.Point)
	inv := b.Replicas.Inventory(ctx, service)
	if err := fitRewind(s, r, inv, request.NoUndo); err != nil {
		return err
	}
	if r.InPlace {
		p.Warnings = append(p.Warnings, "the disks have no space for a second copy of the data, so the files are overwritten in place. "+
			"If "+node+" fails meanwhile, "+service+" stays down until a node whose archive has the restore point has finished the rewind")
	}
	if spaceShortage(s.spec, r, inv, true) != "" {
		p.Warnings = append(p.Warnings, "the archives may not have the disk space to record the result. They then pause, or delete their "+
			"oldest restore points, which may include this one. To keep an earlier point for a second attempt, first mount it with hanode rewind open")
	}
	if version := status.ChangedSince(b.Cluster.Snapshot().State(), service, r.Point.Time.Time); version != 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the processes of %s have changed in the spec since the restore point, and a rewind does not change the spec. "+
			"%[1]s does not start if it needs a file that the rewind removes. To compare, run hanode spec show %d", service, version))
	}
	p.Order = fmt.Sprintf("rewind of %s to %s, from the archive on %s", service, point, node)
	step := func(who, format string, args ...any) {
		p.Steps = append(p.Steps, api.Step{Text: fmt.Sprintf(format, args...), Who: []string{who}})
	}
	if !s.Stopped {
		step(s.Name(), "stop %s", service)
	}
	if request.NoUndo {
		step(node, "read all files, and compare them with the restore point")
	} else {
		step(node, "bookmark the present state as %s", r.Undo)
	}
	step(node, "revert %s, recreate %d and remove %d", api.Counted(r.ChangedFiles, "file"), r.RecreatedFiles, r.RemovedFiles)
	step(node, "write up to %s, using up to %s of disk space", human.Bytes(human.RoundUp(r.Bytes)), human.Bytes(human.RoundUp(sum(r.SpaceBytes))))
	if s.Stopped {
		p.Warnings = append(p.Warnings, service+" is stopped, and stays stopped")
	} else {
		step(node, "start %s", service)
		AddOutage(p, service, rewindOutage(forecast.Of(b.History(), service, forecast.Restart), &s.last.Result))
	}
	for i := range p.Steps {
		p.Steps[i].N, p.Steps[i].Of = i+1, len(p.Steps)
	}
	p.ExpectedMs = api.NotKnown
	p.Risk = api.Risk{Unknown: true, Verdict: api.RiskLost,
		Text: fmt.Sprintf("all changes since %s are taken out of service. Until the bookmark %s expires, hanode rewind to %s %s brings them back", point, r.Undo, service, r.Undo)}
	if request.NoUndo {
		p.Risk.Text = "all changes since " + point + " are lost. The rewind cannot be undone, because of --no-undo"
	} else if s.spec.Rewind.Keep == 0 {
		p.Risk.Text = "all changes since " + point + " are lost. The rewind cannot be undone, because keep is 0s"
	}
	if !s.Stopped && node != s.Name() {
		p.Warnings = append(p.Warnings, fmt.Sprintf("%s moves from %s to %s", service, s.Name(), node))
	}
	p.Warnings = append(p.Warnings, "any other process that has a file open in the volumes, or its working directory there, may be killed")
	if len(s.spec.Disks) > 0 {
		p.Warnings = append(p.Warnings, "shared disks have no restore points, so they keep their present state")
	}
	if r.RecreatedFiles > 0 {
		p.Warnings = append(p.Warnings, "recreated files get new inode numbers, so NFS clients must open them again")
	}
	for _, x := range inv.Replicas {
		if !x.Reachable {
			p.Warnings = append(p.Warnings, x.Node+" is unreachable, so its disk space is unknown. It gets the rewind when it returns")
		}
	}
	return nil
}

// rewindOutage bounds the outage from below by a measured restart. The time to write depends on the files, so an earlier rewind is only quoted.
func rewindOutage(restart forecast.Forecast, last *cluster.RewindResult) forecast.Forecast {
	writing := "No rewind of this service has been measured yet"
	if last.Number > 0 {
		writing = "The duration of the last rewind is unknown"
	}
	if last.Outcome == cluster.Rewound && last.TookMs > 0 {
		writing = fmt.Sprintf("The last rewind took %s for %s in %s", human.Duration(time.Duration(last.TookMs)*time.Millisecond), human.Bytes(last.Bytes), api.Counted(last.Files, "file"))
	}
	if restart.Basis == forecast.Unknown {
		return forecast.Forecast{Text: restart.Text + ". " + writing}
	}
	return forecast.Forecast{Basis: forecast.Partial, Outage: restart.Outage, Decision: restart.Decision,
		Text: fmt.Sprintf("at least %s to stop and start (D-%d), plus the time to write and replicate the changes, and any crash recovery. %s", human.Duration(restart.Outage), restart.Decision, writing)}
}

// fitRewind refuses a rewind that does not fit on a reachable replica. Without an undo, it first falls back to a rewind in place.
func fitRewind(s *rewindable, r *api.RewindPlan, inv loss.Inventory, noUndo bool) error {
	short := spaceShortage(s.spec, r, inv, !s.upgraded)
	if short == "" {
		return nil
	}
	do := "free up disk space, or copy the restore point to another disk with hanode rewind restore"
	if s.upgraded && len(r.InPlaceBytes) > 0 {
		inPlace := *r
		inPlace.InPlace, inPlace.SpaceBytes = true, r.InPlaceBytes
		switch stillShort := spaceShortage(s.spec, &inPlace, inv, false); {
		case noUndo && stillShort == "":
			*r = inPlace
			return nil
		case noUndo:
			short = stillShort
		case stillShort == "":
			do = "free up disk space, or add --no-undo, which discards the present state and fits on these disks"
		}
	}
	return refuseRewind(s.spec.Name, short, do)
}

// spaceShortage names the reachable replicas that a rewind would take below min_free. withArchive also counts the recording of it.
// A rewind in place may use half of min_free, because a paused archive has taken all other space. Less would cost the archive.
func spaceShortage(spec *cluster.ServiceSpec, r *api.RewindPlan, inv loss.Inventory, withArchive bool) string {
	var short []string
	for _, x := range inv.Replicas {
		if !x.Reachable || len(x.Disks) != len(r.SpaceBytes) {
			continue
		}
		need := map[uint64]int64{}
		for i, d := range x.Disks {
			need[d.Device] += r.SpaceBytes[i]
		}
		if withArchive && spec.Rewind.Dir == "" && (len(spec.Rewind.Nodes) == 0 || slices.Contains(spec.Rewind.Nodes, x.Node)) {
			need[x.Disks[0].Device] += sum(r.SpaceBytes) + r.Bytes // the archive records the patch if it has to compare, and keeps what it overwrites
		}
		for i, d := range x.Disks {
			reserve := cmp.Or(spec.Rewind.MinFree, d.SizeBytes/10)
			if r.InPlace && !withArchive {
				reserve /= 2
			}
			if n := need[d.Device]; n > 0 && n+reserve > d.FreeBytes {
				short = append(short, fmt.Sprintf("%s is short of %s for volume %s (%s free, %s needed, and %s must stay free)",
					x.Node, human.Bytes(human.RoundUp(n+reserve-d.FreeBytes)), spec.Volumes[i].Name, human.Bytes(d.FreeBytes), human.Bytes(human.RoundUp(n)), human.Bytes(human.RoundUp(reserve))))
			}
			delete(need, d.Device)
		}
	}
	return strings.Join(short, "; ")
}

func sum(all []int64) (n int64) {
	for _, x := range all {
		n += x
	}
	return n
}
