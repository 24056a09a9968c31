package specs

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func specOf(volumes ...string) *cluster.Spec {
	sv := cluster.ServiceSpec{Name: "db"}
	for _, v := range volumes {
		sv.Volumes = append(sv.Volumes, cluster.VolumeSpec{Name: v})
	}
	return &cluster.Spec{Services: []cluster.ServiceSpec{sv}}
}

// The volumes of a service share a journal and have a number in it: with one less, or one more, no node could open its copy.
func TestTheVolumesOfAServiceStayTheSame(t *testing.T) {
	now := specOf("data", "wal")
	for _, next := range []*cluster.Spec{specOf("wal"), specOf("data"), specOf("wal", "data"), specOf("data", "wal", "more")} {
		if err := sameVolumes(now, next); err == nil || !strings.Contains(err.Error(), "db") {
			t.Errorf("data and wal become %v: %v", volumeNames(next.Services[0].Volumes), err)
		}
	}
	for _, next := range []*cluster.Spec{now, specOf(), {}} {
		if err := sameVolumes(now, next); err != nil {
			t.Error(err)
		}
	}
	for _, was := range []*cluster.Spec{nil, {}, specOf()} {
		if err := sameVolumes(was, now); err != nil {
			t.Error(err)
		}
	}
}
