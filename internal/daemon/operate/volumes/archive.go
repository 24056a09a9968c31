package volumes

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

const (
	openDefault, openMax = 4 * time.Hour, 7 * 24 * time.Hour
	findDefault, findMax = 50, 1000
)

// RewindList lists the restore points of a service.
func (b *Handlers) RewindList(ctx context.Context, q api.RewindQuery) (*api.Archives, error) {
	if !q.Local {
		return b.Points.Archives(ctx, q.Service)
	}
	sv, err := b.Points.ArchivedService(q.Service)
	if err != nil {
		return nil, err
	}
	out := &api.Archives{Service: q.Service, KeepMs: api.Ms(sv.Rewind.Keep)}
	if sv.ArchivesOn(b.Self) {
		out.Nodes = append(out.Nodes, b.Points.OwnArchive(ctx, q.Service))
	}
	return out, nil
}

// checkSiteCaller refuses a node of another site that has no replica of a service.
func (b *Handlers) checkSiteCaller(from site.Caller, service string) error {
	if sv, err := b.Points.ArchivedService(service); err != nil || sv.RemoteOf(from.Node, from.Site) == nil {
		return api.Errorf(api.CodeNotFound, "%s keeps no archive of %s", b.Self, service)
	}
	return nil
}

func (b *Handlers) archiveForSite(ctx context.Context, from site.Caller, q api.RewindQuery) (api.Archive, error) {
	if err := b.checkSiteCaller(from, q.Service); err != nil {
		return api.Archive{}, err
	}
	return b.Points.OwnArchive(ctx, q.Service), nil
}

// FetchForSite is RewindFetch for a node of another site.
func (b *Handlers) FetchForSite(ctx context.Context, from site.Caller, q api.ArchiveFetch) (api.ArchiveFetch, error) {
	if err := b.checkSiteCaller(from, q.Service); err != nil {
		return api.ArchiveFetch{}, err
	}
	return b.RewindFetch(ctx, q)
}

// RewindFetch passes a request from the recorder of another node to this node's.
func (b *Handlers) RewindFetch(ctx context.Context, q api.ArchiveFetch) (api.ArchiveFetch, error) {
	_, err := b.Points.ArchivedHere(ctx, q.Service)
	if err == nil {
		q.Data, err = b.Points.Recorder(q.Service).Fetch(ctx, q.Data)
	}
	return q, b.Points.RecorderError(ctx, api.PointQuery{Service: q.Service}, err)
}

// RewindResolve returns the restore point that a query selects on this node.
func (b *Handlers) RewindResolve(ctx context.Context, q api.PointQuery) (*api.RestorePoint, error) {
	f, err := b.Points.ResolvePoint(ctx, q)
	if err != nil {
		return nil, err
	}
	p := b.Points.PointOf(f)
	return &p, nil
}

// RewindOpen mounts a restore point.
func (b *Handlers) RewindOpen(ctx context.Context, r api.OpenRequest) (*api.OpenSnapshot, error) {
	limit := cmp.Or(r.ForMs.D(), openDefault)
	if limit < time.Second || limit > openMax {
		return nil, api.Errorf(api.CodeUsage, "a snapshot can stay mounted for 1s to 168h, not for %v", limit)
	}
	f, err := b.Points.ResolvePoint(ctx, r.PointQuery)
	if err != nil {
		return nil, err
	}
	if r.Plan {
		return &api.OpenSnapshot{Point: b.Points.PointOf(f)}, nil
	}
	w, err := restorepoints.ParseWhen(r.PointQuery)
	if err != nil {
		return nil, err
	}
	m, err := b.Points.Recorder(r.Service).Mount(ctx, recorder.MountRequest{When: w, Purpose: "rewind open", For: limit})
	if err != nil {
		return nil, b.Points.RecorderError(ctx, r.PointQuery, err)
	}
	m.Close()
	b.Log.Info("mounted a snapshot", "service", r.Service, "id", m.ID, "by", r.Who, "reason", r.Reason)
	out := b.Points.SnapshotOf(m.MountInfo)
	return &out, nil
}

