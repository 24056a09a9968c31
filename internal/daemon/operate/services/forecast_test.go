package services

import (
	"testing"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/forecast"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestTheHistorySeparatesMovesFromFailures(t *testing.T) {
	try := Suite(t, paris, func(e *Env, d state.Decision) (*forecast.History, error) {
		d.Service = "db"
		Decided(d)(e)
		return handlers(e).History(), nil
	}, db())
	try("failover", state.Decision{Kind: "failover", EpochTo: 1, OrderedBy: "policy"}, `Moves.db.Automatic | !Failures`)
	try("aborted move", state.Decision{Kind: "switchover"}, `!Moves | !Failures`)
	try("restart in place", state.Decision{Kind: "restart"}, `Failures.db | !Moves`)
	try("site move", state.Decision{Kind: "site-failback", OutageMs: 3000}, `Moves.db.BetweenSites | Moves.db.Ready=3s`)
	try("apply", state.Decision{Kind: "apply"}, `Specs.Version=2 > Specs.Version=1 | Specs.Decision`, db(Process))
	try("the last move counts once", state.Decision{}, `Moves.db.ID | !Moves.db.ID > Moves.db.ID`, Moved("db", "a"))
}

func TestThePlanOfASpecChangeNamesItsRestarts(t *testing.T) {
	try := Suite(t, paris, func(e *Env, text string) (*api.Plan, error) {
		next, _ := spec.Parse("spec.hcl", []byte(text))
		p := new(api.Plan)
		handlers(e).AddRestarts(p, e.State().Compiled(), next)
		return p, nil
	})
	changed := Block("db", "a b", `process "main" { start = ["/bin/other"] }`, Check)
	try("first spec", changed, `!Warnings | !OutageMs`)
	try("new program", changed, `Warnings~restarts db | Forecasts.Text~current spec it would be about 2`, measured)
	try("live change", Block("db", "b a", Process, Check), `!Warnings | !OutageMs`, measured)
	try("stopped service", changed, `!Warnings | !OutageMs`, measured, Stopped("db"))
	try("removed service", Block("web", "a b"), `!Warnings | OutageMs=unknown`, measured)
}
