package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
)

func TestAMemberWaitsForItsGroup(t *testing.T) {
	first := func(v *View, s *Service) { s.Lock.Holder = lock.Holder{} }
	dies := func(v *View, s *Service) { v.silent(a); delete(s.Reports, a) }
	released := func(kind string) func(*View, *Service) {
		return func(v *View, s *Service) { s.Released, s.Kind = true, kind }
	}
	for name, x := range map[string]struct {
		change func(*View, *Service)
		db     Sibling
		waits  string // "": it is granted
	}{
		"first start":                {first, Sibling{First: true}, "starts after db"},
		"first start, db is ready":   {first, Sibling{First: true, Ready: true}, ""},
		"first start, db is stopped": {first, Sibling{First: true, Stopped: true}, "starts after db"},
		"first start, no order":      {first, Sibling{}, ""},
		"failover":                   {dies, Sibling{First: true}, "starts after db"},
		"failover, db is stopped":    {dies, Sibling{First: true, Stopped: true}, ""},
		"switchover":                 {released("switchover"), Sibling{First: true}, ""},
		"start after a stop":         {released("stop"), Sibling{First: true, Stopped: true}, "starts after db"},
		"canceled site switchover":   {released(KindSiteMove), Sibling{First: true}, "starts after db"},
		"db is at the other site":    {first, Sibling{Ticket: ticket.Record{Phase: ticket.Away, Other: "lyon"}}, "is at site lyon"},
		"db is not confirmed":        {first, Sibling{Ticket: ticket.Record{Phase: ticket.Here, Other: "lyon"}}, "waiting for confirmation"},
	} {
		v, s := scene(w)
		x.db.Name, s.Spec.Group = "db", "shop"
		s.Siblings = []Sibling{x.db}
		x.change(v, s)
		if d := v.Decide(s); d.Move != (x.waits == "") || !strings.Contains(d.Sentence, x.waits) {
			t.Errorf("%s: moves %v: %s", name, d.Move, d.Sentence)
		}
	}
}

func TestAMemberThatWouldWaitIsNotProtected(t *testing.T) {
	v, s := scene(w)
	s.Siblings = []Sibling{{Name: "db", First: true}}
	if o := v.Outlook(s); o.Protected || !slices.Contains(o.Reasons, ReasonStartOrder) || o.Text != "DOWN until db is ready" {
		t.Errorf("db is not ready: %+v", o)
	}
	s.Siblings[0].Ready = true
	if o := v.Outlook(s); !o.Protected {
		t.Errorf("db is ready: %+v", o)
	}
}
