// Package restorepoints lists and selects the restore points in the archives of all nodes.
package restorepoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

// Catalog asks the recorders about their archives.
type Catalog struct{ Deps }

// CallArchive asks a node of the other site about its archive.
const CallArchive = "archive"

// archiveWait limits the wait for a node's list of restore points.
const archiveWait = 3 * time.Second

// Recorder returns the client of a service's recorder on this node. If there is none, its requests fail with recorder.ErrNotRunning.
func (b *Catalog) Recorder(service string) recorder.Client { return b.RecorderOf(service) }

// ArchivedService returns the spec of a service that has a rewind block.
func (b *Catalog) ArchivedService(service string) (*cluster.ServiceSpec, error) {
	sv := b.Cluster.Snapshot().State().Compiled().Service(service)
	switch {
	case sv == nil:
		return nil, api.NoService(service)
	case sv.Rewind == nil && len(sv.Volumes) == 0:
		return nil, &api.Error{Code: api.CodeNotFound, What: service + " has no restore points", Why: "it has no volumes, and no rewind block", Do: "keep its data in a volume, and add a rewind block"}
	case sv.Rewind == nil:
		return nil, &api.Error{Code: api.CodeNotFound, What: service + " has no restore points", Why: "its spec has no rewind block", Do: "add rewind {} to the service with hanode spec edit"}
	}
	return sv, nil
}

// ArchivedHere is ArchivedService for a service whose archive is on this node.
func (b *Catalog) ArchivedHere(ctx context.Context, service string) (*cluster.ServiceSpec, error) {
	sv, err := b.ArchivedService(service)
	if err == nil && !sv.ArchivesOn(b.Self) {
		err = &api.Error{Code: api.CodeNotFound, What: b.Self + " keeps no archive of " + service, Why: b.rangesText(ctx, service, time.Local), Do: "run the command on a node that has the restore point"}
	}
	return sv, err
}

// Archives lists the archives of a service on all nodes, at both sites.
func (b *Catalog) Archives(ctx context.Context, service string) (*api.Archives, error) {
	sv, err := b.ArchivedService(service)
	if err != nil {
		return nil, err
	}
	out := &api.Archives{Service: service, KeepMs: api.Ms(sv.Rewind.Keep)}
	for _, node := range sv.ArchiveNodes() {
		out.Nodes = append(out.Nodes, api.Archive{Node: node})
	}
	for _, g := range b.Cluster.Snapshot().State().Guests {
		if sv.RemoteOf(g.Name, g.Site) != nil && (len(sv.Rewind.Nodes) == 0 || slices.Contains(sv.Rewind.Nodes, g.Name)) {
			out.Nodes = append(out.Nodes, api.Archive{Node: g.Name, Site: g.Site})
		}
	}
	var all sync.WaitGroup
	for i, at := range out.Nodes {
		all.Go(func() {
			a, err := b.archiveOf(ctx, service, at.Node, at.Site)
			if err != nil {
				a = UnknownArchive(at.Node, err.Error())
			}
			out.Nodes[i] = a
			out.Nodes[i].Site = at.Site
		})
	}
	all.Wait()
	return out, nil
}

func (b *Catalog) archiveOf(ctx context.Context, service, node, site string) (out api.Archive, err error) {
	if node == b.Self && site == "" {
		return b.OwnArchive(ctx, service), nil
	}
	ctx, cancel := context.WithTimeout(ctx, archiveWait+time.Second)
	defer cancel()
	q := api.RewindQuery{Service: service, Local: true}
	if site != "" {
		err = b.Sites.Call(ctx, site, node, CallArchive, q, &out)
		return out, err
	}
	c, err := b.Peers.Peer(node)
	if err != nil {
		return out, err
	}
	defer c.Close()
	list, err := api.OpRewindList.Get(ctx, c, q)
	if err != nil || len(list.Nodes) == 0 {
		return out, cmp.Or(err, errors.New(node+" does not have the current spec yet"))
	}
	return list.Nodes[0], nil
}

// UnknownArchive describes an archive about which nothing is known.
func UnknownArchive(node, why string) api.Archive {
	return api.Archive{Node: node, State: api.ArchiveUnknown, Why: why, LagMs: api.NotKnown}
}

// maxArchiveItems limits the ranges, gaps and bookmarks of one node in a response. The newest are listed.
const maxArchiveItems = 200

func newest[T any](all []T) []T { return all[max(len(all)-maxArchiveItems, 0):] }