// RewindClose unmounts what RewindOpen has mounted.
func (b *Handlers) RewindClose(ctx context.Context, r api.CloseRequest) (api.List[api.OpenSnapshot], error) {
	sv, err := b.Points.ArchivedHere(ctx, r.Service)
	if err != nil {
		return nil, err
	}
	out := slices.DeleteFunc(b.Points.OwnArchive(ctx, r.Service).Snapshots, func(s api.OpenSnapshot) bool { return s.Until.IsZero() || r.ID != "" && s.ID != r.ID })
	for _, s := range out {
		if s.Expiring && sv.Rewind.Keep > 0 && !slices.Contains(r.Discard, r.Service) && !b.keptElsewhere(ctx, r.Service, &s.Point) {
			return nil, api.Refusal("closing the snapshot "+s.ID+" would delete the only copy of its restore point",
				"only open snapshots keep that restore point on "+b.Self+", and no other node is known to keep it",
				"first copy what you need with hanode rewind restore; to give it up, add --discard "+r.Service)
		}
	}
	if !r.Plan {
		out = nil
		closed, err := b.Points.Recorder(r.Service).Unmount(ctx, r.ID)
		if err != nil {
			return nil, b.Points.RecorderError(ctx, api.PointQuery{Service: r.Service}, err)
		}
		for _, m := range closed {
			out = append(out, b.Points.SnapshotOf(m))
		}
	}
	if r.ID != "" && len(out) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("no snapshot %.60q of %s is open on %s", r.ID, r.Service, b.Self), Do: "hanode rewind list " + r.Service}
	}
	return out, nil
}

// keptElsewhere reports whether an undamaged archive on another node has a restore point.
func (b *Handlers) keptElsewhere(ctx context.Context, service string, p *api.RestorePoint) bool {
	all, err := b.Points.Archives(ctx, service)
	return err == nil && slices.ContainsFunc(all.Nodes, func(a api.Archive) bool {
		marked := slices.ContainsFunc(a.Bookmarks, func(m api.RestorePoint) bool { return m.Position == p.Position })
		timed := p.Bookmark == "" && !p.Diverged && slices.ContainsFunc(a.Ranges, func(r api.RestoreRange) bool {
			return !r.Diverged && !p.Time.Before(r.From.Time) && !p.Time.After(r.Until.Time)
		})
		return (a.Node != b.Self || a.Site != "") && a.Damage == "" && (marked || timed)
	})
}

// pathIn finds the volume of a path, and splits the path into its names.
func pathIn(sv *cluster.ServiceSpec, volume, p string) (index uint8, names []string, err error) {
	var all []string
	at := -1
	for i, v := range sv.Volumes {
		all = append(all, v.Name)
		rest, below := strings.CutPrefix(path.Clean(p)+"/", v.Path+"/")
		if below && (volume == "" || volume == v.Name) {
			at, p = i, rest
			break
		}
		if volume == v.Name || volume == "" && len(sv.Volumes) == 1 {
			at = i
		}
	}
	switch p = path.Clean(p); {
	case at < 0 && volume != "":
		return 0, nil, &api.Error{Code: api.CodeNotFound, What: fmt.Sprintf("%s has no volume %.60q", sv.Name, volume), Why: "its volumes are " + strings.Join(all, ", ")}
	case at < 0:
		return 0, nil, &api.Error{Code: api.CodeUsage, What: sv.Name + " has several volumes: " + strings.Join(all, ", "), Do: "name one, as in " + sv.Name + "/" + all[0]}
	case path.IsAbs(p) || p == ".." || strings.HasPrefix(p, "../") || len(p) > 4096 || strings.ContainsRune(p, 0):
		return 0, nil, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%.200q is not a path in the volume %s", p, sv.Volumes[at].Name),
			Do: "use a path below " + sv.Volumes[at].Path + ", or one that is relative to it"}
	case p != ".":
		names = strings.Split(p, "/")
	}
	return uint8(at + 1), names, nil
}

