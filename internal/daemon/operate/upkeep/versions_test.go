package upkeep

import (
	"fmt"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

func oldLevel(r *rig) { r.Edit(func(st *state.State) { st.FeatureLevel = 4 }) }

func oldB(r *rig) {
	oldLevel(r)
	r.EditMember("b", func(m *state.Member) { m.Version, m.Level = "0.9", 4 })
}

func TestUpgradeStatusNamesTheNextStep(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return result(r.h.UpgradeStatus(r.ctx)) })
	when("current", nil, "nothing to upgrade", "!other site")
	when("old standby", oldB, "Known:4", "Text:b runs 0.9; a runs 1.0.0", "Next:[install the package on b")
	when("old active node", func(r *rig) { oldB(r); r.Grant("db", "b") }, "Next:[hanode member drain b")
	when("old member that is down", func(r *rig) { oldB(r); r.Down("b") }, "b is unreachable", "Next:[install the package on b, and start its daemon]")
	when("upgraded member that is down", func(r *rig) { oldB(r); r.Down("w") }, "Next:[start the daemon on w]")
	when("installed", func(r *rig) { r.Node("b").Installed = "1.1"; r.Grant("db", "b") },
		"b has 1.1 installed but still runs 1.0.0", "run on b: systemctl restart")
	when("old level", oldLevel, "Next:[hanode upgrade finish]")
	when("old remote node", func(r *rig) { r.Edit(func(st *state.State) { st.Guests[0].Version = "0.9" }) },
		"every member of this site runs 1.0.0", "different version: x at lyon runs 0.9.")
}

func TestTheFeatureLevelRisesOnlyIfAllMembersSupportIt(t *testing.T) {
	when := daemontest.Cases(t, newRig, func(r *rig) string { return r.done(r.h.UpgradeFinish(r.ctx, api.UpgradeRequest{Order: r.order}, nil)) })
	when("current", nil, "already at feature level", noEffect)
	when("old member", oldB, "error(refused)", "b runs 0.9", noEffect)
	when("old level", oldLevel, fmt.Sprintf("Level:{Level:%d}", state.FeatureLevel))
	when("plan", func(r *rig) { r.ApplySpec(`node "b" { vote = false }`); oldLevel(r); dryRun(r) },
		"Warnings:[The spec has vote = false for b", noEffect)
	when("no quorum", func(r *rig) { oldLevel(r); noQuorum(r) }, "error(no-quorum)")
	when("daemon stopped", stopped, "error(failed)")
}