// OwnArchive asks this node's recorder for its restore points.
func (b *Catalog) OwnArchive(ctx context.Context, service string) api.Archive {
	ctx, cancel := context.WithTimeout(ctx, archiveWait)
	defer cancel()
	st, err := b.Recorder(service).Status(ctx)
	if errors.Is(err, recorder.ErrNotRunning) {
		return b.ArchiveSummary(service) // it knows why
	}
	out := b.summarize(&st, err)
	second := func(s int64) api.Time { return api.At(time.Unix(s, 0)) }
	for _, r := range newest(st.Ranges) {
		out.Ranges = append(out.Ranges, api.RestoreRange{From: second(r.From), Until: second(r.Until), First: delta.FormatPosition(r.First), Last: delta.FormatPosition(r.Last), Diverged: r.Diverged})
	}
	for _, g := range newest(st.Gaps) {
		out.Gaps = append(out.Gaps, api.RestoreGap{From: second(g.From), Until: second(g.Until), Why: cmp.Or(g.Why, "the recorder was not recording")})
	}
	for _, f := range newest(st.Bookmarks) {
		out.Bookmarks = append(out.Bookmarks, b.PointOf(f))
	}
	for _, m := range st.Mounts {
		s := b.SnapshotOf(m)
		s.Expiring = st.Expiring != 0 && m.Point.File <= st.Expiring
		out.Snapshots = append(out.Snapshots, s)
	}
	return out
}

// ArchiveSummary describes this node's archive without asking the recorder, so it never waits.
func (b *Catalog) ArchiveSummary(service string) api.Archive {
	st, err := b.Recorders.Status(service)
	return b.summarize(&st, err)
}

func (b *Catalog) summarize(st *recorder.Status, err error) api.Archive {
	if err != nil {
		return UnknownArchive(b.Self, err.Error())
	}
	out := api.Archive{Node: b.Self, State: string(st.Phase), Why: st.Why, Earliest: api.At(st.Earliest), Latest: api.At(st.Latest), LagMs: api.NotKnown,
		MirrorBytes: st.MirrorBytes, HistoryBytes: st.HistoryBytes, MaxBytes: st.MaxBytes, FreeBytes: st.FreeBytes, MinFreeBytes: st.MinFreeBytes}
	if st.NeedsRepair || st.Suspect {
		out.Damage = st.Damaged
	}
	if lag, ok := st.Lag(time.Now()); ok {
		out.LagMs = api.Ms(lag.Round(time.Millisecond))
	}
	return out
}

// PointOf describes a restore point of this node.
func (b *Catalog) PointOf(f delta.Found) api.RestorePoint {
	return api.RestorePoint{Node: b.Self, Time: api.At(f.Time), When: delta.FormatPosition(f.Pos), Bookmark: f.Bookmark, Diverged: f.Diverged,
		Position: api.Position{Epoch: uint64(f.Pos.Epoch), Generation: uint64(f.Pos.Gen), Sequence: f.Pos.Seq}}
}

// SnapshotOf describes a snapshot that is mounted on this node.
func (b *Catalog) SnapshotOf(m recorder.MountInfo) api.OpenSnapshot {
	return api.OpenSnapshot{ID: m.ID, Point: b.PointOf(m.Point), Paths: m.Paths, Purpose: m.Purpose, Writable: m.Writable, Until: api.At(m.Until)}
}

func zoneOf(q api.PointQuery) (*time.Location, error) {
	if q.Timezone == "" {
		return time.Local, nil
	}
	zone, err := time.LoadLocation(q.Timezone)
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("the time zone %.60q is not known on this node", q.Timezone), Do: "set TZ to a name such as Europe/Paris, or unset it"}
	}
	return zone, nil
}

// ParseWhen reads the time, bookmark or position of a query.
func ParseWhen(q api.PointQuery) (delta.When, error) {
	zone, err := zoneOf(q)
	if err != nil {
		return delta.When{}, err
	}
	w, err := delta.ParseWhen(q.When, time.Now().In(zone))
	if err != nil {
		return w, &api.Error{Code: api.CodeUsage, What: err.Error(), Do: "hanode rewind list " + q.Service}
	}
	return w, nil
}

// ResolvePoint selects a restore point on this node. Its errors are ready for the operator.
func (b *Catalog) ResolvePoint(ctx context.Context, q api.PointQuery) (delta.Found, error) {
	w, err := ParseWhen(q)
	if err == nil {
		_, err = b.ArchivedHere(ctx, q.Service)
	}
	if err != nil {
		return delta.Found{}, err
	}
	f, err := b.Recorder(q.Service).Resolve(ctx, w)
	return f, b.RecorderError(ctx, q, err)
}

