package availability

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

var result, expect = daemontest.Result, daemontest.Expect

type alwaysUp struct{}

func (alwaysUp) Observe(buffer []uptime.Sample) ([]uptime.Sample, int64, bool, error) {
	return append(buffer, uptime.Sample{Service: "db", State: uptime.Up, Node: 1}), time.Now().UnixMilli(), true, nil
}

func newHistory(t *testing.T) (*History, *daemontest.Cluster) {
	c := daemontest.New(t, daemontest.Config{Spec: daemontest.Web + daemontest.DB})
	return &History{Deps: Deps{Self: "a", StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Cluster: c, Peers: c.Peers, Member: alwaysUp{}}}, c
}

// lastHourDown is the history of a node that has seen an outage of db.
func lastHourDown() *api.History {
	now := time.Now().UnixMilli()
	return &api.History{Services: map[string][]byte{"db": uptime.Timeline{{From: now - hour, Until: now, State: uptime.Down}}.Encode()}}
}

func TestHistoryIsObservedCopiedAndSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, c := newHistory(t)
		path := filepath.Join(h.StateDir, fileName)
		if err := os.WriteFile(path, []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		daemontest.Answer(c.Node("b"), api.OpAvailabilityHistory, lastHourDown(), nil)
		saved := func(from, to int64) {
			t.Helper()
			synctest.Wait()
			var next History
			err := next.load(path)
			if sum := next.tracker.Timeline("db").Sum(0, time.Now().UnixMilli()); err != nil || sum.Down != hour || sum.Up < from*1000 || sum.Up > to*1000 {
				t.Errorf("saved %+v, %v; want an hour down and %d to %d s up", sum, err, from, to)
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		go func() { expect(t, result(nil, h.RecordAvailability(ctx))) }()
		time.Sleep(30 * time.Second)
		saved(8, 13) // once after the change, and then only every minute
		stop()
		saved(28, 30)
		if files, _ := os.ReadDir(h.StateDir); len(files) != 2 || c.Node("b").OpenConnections() != 0 {
			t.Errorf("want the new and the damaged file, and no connection: %v, %d", files, c.Node("b").OpenConnections())
		}
		expect(t, result(nil, h.save(filepath.Join(path, "below-a-file"))), "error(failed)")
	})
}

func TestANodeIsAskedAboutAGapUntilItAnswers(t *testing.T) {
	for err, want := range map[error]int{nil: 1, api.Errorf(api.CodeNotFound, "older version"): 1, io.EOF: 2} {
		synctest.Test(t, func(t *testing.T) {
			h, c := newHistory(t)
			requests := daemontest.Answer(c.Node("b"), api.OpAvailabilityHistory, lastHourDown(), err)
			h.observe(nil)
			time.Sleep(2 * askAfterGap)
			asked := map[string]int64{}
			h.fillGaps(t.Context(), asked)
			h.fillGaps(t.Context(), asked)
			if got := len(requests()); got != want {
				t.Errorf("with the error %v: %d requests, want %d", err, got, want)
			}
			c.Down("b")
			expect(t, result(nil, h.copyFrom(t.Context(), "b", 0)), "error(failed) b is unreachable")
		})
	}
}

func TestAReportCoversTheRequestedServices(t *testing.T) {
	h, c := newHistory(t)
	report := func(q api.AvailabilityQuery) string { return result(h.Availability(t.Context(), q)) }
	expect(t, report(api.AvailabilityQuery{}), "[{Service:db} {Service:web}]")
	expect(t, report(api.AvailabilityQuery{Service: "web"}), "[{Service:web}]")
	expect(t, report(api.AvailabilityQuery{Service: "mail"}), "error(not-found)")
	expect(t, report(api.AvailabilityQuery{Days: 91}), "error(usage)")
	expect(t, result(nil, h.fill(lastHourDown())))
	c.Edit(func(st *state.State) { *st = state.State{} }) // as after a restart without a quorum
	expect(t, report(api.AvailabilityQuery{}), "Service:db", "Outages:1")
}
