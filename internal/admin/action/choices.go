package action

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Choice is a field that the operator can change in the dialog. Without Values it is a time in the layout FormTime.
type Choice struct {
	Name, Label, Chosen string
	Values              []string
}

// Choices returns where, when and for how long the action can run, and sets the defaults in form. st may be nil.
func (a Action) Choices(st *api.Status, form url.Values, now time.Time) (out []Choice) {
	offer := func(name, label, usual string, values []string) {
		if !a.Takes(name) {
			return
		}
		if !form.Has(name) || values != nil && !slices.Contains(values, form.Get(name)) {
			form.Set(name, usual)
		}
		out = append(out, Choice{name, label, form.Get(name), values})
	}
	if st != nil && st.Service(form.Get("service")) != nil {
		sv := st.Service(form.Get("service"))
		others := slices.DeleteFunc(slices.Clone(sv.Nodes), func(n string) bool { return n == sv.Active })
		switch {
		case len(others) == 0:
		case form.Get("do") == "avoid":
			offer("node", "Node", others[0], sv.Nodes)
		case form.Get("do") == "force":
			reachable := slices.IndexFunc(sv.Nodes, func(n string) bool { return st.Member(n) != nil && st.Member(n).State == api.MemberUp })
			offer("to", "To", sv.Nodes[max(0, reachable)], sv.Nodes)
		case len(others) > 1:
			offer("to", "To", cmp.Or(sv.Standby, others[0]), others)
		}
	}
	soon := now.Add(2 * time.Hour).Truncate(time.Hour)
	offer("at", "At ("+soon.Format("MST")+")", soon.Format(FormTime), nil)
	offer("for", "For", "1h", []string{"15m", "1h", "4h", "24h"})
	return out
}

// SkipChoice returns the choice to skip the checks of the target. It is offered once the plan of a move has been refused.
func SkipChoice(form url.Values, refusal *api.Error) []Choice {
	if VerifiesTarget(form) && (form.Has("checks") || refusal != nil && refusal.Code == api.CodeRefused) {
		return []Choice{{"checks", "Checks of the target (hanode verify)", cmp.Or(form.Get("checks"), "run"), []string{"run", "skip"}}}
	}
	return nil
}

// ForMember returns the names of the actions that apply to a member.
func ForMember(st *api.Status, m *api.Member) (names []string) {
	switch {
	case m.Operator != nil:
		names = append(names, "undrain")
	case m.Role == "node":
		names = append(names, "drain")
	}
	if m.Vote && !m.Leader && m.State == api.MemberUp {
		names = append(names, "lead")
	}
	if m.Name != st.Node {
		names = append(names, "remove")
	}
	return names
}

// ForReplica returns the names of the actions that apply to the replica on a node, given the state of that replica.
func ForReplica(sv *api.Service, node, state string) []string {
	switch {
	case node == sv.Active:
		return nil
	case len(sv.Volumes) == 0 && state == "all":
		return []string{"disconnect"}
	case len(sv.Volumes) == 0:
		return []string{"connect", "disconnect"}
	case state == "all":
		return []string{"verify", "disconnect"}
	}
	return []string{"connect", "disconnect", "resync", "replace"}
}

// BetweenSites returns the name of the action that moves a service between its sites.
func BetweenSites(sv *api.SiteService, otherReachable bool) string {
	switch {
	case sv.State == api.SiteUnconfirmed:
		return "site-claim"
	case sv.State != api.SiteHere && !otherReachable:
		return "site-failover"
	case sv.Holder != sv.Home:
		return "site-failback"
	}
	return "site-switchover"
}
