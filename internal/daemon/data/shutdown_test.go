package data

import (
	"testing"

	"github.com/hanode/hanode/replication/server"
)

func TestAFlushSucceedsOnlyIfTheServerHasSynced(t *testing.T) {
	withRig(t, func(r *rig) {
		r.must(r.lead())
		r.want("lead")
		r.must(r.v.Sync(r.Context()))
		r.want(server.OrderSync)
		for _, fault := range []string{"input/output error", hangs} {
			r.inject(server.OrderSync, fault)
			r.wantText(r.v.Sync(r.Context()), "cannot sync the volumes")
		}
	})
	r := newRig(t)
	r.wantText(r.v.Sync(t.Context()), "not running")
}
