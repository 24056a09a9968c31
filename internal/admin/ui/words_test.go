package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestScreensSayNothingTwiceAndNothingThatIsAsItShouldBe(t *testing.T) {
	var b strings.Builder
	Problems(&b, []api.Diagnostic{{Node: "a", Text: "there is no user web"}, {Node: "b", Text: "there is no user web"}, {Node: "b", Text: "no interface"}}, opts())
	if s := b.String(); strings.Count(s, "no user") != 1 || !strings.Contains(s, "on a and b") || strings.Count(s, "on b:") != 1 {
		t.Errorf("what two nodes say alike:\n%s", s)
	}
	b.Reset()
	s := apitest.Healthy()
	v := &s.Services[0]
	s.Node, v.Active, v.Processes = "b", "a", []api.Process{{Name: "nginx", State: "stopped"}}
	v.LastMove = &api.LastMove{Kind: "start", From: "nobody", To: "a", At: s.At}
	Status(&b, &s, opts())
	if strings.Contains(b.String(), "nginx") || !strings.Contains(b.String(), "START on a just now") {
		t.Errorf("a standby on which nothing runs:\n%s", b.String())
	}
	b.Reset()
	Leader(&b, &api.Leadership{Leader: "w"}, opts())
	NewEventLines(&b, opts()).Write(api.Event{At: api.At(time.Now()), Kind: "spec", Severity: "info", Service: "7", Text: "spec version 7 applied"})
	if strings.Contains(b.String(), "since") || !strings.Contains(b.String(), "info  spec ") {
		t.Error(b.String())
	}
}
