package admit

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// NotJoined is the error of a daemon that the log has not admitted, or has removed.
func NotJoined(c *snapshot.Snapshot) error {
	if m := c.State().Member(c.Self()); m != nil && m.Removed {
		return api.Refusal("this node cannot run the command", m.Name+" was removed from the cluster", "run the command on a current member")
	}
	return api.StateNotCurrent()
}

// RecoverAfter is how long a node must have been without quorum before it accepts recover.
const RecoverAfter = 60 * time.Second

// Recover refuses to fork the cluster while it has a quorum, or may soon have one again.
func Recover(c *snapshot.Snapshot) error {
	const what = "recover refused"
	lost := c.QuorumLost()
	switch heard, total, needed, ok := c.Quorum(); {
	case ok:
		return api.Refusal(what, fmt.Sprintf("the cluster has a quorum (%d of %d voters are reachable, %d are needed)", heard, total, needed),
			"if a service is down, hanode status shows the command that starts it")
	case lost < RecoverAfter:
		return api.Refusal(what, fmt.Sprintf("this node lost the quorum only %s ago. recover waits %s in case a member returns", human.Duration(lost.Round(time.Second)), human.Duration(RecoverAfter)),
			fmt.Sprintf("wait %s, and try to bring the other members back in the meantime", human.Duration((RecoverAfter-lost).Round(time.Second))))
	}
	return nil
}

// Removal refuses to remove or replace a member that has active services, or that the quorum needs.
// what is "removal" or "replacement". drainsFirst says that the command moves the services away itself.
func Removal(c *snapshot.Snapshot, what, name string, drainsFirst bool) error {
	refused, st := what+" of "+name+" refused", c.State()
	m, up := st.MemberByName(name), reachable(c, nil)
	if m == nil {
		return api.UnknownMember(name)
	}
	rest := st.Group.Voters().Without(m.No)
	switch alive := rest & up; {
	case !drainsFirst && servesHere(c, name, what == "removal"):
		return stillActive(refused, st, m, up.Has(m.No))
	case !drainsFirst && st.WhyNotRemovable(m) != "":
		return api.RefusalUntilFenced(refused, st.WhyNotRemovable(m), name)
	case alive == rest && !st.Group.Majority(alive):
		return api.Refusal(refused, "the other voters have no quorum without "+name,
			"add another node or a witness first with hanode node add. To dissolve the cluster instead, follow docs/guides/uninstall.md")
	case !st.Group.Majority(alive) || alive.Len() < rest.Majority():
		return api.Refusal(refused, "the remaining reachable voters would have no quorum", "start the unreachable members first; see hanode status")
	}
	return nil
}

func stillActive(refused string, st *state.State, m *state.Member, up bool) error {
	why := m.Name + " has active services"
	switch kept := KeptOnlyOn(st, m.Name); {
	case up:
		return api.Refusal(refused, why, "move or stop its services first").Offer("to move them,", api.OpDrain.Command(api.MemberRequest{Name: m.Name}))
	case st.WhyNotRemovable(m) != "":
		return api.RefusalUntilFenced(refused, why+". "+st.WhyNotRemovable(m), m.Name)
	case st.WhyPinned(m.Name) != "":
		return api.Refusal(refused, why+", which are pinned to it", "power it off, and start them on another node with the command that hanode status shows")
	case len(kept) > 0:
		return api.Refusal(refused, why, fmt.Sprintf("bring %s back, because only it has the latest writes of %s", m.Name, kept[0])).
			Offer("to continue with the older data of the excluded nodes, first",
				api.OpService.Command(api.ServiceRequest{Order: api.Order{Discard: kept[:1]}, Action: api.ActionClear, Service: kept[0]}))
	}
	return api.Refusal(refused, why, "wait for the failover. If there is none, hanode status shows the command that starts the services on another node")
}

// MayRunAlone reports whether a service is pinned to an unreachable member.
func MayRunAlone(c *snapshot.Snapshot, s *state.Service) bool {
	m := c.State().Member(s.Lock.Holder.Node)
	return s.IsPinned() && m != nil && !m.Removed && m.No != c.Self() && !c.Alive(m.No)
}

// WhyPinned returns why an unreachable member must be confirmed to be off before it is removed, or "".
func WhyPinned(c *snapshot.Snapshot, name string) string {
	if m := c.State().MemberByName(name); m == nil || m.No == c.Self() || c.Alive(m.No) {
		return ""
	}
	return c.State().WhyPinned(name)
}

// RefusePinned also refuses a replacement, because a token cannot carry the confirmation.
func RefusePinned(c *snapshot.Snapshot, what, name string) error {
	why := WhyPinned(c, name)
	if why == "" {
		return nil
	}
	return api.Refusal(what+" of "+name+" refused", why, "").
		Offer("make sure that "+name+" is powered off, then", api.OpMemberRemove.Command(api.MemberRequest{Name: name, VerifiedOff: []string{name}}))
}

// KeptOnlyOn names the active/active services from which all nodes except one are excluded. Removing that node readmits the others.
func KeptOnlyOn(st *state.State, node string) (services []string) {
	m := st.MemberByName(node)
	for i := range st.Services {
		if s := &st.Services[i]; m != nil && s.Side.Excluded != 0 && s.Lock.Eligible&^s.Side.Excluded == cluster.SetOf(m.No) {
			services = append(services, s.Name)
		}
	}
	return services
}

// servesHere reports whether a member is the active of a service that is to run at this site.
// The last active of a service that has moved to the other site may be removed: that ends its tenure.
// If the operator must confirm that the member is off, its pinned services do not count either, because they never fail over.
func servesHere(c *snapshot.Snapshot, name string, confirms bool) bool {
	st := c.State()
	for i := range st.Services {
		if s := &st.Services[i]; st.MemberName(s.Lock.Holder.Node) == name && s.Lock.Holder.Node != 0 && !s.Stopped && !s.Lock.Ticket.Elsewhere() &&
			!(confirms && MayRunAlone(c, s)) {
			return true
		}
	}
	return false
}
