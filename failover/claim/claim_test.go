package claim

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestProtectionNeedsEveryFactToBeTrueAndRecent(t *testing.T) {
	yes := Observed(true, time.Millisecond)
	for fact, want := range map[Fact]string{yes: "protected", {}: "unknown", Observed(true, time.Second): "unknown", Current(false): "degraded"} {
		for i, got := range []Protection{
			ActiveStandby{fact, yes, yes, yes, yes}.Protection(time.Second),
			ActiveStandby{yes, fact, yes, yes, yes}.Protection(time.Second),
			ActiveStandby{yes, yes, fact, yes, yes}.Protection(time.Second),
			ActiveStandby{yes, yes, yes, fact, yes}.Protection(time.Second),
			ActiveStandby{yes, yes, yes, yes, fact}.Protection(time.Second),
			Everywhere{Ready: []Fact{yes, yes}, SpareVote: fact}.Protection(time.Second),
			Everywhere{Ready: []Fact{yes, fact}, RunsWithoutQuorum: true}.Protection(time.Second),
		} {
			if got.String() != want {
				t.Errorf("case %d with %+v is %s, want %s", i, fact, got, want)
			}
		}
	}
	if (Everywhere{Ready: []Fact{yes}, SpareVote: yes}).Protection(time.Second).Holds() {
		t.Error("a service with one node is protected")
	}
}

func TestAWholeIsNoBetterThanItsParts(t *testing.T) {
	for _, c := range [][3]string{{"protected", "protected", "protected"}, {"protected", "", "unknown"}, {"unknown", "degraded", "degraded"}, {"degraded", "down", "down"}} {
		if a, b := Reported(c[0]), Reported(c[1]); a.And(b).String() != c[2] || b.And(a).String() != c[2] {
			t.Errorf("%q: %s and %s", c, a.And(b), b.And(a))
		}
	}
}

func TestLossOfAPromotion(t *testing.T) {
	spec := func(mode string, memories ...cluster.MemorySpec) *cluster.ServiceSpec {
		return &cluster.ServiceSpec{Volumes: []cluster.VolumeSpec{{Mode: mode}}, Memories: memories}
	}
	promoted := &cluster.ServiceSpec{Processes: []cluster.ProcessSpec{{Standby: "hot", Promote: []string{"promote"}}}}
	for _, c := range []struct {
		Promotion
		want   string
		severe bool
	}{
		{Promotion{}, "unknown", true},
		{Promotion{Spec: spec("sync")}, "no acknowledged writes", false},
		{Promotion{Spec: spec("sync"), Stale: true}, "unknown, because the standby was not ready", true},
		{Promotion{Spec: spec("sync"), Recreated: true}, "unknown", true},
		{Promotion{Spec: spec("sync"), NeverServed: true, LostOnArrival: "2 s", FlushedAtShutdown: true}, "2 s", true},
		{Promotion{Spec: spec("sync"), CachesLost: "power failed", Flushed: true}, "not fsynced, because power failed", false},
		{Promotion{Spec: spec("sync"), CachesLost: "power failed", FlushedAtShutdown: true}, "no acknowledged writes", false},
		{Promotion{Spec: spec("sync", cluster.MemorySpec{}), CachesLost: "power failed"}, "memory regions", true},
		{Promotion{Spec: spec("async"), Flushed: true}, "no acknowledged writes", false},
		{Promotion{Spec: spec("async"), SameNode: true}, "no acknowledged writes", false},
		{Promotion{Spec: spec("async"), CachesLost: "power failed"}, "asynchronous", true},
		{Promotion{Spec: spec("sync-on-fsync")}, "not fsynced", false},
		{Promotion{Spec: spec("sync-on-fsync", cluster.MemorySpec{Checkpoint: "timed"})}, "checkpoint, and possibly writes that were not fsynced", true},
		{Promotion{Spec: &cluster.ServiceSpec{Disks: make([]cluster.DiskSpec, 1)}}, "not fsynced", false},
		{Promotion{Spec: &cluster.ServiceSpec{}}, "unknown, because hanode stores no data", false},
		{Promotion{Spec: promoted, Flushed: true}, "unknown, because hanode does not replicate", true},
	} {
		if got := c.Loss(); got != (Loss{}) {
			t.Errorf("%+v loses %q without an in-sync replica", c, got)
		}
		c.InSync = true
		if got := c.Loss(); !strings.Contains(got.String(), c.want) || got.Severe() != c.severe {
			t.Errorf("%+v loses %q, severe: %v", c, got, got.Severe())
		}
	}
}