// RewindFind lists the changes of a path.
func (b *Handlers) RewindFind(ctx context.Context, q api.FindQuery) (*api.PathHistory, error) {
	if q.Limit < 0 || q.Limit > findMax {
		return nil, api.Errorf(api.CodeUsage, "the limit must be between 1 and %d, not %d", findMax, q.Limit)
	}
	sv, err := b.Points.ArchivedHere(ctx, q.Service)
	if err != nil {
		return nil, err
	}
	volume, names, err := pathIn(sv, q.Volume, q.Path)
	if err != nil {
		return nil, err
	}
	h, err := b.Points.Recorder(q.Service).Find(ctx, volume, names, cmp.Or(q.Limit, findDefault))
	if err != nil {
		return nil, b.Points.RecorderError(ctx, api.PointQuery{Service: q.Service}, err)
	}
	out := &api.PathHistory{Node: b.Self, Volume: sv.Volumes[volume-1].Name, Path: cmp.Or(path.Join(names...), "."), Exists: h.Exists, More: h.More}
	for _, c := range h.Changes {
		out.Changes = append(out.Changes, api.PathChange{Change: c.Kind, MovedTo: c.MovedTo, Before: b.Points.PointOf(c.Before), SizeBytes: c.Size})
	}
	return out, nil
}

// RewindRestore copies a file or a directory out of a restore point.
func (b *Handlers) RewindRestore(ctx context.Context, r api.RestoreRequest) (*api.Restored, error) {
	sv, err := b.Points.ArchivedHere(ctx, r.Service)
	if err != nil {
		return nil, err
	}
	volume, names, err := pathIn(sv, r.Volume, r.Path)
	if err != nil {
		return nil, err
	}
	w, err := restorepoints.ParseWhen(r.PointQuery)
	if err != nil {
		return nil, err
	}
	to := path.Clean(r.To)
	if !path.IsAbs(to) {
		return nil, api.Errorf(api.CodeUsage, "the destination must be an absolute path, not %.200q", r.To)
	}
	below := func(dir string) bool { return strings.HasPrefix(to+"/", dir+"/") }
	for _, v := range sv.Volumes {
		if s := b.Local.Service(r.Service); below(v.Path) && (s == nil || !s.IsActive()) {
			return nil, api.Refusal("cannot restore into "+to, "the volume is read-only on "+b.Self+", which is not the active node", "run the command on the active node, or choose another directory")
		}
	}
	if spec := b.Cluster.Snapshot().State().Compiled(); inDataDirectory(spec, b.Self, to) {
		return nil, api.Refusal("cannot restore into "+to, "only hanode may write to a backing directory or an archive", "choose a directory below "+sv.Volumes[volume-1].Path+", or another one")
	}
	if r.Plan {
		to = ""
	}
	done, err := b.Points.Recorder(r.Service).Restore(ctx, w, volume, names, to)
	if err != nil {
		return nil, b.Points.RecorderError(ctx, r.PointQuery, err)
	}
	if !r.Plan {
		b.Log.Info("restored from the archive", "service", r.Service, "to", done.Path, "position", delta.FormatPosition(done.Point.Pos), "by", r.Who, "reason", r.Reason)
	}
	return &api.Restored{Point: b.Points.PointOf(done.Point), Path: done.Path, Files: done.Files, Bytes: done.Bytes}, nil
}

// inDataDirectory reports whether a path is in a backing directory or an archive of any service on a node.
func inDataDirectory(spec *cluster.Spec, node, p string) bool {
	p = realPath(p) + "/"
	below := func(dir string) bool { return dir != "" && strings.HasPrefix(p, realPath(dir)+"/") }
	return slices.ContainsFunc(spec.Services, func(s cluster.ServiceSpec) bool {
		return slices.Contains(s.Nodes, node) && (below(s.RewindDir()) || slices.ContainsFunc(s.Volumes, func(v cluster.VolumeSpec) bool { return below(v.Backing) }))
	})
}

// realPath resolves the symbolic links in the part of a path that exists.
func realPath(p string) string {
	if resolved, err := filepath.EvalSymlinks(p); err == nil {
		return resolved
	} else if path.Dir(p) == p {
		return p
	}
	return path.Join(realPath(path.Dir(p)), path.Base(p))
}
