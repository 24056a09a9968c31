package server

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/insync"
	"github.com/hanode/hanode/replication/stream"
)

func twoSites(onLag string) cluster.Facts {
	return cluster.Facts{Peers: []cluster.Peer{
		{Run: cluster.Run{Member: 1, Inc: 1}, Name: "a"}, {Run: cluster.Run{Member: 2, Inc: 1}, Name: "b"},
		{Run: cluster.Run{Member: 63, Inc: 1}, Name: "c", Remote: true, Far: cluster.FarOf(&cluster.RemoteSpec{Site: "lyon", MaxLag: 10 * time.Second, MaxRate: 1 << 20, Compress: true, OnLag: onLag})},
	}}
}

func TestTheLogsWordOfACopyAtAnotherSiteReachesWhoDecides(t *testing.T) {
	f := twoSites("alarm")
	if !f.Remote(63) || f.Remote(2) || f.Remote(9) {
		t.Errorf("files: %+v", f)
	}
	if l := here(f); l.Inc(63) != 0 || l.Inc(2) != 1 {
		t.Errorf("regions are not copied there: %+v", l)
	}
	if got := far(&f, 1); got[2] != (stream.Line{}) || got[63] != (stream.Line{MaxRate: 1 << 20, Compress: true}) {
		t.Errorf("from here: %v", got)
	}
	if got := far(&cluster.Facts{Source: &cluster.Source{Facts: f, Self: cluster.Run{Member: 63}}}, 1); got[stream.Host] != (stream.Line{Compress: true}) {
		t.Errorf("from there: %v", got)
	}
}

func TestACopyThatDoesNotFollowGetsOlder(t *testing.T) {
	w := &works{facts: twoSites("alarm")}
	name := func(cluster.MemberNo) string { return "c" }
	now := time.Unix(1000, 0)
	at := func(after time.Duration, r stream.Replica) cluster.Copy {
		r.Member, r.Remote = 63, true
		x := cluster.Copy{Member: 63, State: r.Phase, Connected: r.Connected}
		w.aged(now.Add(after), &x, &r)
		return x
	}
	follows := stream.Replica{Connected: true, Phase: insync.AtTail.String()}
	if x := at(0, stream.Replica{Phase: insync.Absent.String()}); x.AgeMs != -1 {
		t.Errorf("it was never seen, and is %d ms old", x.AgeMs)
	}
	if x := at(20*time.Second, stream.Replica{}); x.AgeMs != -1 || !strings.Contains(TooOld([]cluster.Copy{x}, name), "c has been disconnected for 20 s") {
		t.Errorf("never seen for too long: %q", TooOld([]cluster.Copy{x}, name))
	}
	if x := at(time.Minute, follows); x.AgeMs != 0 || TooOld([]cluster.Copy{x}, name) != "" {
		t.Errorf("it follows: %+v", x)
	}
	if x := at(time.Minute+9*time.Second, stream.Replica{}); x.AgeMs != 9000 || TooOld([]cluster.Copy{x}, name) != "" {
		t.Errorf("away for 9 s: %+v", x)
	}
	if x := at(time.Minute+11*time.Second, stream.Replica{Connected: true, Phase: insync.Resync.String()}); !strings.Contains(TooOld([]cluster.Copy{x}, name), "resyncing") {
		t.Errorf("it cannot be used: %q", TooOld([]cluster.Copy{x}, name))
	}
}

func TestWritersAreSlowedForAnotherSiteOnlyWhereTheSpecSaysSo(t *testing.T) {
	for onLag, slowed := range map[string]bool{"alarm": false, "slow": true} {
		w := &works{facts: twoSites(onLag), start: Start{Volumes: []cluster.VolumeSpec{{JournalSize: 1 << 30}}}, paces: map[cluster.MemberNo]*taking{}}
		w.brake.free.L, w.farBrake.free.L = &w.brake.mu, &w.farBrake.mu
		now := time.Unix(1000, 0)
		for i := range uint64(3000) { // 4 MB/s are written, and 1 arrives
			now = now.Add(10 * time.Millisecond)
			w.lag.note(now, 40*(i+1), 40000*(i+1))
			w.slow(now, &stream.Status{Leads: true, Replicas: []stream.Replica{{Member: 63, Remote: true, Connected: true, Phase: insync.AtTail.String(), Accepted: 10 * (i + 1)}}})
		}
		if got := w.farBrake.rate.Load(); (got > 0) != slowed || got > 600_000 {
			t.Errorf("on_lag = %q: writers may write %d bytes/s", onLag, got)
		}
		if w.brake.rate.Load() != 0 {
			t.Error("the volumes in mode async alone are slowed")
		}
	}
}

func TestTheAgeOfACopyOutlivesARestart(t *testing.T) {
	dir := t.TempDir()
	s := Start{Boot: "this", Volumes: []cluster.VolumeSpec{{Backing: dir}}}
	if s.keptAge() != 0 {
		t.Error("known before anything was noted")
	}
	now := boottime()
	note := func(boot string, ago time.Duration) {
		b, _ := json.Marshal(complete{Wall: time.Now().Add(-ago).UnixMilli(), At: now.Add(-time.Minute), Boot: boot})
		if err := os.WriteFile(filepath.Join(dir, completeFile), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	note("this", time.Minute)
	if got := s.keptAge(); got != now.Add(-time.Minute) {
		t.Errorf("in the same boot: %v old", now.Sub(got))
	}
	note("another", -time.Hour)
	if s.keptAge() != 0 {
		t.Error("known by a clock that was set back")
	}
	note("another", time.Duration(now)+time.Minute)
	if age := -time.Duration(s.keptAge()); age < 30*time.Second || age > time.Minute+tier.Timeout(time.Second) {
		t.Errorf("after a reboot: %v old", age)
	}
}

func TestALineThatIsTooSlowIsToldInNumbers(t *testing.T) {
	w := &works{facts: twoSites("alarm")}
	var x cluster.Copy
	for s := range int64(20) {
		w.lag.all.bytes = uint64(s) * 4 << 20
		x = cluster.Copy{Member: 63, Connected: true, LagBytes: s * 3 << 20, LagMs: s * 750}
		w.aged(time.Unix(1000+s, 0), &x, &stream.Replica{Member: 63, Connected: true, Phase: insync.AtTail.String()})
	}
	if got := TooOld([]cluster.Copy{x}, func(cluster.MemberNo) string { return "c" }); !strings.Contains(got, "writes 4 MiB/s, but the link transfers 1 MiB/s") {
		t.Error(got)
	}
}
