package restorepoints

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

var result, expect = daemontest.Result, daemontest.Expect

const volume = `volume "data" { path = "/srv/db" }`

// rig is the catalog of a, whose recorder is not running. b and the remote node x also keep archives of db.
type rig struct {
	*daemontest.Cluster
	ctx     context.Context
	catalog *Catalog
	siteErr error
	socket  string

	remoteBookmarks []api.RestorePoint
}

func newRig(t *testing.T) *rig {
	c := daemontest.New(t, daemontest.Config{Guests: "x y", Spec: daemontest.Service("db", volume, "rewind {}", `remote "lyon" { nodes = ["x"] }`)})
	r := &rig{Cluster: c, ctx: t.Context(), socket: filepath.Join(t.TempDir(), "s")}
	r.catalog = &Catalog{Deps{Self: "a", Cluster: c, Peers: c.Peers, Sites: r, Recorders: r,
		RecorderOf: func(string) recorder.Client { return recorder.Client{Socket: r.socket} }}}
	b := api.Archive{Node: "b"}
	for hour := range int64(6) {
		at := api.At(time.Unix(3600*hour, 0))
		b.Ranges = append(b.Ranges, api.RestoreRange{From: at, Until: at, Diverged: hour == 5})
	}
	daemontest.Answer(c.Node("b"), api.OpRewindList, &api.Archives{Nodes: []api.Archive{b}}, nil)
	return r
}

func (r *rig) Status(string) (recorder.Status, error) {
	return recorder.Status{}, errors.New("it crashed")
}

func (r *rig) Call(_ context.Context, _, node, _ string, _, reply any) error {
	*reply.(*api.Archive) = api.Archive{Node: node, Bookmarks: r.remoteBookmarks}
	return r.siteErr
}

func TestArchivesOfBothSitesAreListed(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string {
		got := result(r.catalog.Archives(r.ctx, "db"))
		synctest.Wait()
		return daemontest.Show(got, "open:", r.Node("b").OpenConnections())
	})
	when("all answer", nil, "{Node:a State:unknown Why:it crashed", "{Node:b Ranges:", "{Node:x Site:lyon}]", "open: 0")
	when("none answers", func(r *rig) { r.Down("b"); r.siteErr = io.EOF },
		"State:unknown Why:b is unreachable", "State:unknown Why:EOF")
	when("old spec on b", func(r *rig) { daemontest.Answer(r.Node("b"), api.OpRewindList, new(api.Archives), nil) },
		"b does not have the current spec")
	when("no rewind block", func(r *rig) { r.ApplySpec(daemontest.DB) }, "error(not-found)", "its spec has no rewind block")
	when("no volume", func(r *rig) { r.ApplySpec(daemontest.Service("db")) }, "error(not-found)", "it has no volumes")
}

func TestAMissingRestorePointListsThoseOfAllNodes(t *testing.T) {
	resolve := func(text, zone string) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			return result(r.catalog.ResolvePoint(r.ctx, api.PointQuery{Service: "db", When: text, Timezone: zone}))
		})
	}
	resolve("now", "No/Where")("unknown zone", nil, "error(usage) the time zone")
	resolve("25:61 ?", "")("invalid time", nil, "error(usage)", "hanode rewind list db")
	when := resolve("now", "UTC")
	when("no recorder", nil, "error(unreachable)", "on a are unknown (it crashed); b has 1 earlier range, 1970-01-01 01:00", "x has none", "!05:00:00")
	when("no archive here", func(r *rig) { r.ApplySpec(daemontest.Service("db", volume, `rewind { nodes = ["b"] }`)) },
		"error(not-found) a keeps no archive")
	expect(t, result(nil, newRig(t).catalog.RecorderError(t.Context(), api.PointQuery{}, io.EOF)), "error(failed) EOF")
}

func TestTheLagOfAnArchiveIsUnknownUntilItHasBeenCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var st recorder.Status
		expect(t, daemontest.Show(new(Catalog).summarize(&st, nil)), "LagMs:-1ms")
		st.Current = time.Now().Add(-time.Second)
		expect(t, daemontest.Show(new(Catalog).summarize(&st, nil)), "LagMs:1s")
	})
}

func TestAMissingBookmarkSaysHowToReachIt(t *testing.T) {
	miss := func(near ...delta.Found) func(string, func(*rig), ...string) {
		return daemontest.Cases(t, newRig, func(r *rig) string {
			err := &delta.Miss{Kind: delta.NoBookmark, When: delta.When{Bookmark: "m"}, Near: near}
			return result(nil, r.catalog.RecorderError(r.ctx, api.PointQuery{Service: "db"}, err))
		})
	}
	miss(delta.Found{Diverged: true})("diverged", nil, "error(not-found)", "with 0.0.0 instead of m", "!no such")
	miss()("nowhere", nil, "error(not-found)", "there is no bookmark named m")
	miss()("at the other site", func(r *rig) { r.remoteBookmarks = []api.RestorePoint{{Bookmark: "m", When: "1.2.3"}} },
		"error(not-found)", "hanode rewind open db 1.2.3 on x", "!no bookmark")
}
