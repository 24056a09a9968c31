package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func isSiteMove(kind string) bool { return strings.HasPrefix(kind, "site-") }

// siteMoveOf is the newest decision that took a service to or from this site; nil: none is kept.
// It is current unless the service has moved within this site after its start here.
func siteMoveOf(s *state.State, service string) (d, start *state.Decision, current bool) {
	moves := 0
	for i := len(s.Decisions) - 1; i >= 0; i-- {
		switch x := &s.Decisions[i]; {
		case x.Service != service:
		case isSiteMove(x.Kind):
			return x, start, moves <= 1
		case x.EpochTo > x.EpochFrom && x.To != "" && !isAboutCopies(x.Kind):
			start, moves = x, moves+1
		}
	}
	return nil, nil, false
}

// LastSiteMove is the id of that decision.
func (b *Reporter) LastSiteMove(service string) string {
	if d, _, _ := siteMoveOf(b.Cluster.Snapshot().State(), service); d != nil {
		return api.DecisionID(d.ID)
	}
	return ""
}

// siteOfService adds to a service's status which site holds it.
func siteOfService(st *state.State, s *state.Service, out *api.Service) {
	t := &s.Lock.Ticket
	if t.Phase == ticket.None {
		return
	}
	out.Site = membership.SiteOf(st)
	switch {
	case t.Elsewhere():
		*out = api.Service{Name: out.Name, State: api.StateAway, Site: t.Other, Run: out.Run, Nodes: out.Nodes, Operator: out.Operator,
			Group: out.Group, GroupMembers: out.GroupMembers, Jobs: out.Jobs,
			Protection: api.Degraded, Outlook: api.OutlookNone, IfActiveFails: "-"}
	case t.Phase == ticket.Leaving:
		out.State, out.Note = api.StateMoving, "the service is moving to site "+t.Other
	case out.LastMove != nil:
		if d, start, current := siteMoveOf(st, s.Name); current && start != nil {
			out.LastMove.Reason = d.Sentence
		}
	}
}

// whyAway tells of a service that is at the other site by no decision of this one.
func whyAway(st *state.State, s *state.Service) string {
	text := "site " + s.Lock.Ticket.Other + " owns " + s.Name
	for _, e := range slices.Backward(st.Events) {
		if e.Object == s.Name && isSiteMove(e.Kind) {
			if e.Kind == "site-lost" {
				text = e.Text + " (reported to this site at " + time.UnixMilli(e.At).Format(time.DateTime) + ")"
			}
			break
		}
	}
	return fmt.Sprintf("%s. The decision was recorded at that site. To see it, run hanode explain %s on a node at %s", text, s.Name, s.Lock.Ticket.Other)
}
