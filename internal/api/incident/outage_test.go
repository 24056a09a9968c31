package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestAdviceNamesAServiceThatIsDownAndNeverARemovedOne(t *testing.T) {
	w := newWorld(t, "b", 2)
	advice := func() string { w.pass(2 * time.Second); return strings.Join(w.only().Actions, " ") }
	w.move(w.status.Service("s1"), ServiceFailed, "b", time.Second)
	w.move(w.status.Service("s2"), ServiceFailed, "b", 0)
	equal(t, "while s2 is down", advice(), explainService("s2"))
	w.status.Services = w.status.Services[1:]
	w.each(func(v *api.Service) { v.State, v.Protection = api.StateActive, api.Protected })
	equal(t, "without s1", advice(), explainService("s2")+" To move s2 back, run hanode failback s2.")
	w.status.Services = nil
	equal(t, "without both", advice(), "")
}

func TestAFailureSoonAfterALostQuorumIsAnotherIncident(t *testing.T) {
	w := newWorld(t, "a", 1)
	w.lose("b", "w")
	w.pass(8 * time.Second)
	w.regain("b", "w")
	w.move(w.status.Service("s1"), Planned, "a", time.Second)
	w.pass(4 * time.Second)
	w.move(w.status.Service("s1"), ServiceFailed, "b", time.Second)
	w.pass(2 * time.Second)
	equal(t, "incidents", len(w.all()), 2)
	equal(t, "title", w.all()[0].Title, "s1 failed on a.")
}
