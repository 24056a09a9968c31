package claim

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestOnlyACurrentFactRulesOutARisk(t *testing.T) {
	for fact, want := range map[Fact]bool{{}: false, Current(false): false, Observed(true, time.Second): false, Current(true): true} {
		for i, got := range []bool{
			Command{LeavesReplicas: fact}.Risk().None(),
			Target{NoVolumes: fact}.Risk().None(),
			Target{HasLastWrite: fact}.Risk().None(),
			Target{AwaitsLastWrite: fact}.Risk().None(),
			Examined([]Replicas{{Covered: Current(true)}, {Covered: fact}}).None(),
			!DivergentSet{SuccessorHadAcknowledged: fact}.Label().MayBeAcknowledged(),
			!DivergentSet{SuccessorHadSynced: fact}.Label().MayBeSynced(),
		} {
			if got != want {
				t.Errorf("claim %d from %+v: %t", i, fact, got)
			}
		}
	}
}

func TestASetWithoutALabelMayBeAcknowledged(t *testing.T) {
	if l := ReportedLabel("never acknowledged").And(ReportedLabel("")); l != (Label{}) || !l.MayBeSynced() {
		t.Errorf("the label is %q", l)
	}
}

func TestARecordedDenialOfLossNeedsStoredData(t *testing.T) {
	for _, text := range []string{"no acknowledged writes", "nothing acknowledged", "nothing"} {
		if got := RecordedLoss(text, &cluster.ServiceSpec{}); !strings.HasPrefix(got, "unknown, because") {
			t.Errorf("%q without data became %q", text, got)
		}
		if got := RecordedLoss(text, &cluster.ServiceSpec{Volumes: make([]cluster.VolumeSpec, 1)}); got != text {
			t.Errorf("%q with a volume became %q", text, got)
		}
	}
}
