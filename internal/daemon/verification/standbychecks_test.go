package verification

import (
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func TestAnOlderTargetIsNotAskedToRunAStandbyCheck(t *testing.T) {
	const replicating = `service "web" {
		nodes = ["a", "b"]
		process "p" {
			start   = ["/bin/true"]
			standby = "hot"
		}
		check "replica" {
			exec = ["/bin/true"]
			from = ["standby"]
		}
	}`
	inCluster(t, daemontest.Config{Spec: replicating}, func(f *fixture) {
		daemontest.Answer(f.c.Node("a"), api.OpCheck, nil, api.Errorf(api.CodeFailed, "link down"))
		f.want(errorOf(f.v.VerifyMoves(f.t.Context(), api.Order{}, "drain", nil, toA)), "link down")
		f.c.EditMember("a", func(m *state.Member) { m.Level = cluster.LevelEvidence - 1 })
		f.want(errorOf(f.v.VerifyMoves(f.t.Context(), api.Order{}, "drain", nil, toA)), "<nil>")
	})
}
