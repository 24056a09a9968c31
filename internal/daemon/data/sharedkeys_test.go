package data

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/daemon/member"
)

func TestTheLimitsOfASecondVolumeReachTheVolumeServerAndTheRecorder(t *testing.T) {
	s, diagnostics := spec.Parse("test", []byte(`service "db" {
  nodes = ["a", "b"]
  volume "data" { path = "/srv/data" }
  volume "logs" {
    path        = "/srv/logs"
    resync_rate = "1MiB"
    scrub       = "24h"
  }
  rewind {}
}
`))
	if diagnostics != nil {
		t.Fatal(diagnostics)
	}
	v := New(Config{Spec: func() *cluster.ServiceSpec { return s.Service("db") }})
	dir := &member.Dir{Path: t.TempDir()}
	dir.Identity.Name = "a"
	v.Dir = dir
	if got := v.wireFacts().ResyncRate; got != 1<<20 {
		t.Errorf("the volume server resyncs at %d bytes/s", got)
	}
	k := archiveKeeper{World: &World{Dir: dir}, service: "db", spec: s.Service("db")}
	if cfg, _ := k.config(); cfg.Limits.ReadRate != 1<<20 || cfg.Limits.Scrub != 24*time.Hour {
		t.Errorf("the recorder has the limits %+v", cfg.Limits)
	}
}

func TestTheJournalLeavesSpaceOnlyWhereItIsNeeded(t *testing.T) {
	for _, c := range []struct {
		node, dir     string
		inPlace, want bool
	}{{"a", "", false, true}, {"a", "/archive", false, false}, {"b", "", false, false}, {"b", "", true, true}} {
		s := &cluster.ServiceSpec{Nodes: []string{"a", "b"}, Volumes: make([]cluster.VolumeSpec, 1),
			Rewind: &cluster.RewindSpec{Nodes: []string{"a"}, Dir: c.dir, MinFree: 1 << 20}}
		v := New(Config{Spec: func() *cluster.ServiceSpec { return s }})
		dir := &member.Dir{Path: t.TempDir()}
		dir.Identity.Name, v.Dir, v.facts.Rewind.InPlace = c.node, dir, c.inPlace
		if f := v.wireFacts(); f.LeaveFree != c.want || f.MinFree != 1<<20 {
			t.Errorf("%+v: LeaveFree is %v, and MinFree is %d", c, f.LeaveFree, f.MinFree)
		}
	}
}
