package service

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/page"
)

func TestABumpReachesThePageWithoutExtendingIt(t *testing.T) {
	s := bare(t, new(started), func(decide.Event) {})
	s.Page.Set(1, 100, page.Active)
	s.Bump(decide.Bumped{Service: 1, Epoch: 2})
	if p := s.Page.Last(); p.Epoch != 2 || p.Deadline != 100 || p.State != page.Active {
		t.Errorf("after a Bump to epoch 2 the page is %+v", p)
	}
	s.Page.Set(2, 0, page.Fenced)
	if s.Bump(decide.Bumped{Service: 1, Epoch: 3}); s.Page.Last().State != page.Fenced {
		t.Error("a Bump reopens a fenced page")
	}
}

func TestALateDeadlineIsReportedToTheCore(t *testing.T) {
	s := bare(t, new(started), func(decide.Event) {})
	var told []decide.Event
	s.w.StepNow = func(e decide.Event) { told = append(told, e) }
	s.w.Now = func() cluster.Instant { return 200 }
	s.Page.Set(1, 201, page.Active)
	if s.ExtendPage(decide.Extend{Service: 1, Epoch: 1, Deadline: 300}); told != nil {
		t.Fatalf("a deadline in time is reported as %+v", told)
	}
	s.w.Now = func() cluster.Instant { return 300 }
	if s.ExtendPage(decide.Extend{Service: 1, Epoch: 1, Deadline: 400}); !slices.Equal(told, []decide.Event{decide.Lapsed{Service: 1, Epoch: 1}}) {
		t.Errorf("a program may have seen the deadline pass, and the core is told %+v", told)
	}
}
