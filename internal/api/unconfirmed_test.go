package api_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestALastKnownStatusDoesNotClaimProtection(t *testing.T) {
	live, dir := apitest.Healthy(), t.TempDir()
	if live.Unconfirmed().Cluster.Protection != api.Protected {
		t.Error("a live status lost its protection")
	}
	if err := api.SaveLastStatus(dir, &live); err != nil {
		t.Fatal(err)
	}
	if err := api.SaveLastDecisions(dir, []*api.Decision{{ID: "D-1", Service: "db"}}); err != nil {
		t.Fatal(err)
	}
	last, err := api.LoadLastStatus(dir, apitest.Epoch0)
	if err != nil {
		t.Fatal(err)
	}
	explained, err := api.ExplainLast(dir, "db")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []any{last.Unconfirmed(), explained} {
		b, _ := json.Marshal(v)
		if text := string(b); strings.Contains(text, `"protection":"protected"`) || strings.Contains(text, live.Services[0].IfActiveFails) ||
			!strings.Contains(text, `"protection":"unknown"`) || !strings.Contains(text, `"last_protection":"protected"`) {
			t.Error(text)
		}
	}
	if last.Services[0].Protection != api.Protected {
		t.Error("the screen has lost the saved protection")
	}
}
