package incident

import (
	"testing"
	"time"
)

func TestAnUpgradeIsNoIncidentIfTheNewVersionPrecedesTheFirstHeartbeat(t *testing.T) {
	w := newWorld(t, "a", 2)
	w.status.Member("b").Version = "older"
	w.lose("b")
	w.pass(blip)
	w.status.Member("b").Version = w.status.Member("a").Version
	w.pass(2 * time.Second)
	equal(t, "incidents", len(w.all()), 0)
}
