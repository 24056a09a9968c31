package volumes

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/server"
)

var (
	archived  = db(Volume, "rewind {}")
	good      = api.PointQuery{Service: "db", When: "good"}
	snapshots = EditRecorder(func(r *RecorderResponse) {
		r.Mounts = []recorder.MountInfo{{ID: "s1", Until: Epoch}}
		r.Status.Mounts = append(r.Mounts, recorder.MountInfo{ID: "drill"})
	})
)

func TestListingRestorePoints(t *testing.T) {
	try := query(t, (*Handlers).RewindList, archived, Archives(api.Archive{Node: "b"}))
	try("all nodes", api.RewindQuery{Service: "db"}, `Nodes.Node=b`)
	try("this node", api.RewindQuery{Service: "db", Local: true}, `Nodes.Node=a | Nodes.State=recording`)
	try("unknown service", api.RewindQuery{Service: "nope", Local: true}, `not-found`)

	fromSite := query(t, func(b *Handlers, ctx context.Context, name string) (api.Archive, error) {
		return b.archiveForSite(ctx, site.Caller{Site: name, Node: "x"}, api.RewindQuery{Service: "db"})
	}, db(Volume, Remote, "rewind {}"))
	fromSite("for its other site", "lyon", `Node=a`)
	fromSite("for a third site", "nice", `not-found`)

	resolve := query(t, (*Handlers).RewindResolve, archived)
	resolve("one point", good, `Position.Sequence=7`)
	resolve("no point", good, `failed~injected`, Fail("recorder"))
}

func TestSettingABookmark(t *testing.T) {
	try := query(t, (*Handlers).RewindMark, archived, ServerReturns(server.Bookmarked{Pos: cluster.Position{Seq: 8}}))
	r := api.MarkRequest{Service: "db", Name: "good"}
	paused := api.Archive{Node: "b", State: api.ArchivePaused}
	has := api.Archive{Node: "a", State: api.ArchiveRecording, Bookmarks: []api.RestorePoint{{Bookmark: "good", Position: api.Position{Sequence: 8}}}}
	behind := api.Archive{Node: "b", State: api.ArchiveRecording, Bookmarks: []api.RestorePoint{{Bookmark: "good", Position: api.Position{Sequence: 3}}}}
	try("one archive stays behind", r, `NotRecording=b`, onA, Archives(has, behind))
	try("the only archive stays behind", r, `failed~no archive of db has confirmed*not reached it`, onA, Archives(behind))
	try("gap", r, `failed~b was not recording`, onA, Archives(api.Archive{Node: "b", State: api.ArchiveRecording, Ranges: []api.RestoreRange{{From: api.At(Epoch)}}}))
	try("initial copy", r, `failed~on a is syncing: first copy`, onA, Archives(api.Archive{Node: "a", State: "syncing", Why: "first copy"}))
	try("here", r, `call~server*"good" > call=recorder wait | recorder.Pos.Seq=8 | NotRecording=b`, onA, Archives(has, paused))
	try("forwarded", r, `b.Name=good | call=recorder wait`, onB, Archives(has), Peer("b", api.OpRewindMark, &has.Bookmarks[0]))
	try("plan", api.MarkRequest{Order: Plan, Service: "db", Name: "good"}, `Bookmark=good | !call~server`, onA)
	try("no archive", r, `not-found`, db(Volume))
	try("invalid name", api.MarkRequest{Service: "db", Name: "a b"}, `usage`)
	try("reserved name", api.MarkRequest{Service: "db", Name: "before-rewind-1"}, `usage~reserved`)
	try("other site", r, `refused~lyon owns`, db(Volume, Remote, "rewind {}"), Away("db"))
	try("nobody records", r, `refused~no node is recording`, onA, Archives(paused))
	try("not running", r, `refused~not running`)
	try("volume server", r, `failed~was not set: injected`, onA, Fail("server"))
	try("malformed result", r, `failed~was not set`, onA, ServerReturns(1))
	try("hook", r, `failed~was set at position*hook failed`, onA, Fail("after-mark"))
}

