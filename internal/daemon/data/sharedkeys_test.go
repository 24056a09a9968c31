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
	if got := v.wireFacts().ResyncRate; got != 1<<20 {
		t.Errorf("the volume server resyncs at %d bytes/s", got)
	}
	dir := &member.Dir{Path: t.TempDir()}
	dir.Identity.Name = "a"
	k := archiveKeeper{World: &World{Dir: dir}, service: "db", spec: s.Service("db")}
	if cfg, _ := k.config(); cfg.Limits.ReadRate != 1<<20 || cfg.Limits.Scrub != 24*time.Hour {
		t.Errorf("the recorder has the limits %+v", cfg.Limits)
	}
}
