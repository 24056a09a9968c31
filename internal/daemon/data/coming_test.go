package data

import (
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestADaemonIsNotStoppedForACopyThatIsCatchingUpUnlessAnotherIsWhole(t *testing.T) {
	resyncs := cluster.Copy{Member: 2, Connected: true, State: "resync"}
	for name, c := range map[string]struct {
		others []cluster.Copy
		inSync cluster.MemberSet
		want   cluster.MemberNo
	}{
		"a resync":                      {[]cluster.Copy{resyncs}, cluster.SetOf(1), 2},
		"a third node has everything":   {[]cluster.Copy{resyncs, {Member: 3, Connected: true}}, cluster.SetOf(1, 3), 0},
		"the other is away":             {[]cluster.Copy{{Member: 2}}, cluster.SetOf(1), 0},
		"the other has a full disk":     {[]cluster.Copy{{Member: 2, Connected: true, Why: "no room"}}, cluster.SetOf(1), 0},
		"one is away, another resyncs":  {[]cluster.Copy{{Member: 3}, resyncs}, cluster.SetOf(1), 2},
		"there is no other copy at all": {nil, cluster.SetOf(1), 0},
	} {
		if r, coming := comingCopy(c.others, c.inSync); r.Member != c.want || coming != (c.want != 0) {
			t.Errorf("%s: %+v, %v", name, r, coming)
		}
	}
}

// A replica that was just dropped still has the state "in sync" (or "all") in the report of the volume server.
func TestTheReasonForNotBeingInSyncIsNeverThatItIsInSync(t *testing.T) {
	const unconfirmed = "the cluster has not confirmed that it has every acknowledged write"
	for _, c := range []struct {
		copy cluster.Copy
		want string
	}{
		{cluster.Copy{Connected: true, Good: true, State: "in sync"}, unconfirmed},
		{cluster.Copy{Connected: true, Good: true, State: "all"}, unconfirmed},
		{cluster.Copy{Connected: true, Good: true, State: "in sync", LagBytes: 2048}, "2 KiB behind"},
		{cluster.Copy{Connected: true, State: "catch-up"}, "it is catching up"},
		{cluster.Copy{State: "in sync"}, "it is not connected"},
	} {
		if got := behindText(c.copy); got != c.want {
			t.Errorf("%+v: %q, want %q", c.copy, got, c.want)
		}
	}
}

func TestTheLagOfTheJournalIsNotReportedDuringAResync(t *testing.T) {
	if got := behindText(cluster.Copy{Connected: true, State: "resync", LagBytes: 543}); got != "a resync is in progress" {
		t.Error(got)
	}
}