// RecorderError explains an error of this node's recorder. If the restore point is missing, it lists those of all nodes. It returns nil for nil.
func (b *Catalog) RecorderError(ctx context.Context, q api.PointQuery, err error) error {
	if err == nil {
		return nil
	}
	zone, _ := zoneOf(q)
	zone = cmp.Or(zone, time.Local)
	var miss *delta.Miss
	switch {
	case errors.Is(err, recorder.ErrNotRunning):
		return &api.Error{Code: api.CodeUnreachable, What: fmt.Sprintf("the archive of %s on %s is not available", q.Service, b.Self), Why: b.rangesText(ctx, q.Service, zone),
			Do: "try again, or run the command on a node that has the restore point"}
	case errors.As(err, new(recorder.Refusal)):
		return api.Refusal(err.Error(), "", "")
	case !errors.As(err, &miss):
		if st, _ := b.Recorder(q.Service).Status(ctx); st.Damaged != "" {
			return &api.Error{Code: api.CodeFailed, What: err.Error(), Why: "the archive on " + b.Self + " has reported damage",
				Do: "run the command on another node, or again when hanode rewind list " + q.Service + " shows the archive as repaired. " +
					"If no repair is possible, copy the intact files from hanode rewind open"}
		}
		return err
	case miss.Kind == delta.Ambiguous && miss.When.Pos != nil:
		return &api.Error{Code: api.CodeUsage, What: miss.Text(zone), Do: "select the restore point by its time, or use another node's archive"}
	case miss.Kind == delta.Ambiguous:
		return &api.Error{Code: api.CodeUsage, What: miss.Text(zone), Do: "repeat the command with one of these positions"}
	case miss.Kind == delta.NoBookmark && len(miss.Near) > 0:
		return &api.Error{Code: api.CodeNotFound, What: miss.Text(zone), Why: "a diverged restore point can be selected only by its position",
			Do: "repeat the command with " + delta.FormatPosition(miss.Near[0].Pos) + " instead of " + miss.When.Bookmark}
	}
	what := miss.Text(zone)
	do := "choose a time within a range; for a range on another node, run the command there. hanode rewind list " + q.Service + " also shows gaps and bookmarks"
	if miss.Kind == delta.NoBookmark {
		do = "see the bookmarks with hanode rewind list " + q.Service
		if a, point := b.findBookmark(ctx, q.Service, miss.When.Bookmark); a != nil {
			what = fmt.Sprintf("the bookmark %s is in the archive on %s", point.Bookmark, a.Node)
			do = fmt.Sprintf("to copy files from it, run hanode rewind open %s %s on %s", q.Service, point.When, a.Node)
			if a.Site != "" {
				do += ". To rewind to it, first move the service to " + a.Site
			}
		}
	}
	if t := miss.When.Times; len(t) > 0 && t[0] > time.Now().Unix() {
		what = delta.FormatTime(time.Unix(t[0], 0).In(zone)) + " is in the future"
	}
	return &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("%s has no such restore point of %s: %s", b.Self, q.Service, what), Why: b.rangesText(ctx, q.Service, zone), Do: do}
}

// findBookmark looks for a bookmark in the archives of the other nodes. The archive is nil if none has it.
func (b *Catalog) findBookmark(ctx context.Context, service, name string) (in *api.Archive, point api.RestorePoint) {
	list, err := b.Archives(ctx, service)
	for i := 0; err == nil && in == nil && i < len(list.Nodes); i++ {
		for _, p := range list.Nodes[i].Bookmarks {
			if p.Bookmark == name && list.Nodes[i].Node != b.Self {
				in, point = &list.Nodes[i], p
			}
		}
	}
	return in, point
}

// rangesText says which node has which restore points.
func (b *Catalog) rangesText(ctx context.Context, service string, zone *time.Location) string {
	const shown = 4
	list, err := b.Archives(ctx, service)
	if err != nil {
		return ""
	}
	var nodes []string
	for _, a := range list.Nodes {
		var ranges []string
		for _, r := range a.Ranges {
			if !r.Diverged {
				ranges = append(ranges, delta.FormatTime(r.From.In(zone))+" to "+delta.FormatTime(r.Until.In(zone)))
			}
		}
		if more := len(ranges) - shown; more > 0 {
			ranges = append([]string{api.Counted(int64(more), "earlier range")}, ranges[more:]...)
		}
		switch {
		case a.State == api.ArchiveUnknown:
			nodes = append(nodes, fmt.Sprintf("the restore points on %s are unknown (%s)", a.Node, a.Why))
		case len(ranges) == 0:
			nodes = append(nodes, fmt.Sprintf("%s has none (%s)", a.Node, cmp.Or(a.Why, "it has just begun to record")))
		default:
			nodes = append(nodes, a.Node+" has "+strings.Join(ranges, ", "))
		}
	}
	return strings.Join(nodes, "; ")
}
