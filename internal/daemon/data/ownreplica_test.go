package data

import (
	"testing"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/server"
)

type recordingMember struct {
	Member
	last decide.Event
}

func (m *recordingMember) Step(e decide.Event) { m.last = e }

func TestARemountAfterTheGrantEndsTheTenure(t *testing.T) {
	m := new(recordingMember)
	v := New(Config{})
	v.Member = m
	v.server, v.remounted, v.openedIn = new(server.Server), true, 3
	v.facts.Epoch, v.facts.Grant = 3, 3
	_, err := v.promote(t.Context(), 3, func() bool { return true })
	if failed, _ := m.last.(decide.DiskFailed); err == nil || !failed.Ended || failed.Grant != 3 || v.Leads() {
		t.Errorf("the promotion returned %v, and the core got %+v", err, m.last)
	}
	if v.facts.Grant = 4; loss.NeedsNewGrant(&v.facts.Facts, v.openedIn) {
		t.Error("the next Grant is refused too")
	}
}
