package data

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/member"
)

// What `hanode apply --plan` says of a volume's key is what the node does: it stops the service for those, and for those only, of which the plan says so.
func TestAChangedKeyOfAVolumeStopsTheServiceOnlyIfThePlanSaysSo(t *testing.T) {
	text := func(keys string) *cluster.Spec {
		service := ""
		if strings.HasPrefix(keys, "alone_ack") {
			service, keys = keys, ""
		}
		s, ds := spec.Parse("test", []byte(`service "db" {
  nodes = ["a", "b"]
  `+service+`
  volume "data" {
    path = "/srv/data"
    `+keys+`
  }
}
`))
		if s == nil || len(ds) > 0 {
			t.Fatalf("%s: %v", keys, ds)
		}
		return s
	}
	for _, c := range [][2]string{{"", `mode = "async"`}, {`mode = "async"`, `mode = "sync-on-fsync"`}, {"", `journal_size = "64MiB"`}, {"", `resync_rate = "50MiB"`}, {"", `scrub = "48h"`}, {"", `alone_ack = "memory"`}, {"", `passthrough = true`},
		{"", `suid = true`}, {"", `dev = true`}, {"", `compress = true`},
		{`mode = "async"`, "mode = \"async\"\nmax_lag = \"5s\""}} {
		old, next := text(c[0]), text(c[1])
		class := spec.Strictest(spec.Diff(old, next))
		if stops := service.EffectOf(&old.Services[0], &next.Services[0], true) != service.TakesOver; stops != (class == spec.NeedsStop) {
			t.Errorf("%q instead of %q: the plan says %q, and the service is stopped: %v", c[1], c[0], class, stops)
		}
		if same := sameTerms(&old.Services[0], &next.Services[0]); same == (class == spec.NextGrant) {
			t.Errorf("%q instead of %q: the plan says %q, and a standby's volume server goes on: %v", c[1], c[0], class, same)
		}
	}
}

// A note that cannot be read is not that of a node which never had any volume.
func TestANodeThatDoesNotKnowWhatItHadMakesNothing(t *testing.T) {
	v := New(Config{Service: "db", World: World{Dir: &member.Dir{Path: t.TempDir()}}})
	if _, err := v.keep(func(k *disks.Kept) { k.Files = 1 }); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(v.file(), []byte(`{"files":`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := v.keep(func(*disks.Kept) {}); err == nil || !strings.Contains(err.Error(), "delete that file") {
		t.Errorf("%v", err)
	}
}

// The volumes of a service share one stream: it is compressed if any of them asks for it, from when the spec says so.
func TestOneVolumeThatAsksForCompressionIsEnough(t *testing.T) {
	var now *cluster.ServiceSpec
	v := New(Config{Spec: func() *cluster.ServiceSpec { return now }})
	for _, c := range []struct{ first, second, want bool }{{false, false, false}, {false, true, true}, {true, false, true}} {
		now = &cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Name: "a", Compress: c.first}, {Name: "b", Compress: c.second}}}
		if got := v.wireFacts().Compress; got != c.want {
			t.Errorf("compress = %v and %v: the volume server is told %v", c.first, c.second, got)
		}
	}
}

// A change of the mode counts from the next grant on, and so does what max_lag means: until then writers of a volume that is served in mode async are slowed.
func TestMaxLagCountsForTheModeInWhichAVolumeIsServed(t *testing.T) {
	one := func(mode string, lag time.Duration) *cluster.ServiceSpec {
		return &cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Name: "data", Mode: mode, MaxLag: lag}}}
	}
	var now *cluster.ServiceSpec
	v := New(Config{Spec: func() *cluster.ServiceSpec { return now }})
	for _, c := range []struct {
		served, spec *cluster.ServiceSpec
		want         time.Duration
	}{
		{nil, one("async", time.Minute), time.Minute},
		{one("async", time.Minute), one("async", time.Second), time.Second},
		{one("async", time.Minute), one("sync", 30*time.Second), time.Minute},
		{one("sync", 30*time.Second), one("async", time.Second), 0},
	} {
		now = c.spec
		v.terms = c.served
		if got := v.wireFacts().MaxLag; got != c.want {
			t.Errorf("served %v, the spec says %v: the volume server is told %v, want %v", c.served, c.spec.Volumes, got, c.want)
		}
	}
}
