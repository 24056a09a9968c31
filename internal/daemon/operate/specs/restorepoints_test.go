package specs

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

func TestWhichChangesDeleteRestorePoints(t *testing.T) {
	const day = 24 * time.Hour
	with := func(r *cluster.RewindSpec) *cluster.ServiceSpec {
		return &cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"}, Volumes: []cluster.VolumeSpec{{Name: "data", Backing: "/srv/.db"}}, Rewind: r}
	}
	now, was := time.Now(), with(&cluster.RewindSpec{Keep: day})
	recording := api.Archive{Node: "b", State: api.ArchiveRecording, Earliest: api.At(now.Add(-time.Hour))}
	for _, c := range []struct {
		next    *cluster.RewindSpec
		archive api.Archive
		want    loss.Verdict
	}{
		{nil, recording, loss.Lost},
		{nil, api.Archive{Node: "b"}, loss.Nothing},
		{&cluster.RewindSpec{}, recording, loss.Lost},
		{&cluster.RewindSpec{Keep: 24 * time.Second}, recording, loss.Lost},
		{&cluster.RewindSpec{Keep: 2 * time.Hour}, recording, loss.Nothing},
		{&cluster.RewindSpec{Keep: 2 * time.Hour}, api.Archive{Node: "b", State: api.ArchiveUnknown}, loss.Unknown},
		{&cluster.RewindSpec{Keep: 2 * day}, recording, loss.Nothing},
		{&cluster.RewindSpec{Keep: day, Dir: "/new"}, recording, loss.Lost},
		{&cluster.RewindSpec{Keep: day, Nodes: []string{"a"}}, recording, loss.Lost},
		{&cluster.RewindSpec{Keep: day, Nodes: []string{"b"}}, recording, loss.Nothing},
	} {
		got := loss.Answer{Verdict: loss.Nothing}
		if is := with(c.next); shrinksArchives(was, is) {
			got = lostRestorePoints(was, is, []api.Archive{c.archive}, now, time.Time{})
		}
		if got.Verdict != c.want {
			t.Errorf("%+v: %v, want %v: %s", c.next, got.Verdict, c.want, got.Sentence)
		}
	}
	if shrinksArchives(nil, was) {
		t.Error("a new service has no restore points")
	}
}
