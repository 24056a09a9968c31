package specs

import (
	"context"
	"testing"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestEarlierVersionsOfTheSpec(t *testing.T) {
	versions := All(Spec(db(), web), Spec(db("priority = 5")))
	show := query(t, (*Handlers).Spec, versions)
	show("current", 0, `Version=2 | Text~priority`)
	show("earlier", 1, `Version=1 | Text~web`)
	show("unknown", 3, `not-found`)

	list := query(t, func(b *Handlers, ctx context.Context, _ any) ([]api.SpecChange, error) { return b.SpecLog(ctx) })
	list("no spec", nil, `!Version`)
	list("changes", nil, `Summary~db: added > Summary~db: priority*to 5 | Summary~web: deleted`, versions)
	list("predecessor expired", nil, `Version=2 | !Summary`, versions, Edit(func(st *state.State) { st.Specs = nil }))
}

func TestSimulationInput(t *testing.T) {
	try := query(t, (*Handlers).SimulationInput, Spec(db("# a comment")), Moved("db", "a"))
	try("current spec", api.SimulationRequest{},
		`RTTMs.b=2ms | StartMs.db=1.5s | Summary | State | !State~a comment | !Spec | VerifyFailures`)
	try("new spec", api.SimulationRequest{Text: web}, `Spec~web`)
	try("invalid spec", api.SimulationRequest{Text: "nope {}"}, `invalid`)
	try("the daemon exits", api.SimulationRequest{}, `failed~exiting`, Exiting)
}
