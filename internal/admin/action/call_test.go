package action

import (
	"net/url"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestForceAcceptsOnlyTheLossInItsForm(t *testing.T) {
	for _, field := range [][]string{nil, {""}, {"{}"}, {"null"}, {`{"operations":9,"bytes":"x"}`}} {
		got := Call{Values: url.Values{"risk": field}}.force().Loses
		if got == (api.Risk{}) || !got.None() {
			t.Errorf("risk %q accepts a loss: %+v", field, got)
		}
	}
	form, shown := url.Values{}, api.Risk{Operations: 3, Unknown: true}
	Accept(form, &api.Plan{Risk: shown})
	if got := (Call{Values: form}).force().Loses; got != shown {
		t.Errorf("accepted %+v, want %+v", got, shown)
	}
}
