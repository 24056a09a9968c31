package tickets

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestTheCacheOfAnImageIsReportedButDoesNotCountTowardMaxLoss(t *testing.T) {
	runLyon(t, lagOf(2*time.Second), func(t *testing.T, l *lyon) {
		v, err := l.keeper.look("db")
		if err != nil {
			t.Fatal(err)
		}
		v.spec = &cluster.ServiceSpec{MaxLoss: time.Second, Volumes: []cluster.VolumeSpec{{Layout: "image"}}}
		if _, err := l.keeper.takeover(t.Context(), []*view{v}, 0); err == nil {
			t.Error("a takeover is allowed beyond max_loss")
		}
		v.spec.MaxLoss = cluster.MinMaxLoss
		if changes, err := l.keeper.takeover(t.Context(), []*view{v}, 0); err != nil || !strings.HasPrefix(changes[0].Decision.Lost, "about the last 42s") {
			t.Errorf("got %+v, %v", changes, err)
		}
	})
}
