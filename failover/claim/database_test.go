package claim

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

func TestTheLossOfADatabaseDependsOnItsMode(t *testing.T) {
	const none = "no synchronous commits"
	for _, c := range []struct {
		mode string
		p    Promotion
		want string
	}{
		{"sync", Promotion{InSync: true}, none},
		{"strict", Promotion{InSync: true}, none},
		{"sync", Promotion{}, "unknown"},
		{"sync", Promotion{InSync: true, Forked: true}, "unknown"},
		{"async", Promotion{InSync: true}, "possibly the commits of the last 8"},
		{"async", Promotion{InSync: true, Flushed: true}, none},
		{"async", Promotion{InSync: true, SameNode: true}, none},
	} {
		c.p.Spec = &cluster.ServiceSpec{Replication: &cluster.ReplicationSpec{Mode: c.mode, MaxLag: 5 * time.Second}}
		if loss := c.p.Loss(); !strings.HasPrefix(loss.String(), c.want) || loss.Severe() == (c.want == none) {
			t.Errorf("%s, %+v: %s", c.mode, c.p, loss)
		}
	}
}
