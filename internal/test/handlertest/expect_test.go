package handlertest

import (
	"reflect"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestExpectations(t *testing.T) {
	answer := &api.Outcome{To: "b", ReadyMs: api.NotKnown,
		Plan: &api.Plan{Steps: []api.Step{{Text: "stop db"}, {Text: "start db"}}}}
	fields := flatten(nil, "", reflect.ValueOf(answer))
	for expectation, want := range map[string]bool{
		"To=b": true, "To=": false, "From": false, "Plan": true, "Pla": false, "ReadyMs=unknown": true,
		"Plan.Steps.Text~st*db": true, "Plan.Steps.Text~db*st": false, "Text~stop": false, "": false,
		"Plan.Steps.Text~stop > Plan.Steps.Text~start": true,
		"Plan.Steps.Text~start > Plan.Steps.Text~stop": false,
	} {
		if holds(expectation, fields) != want || holds("!"+expectation, fields) == want {
			t.Errorf("%q: want %v", expectation, want)
		}
	}
}
