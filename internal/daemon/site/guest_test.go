package site

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestAGuestLearnsOfSharedServicesAndRemembersThem(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		lyon.wantNews(true, paris.applySpec)
		told := lyon.Visit("paris").Told
		wantText(t, told.Block("db"), `volume "v"`)
		want(t, "unshared services", told.Unshared, "[web]")
		want(t, "serial", lyon.visitAt("paris").serialOf(valueOf(paris.m.Dir().Identity.ID())), pki.Serial(paris.m.Dir().PKI.Cert))
		if fresh := valueOf(lyon.Fresh(t.Context(), "paris")); fresh.Index <= told.Index {
			t.Errorf("the fresh state has the index %d, and the earlier one %d", fresh.Index, told.Index)
		}
		paris.stop()
		want(t, "connections", lyon.Visit("paris").Connected, "[]")
		lyon.stop()
		lyon.start()
		source, known := lyon.Source("db")
		if !known || source.Site != "paris" || source.Self.Inc != 2 {
			t.Errorf("after a restart, the source is %+v", source)
		}
		wantText(t, lyon.Visit("paris").Why, "connection refused")
	})
}

func TestFreshStateAndRenewalsNeedTheLogOfTheHost(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		g := lyon.visitAt("paris")
		must(t, g.renew(t.Context()))
		want(t, "registered serial", paris.GuestsFrom("lyon")[0].Serial, pki.Serial(g.identity().Cert))
		wantText(t, lyon.Call(t.Context(), "paris", "a", callRenew, 7, nil), "cannot decode")
		for failing := range int32(2) {
			var commits atomic.Int32
			paris.instead.Store(new(func() (state.Outcome, error) {
				return state.Outcome{}, map[int32]error{failing + 1: errNoQuorum}[commits.Add(1)]
			}))
			wantText(t, errOf(lyon.Fresh(t.Context(), "paris")), "no quorum")
		}
	})
}

func TestAGuestFindsAHostThatHasMovedByItsCalls(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		lyon.stop()
		valueOf(Readdress(lyon.cfg.Dir, "paris", map[string]membership.Location{"a": {Addrs: []string{address(9)}}}))
		lyon.start()
		want(t, "unlinked nodes", lyon.unlinked("paris"), "[]")

		g := lyon.visitAt("paris")
		told := *g.lastTold()
		told.Nodes = []Node{{No: 1, Name: "a", Addrs: []string{address(9), address(1)}}}
		told.Copies = []Copy{{Service: "db", Facts: cluster.Facts{Holder: cluster.Run{Member: 1}}}}
		g.hear("a", nil, &told)
		source, _ := lyon.Source("db")
		want(t, "addresses for replication", source.Addrs, []string{address(1), address(9)})
	})
}

func TestAGuestRejectsAHostWhoseCertificateHasExpired(t *testing.T) {
	withLink(t, func(t *testing.T, _, lyon *testNode) {
		lyon.stopLink()
		g := lyon.visitAt("paris")
		g.cfg.Now = func() time.Time { return time.Now().AddDate(100, 0, 0) }
		wantText(t, errOf(g.dial(t.Context(), g.addrsOf("a"))), "expired")
	})
}

func TestARunningGuestRenewsItsCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, id := remoteIdentity()
		g, line := valueOf(Open(storedLink(t, id))), &hostLine{out: make(chan question, 1), waiting: map[uint64]chan answer{}}
		g.lines["x"], g.cfg.Now = line, func() time.Time { return id.Cert.NotAfter }
		stop := background(t, func(ctx context.Context) error { g.Run(ctx); return nil })
		pass(time.Minute)
		stop()
		synctest.Wait()
		want(t, "requests", len(line.out), 1)
		want(t, "pending calls", len(line.waiting), 0)
	})
}

func TestASiteThatWasRolledBackReconnectsWithAHigherIncarnation(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		paris.applySpec()
		paris.stop()
		lyon.apply(state.Command{GuestSet: &state.GuestSet{Guest: state.Guest{ID: lyon.GuestsFrom("paris")[0].ID, Inc: 7}}})
		paris.start()
		pass(aliveEvery)
		wantText(t, paris.Visit("lyon").Why, "restored from an old backup")

		protect := func() { want(t, "protected", lyon.protectedFrom("paris", logMark{1, 1 << 60}), "[db]") }
		lyon.wantNews(true, protect)
		want(t, "protection of a service that is not at the other site", lyon.RolledBack("db"), "")

		g := lyon.visitAt("paris")
		g.end() // so that the protection lasts
		synctest.Wait()
		g.hear("a", nil, toldAt(1<<20, 1))
		pass(3 * aliveEvery) // the greeting of paris contradicts that entry
		want(t, "incarnation", lyon.GuestsFrom("paris")[0].Inc, 8)
		want(t, "distrusted services", paris.Visit("lyon").Distrusts, "[db]")
		lyon.wantNews(true, func() { must(t, lyon.AcceptRollback("db")) })
	})
}

func TestOnlyChangesAreNews(t *testing.T) {
	s, g := guestOfParis(t, t.TempDir())
	want(t, "a heartbeat", g.hear("a", nil, nil), false)
	want(t, "the same state", g.hear("a", nil, toldAt(40, 1000)), false)
	s.protectedFrom("paris", logMark{30, 2000})
	want(t, "the older log after a rollback", g.hear("a", nil, toldAt(30, 2000)), true)
}