func TestOpeningAndClosingSnapshots(t *testing.T) {
	open, r := query(t, (*Handlers).RewindOpen, archived, snapshots), api.OpenRequest{PointQuery: good}
	open("open", r, `ID=s1 | recorder.Mount.For=4h0m0s`)
	open("plan to open", api.OpenRequest{Order: Plan, PointQuery: good}, `Point.Bookmark=good | !recorder.Mount`)
	open("too long", api.OpenRequest{PointQuery: good, ForMs: api.Ms(200 * time.Hour)}, `usage~168h`)
	open("no point", r, `failed~injected`, Fail("recorder resolve"))
	open("mount fails", r, `failed~injected`, Fail("recorder mount"))

	try := query(t, (*Handlers).RewindClose, archived, snapshots)
	try("close", api.CloseRequest{Service: "db", ID: "s1"}, `ID=s1 | call=recorder unmount`)
	try("plan to close", api.CloseRequest{Order: Plan, Service: "db"}, `ID=s1 | !ID=drill | !call=recorder unmount`)
	try("unknown snapshot", api.CloseRequest{Order: Plan, Service: "db", ID: "s2"}, `not-found~no snapshot`)
	try("unknown service", api.CloseRequest{Service: "nope"}, `not-found`)
	try("unmount fails", api.CloseRequest{Service: "db"}, `failed~injected`, Fail("recorder"))
}

func TestFindLocatesAPathInItsVolume(t *testing.T) {
	try := query(t, (*Handlers).RewindFind, db(files, logs, "rewind {}"),
		EditRecorder(func(r *RecorderResponse) { r.History.Changes = []archive.Change{{Kind: "deleted"}} }))
	in := func(volume, path string) api.FindQuery {
		return api.FindQuery{Service: "db", Volume: volume, Path: path}
	}
	try("absolute", in("", "/logs/d/f"), `Volume=logs | Path=d/f | recorder.Volume=2 | recorder.Limit=50 | Changes.Change=deleted`)
	try("root", in("data", ""), `Volume=data | Path=. | !recorder.Path`)
	try("ambiguous", in("", "f"), `usage~several volumes`)
	try("unknown volume", in("nope", "f"), `not-found~its volumes are data, logs`)
	try("outside", in("data", "../f"), `usage~not a path in the volume`)
	try("limit", api.FindQuery{Limit: 1001}, `usage~the limit`)
	try("unknown service", api.FindQuery{Service: "nope"}, `not-found`)
	try("recorder", in("data", "f"), `failed~injected`, Fail("recorder"))
}

func TestRestoreFromAnArchive(t *testing.T) {
	try := query(t, (*Handlers).RewindRestore, db(files, "rewind {}"),
		EditRecorder(func(r *RecorderResponse) { r.Restored.Files = 2 }))
	to := func(dir string) api.RestoreRequest { return api.RestoreRequest{PointQuery: good, Path: "f", To: dir} }
	try("into the volume", to("/data/old"), `recorder.To=/data/old | Files=2`, onA)
	try("plan", api.RestoreRequest{Order: Plan, PointQuery: good, To: "/out"}, `Files=2 | !recorder.To`)
	try("on a standby", to("/data/old"), `refused~read-only on a`)
	try("backing directory", to("/data.back/tree"), `refused~only hanode may write`)
	try("relative destination", to("out"), `usage~absolute path`)
	try("outside the volume", api.RestoreRequest{PointQuery: good, Path: "/other"}, `usage~not a path`)
	try("time zone", api.RestoreRequest{PointQuery: api.PointQuery{Service: "db", Timezone: "Nowhere/Land"}}, `usage~time zone`)
	try("no archive", to("/out"), `not-found`, db(files))
	try("recorder", to("/out"), `failed~injected`, Fail("recorder"))
}
