package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// withoutQuorum adds what this node can say about a missing quorum without the cluster's state. After a restart that state is empty
// until a leader confirms the log.
func (in *inputs) withoutQuorum(cl *api.Cluster) {
	if cl.Quorum {
		return
	}
	cl.MissingAddresses = in.missingAddresses
	if cl.Votes.Total > 0 {
		return
	}
	cl.Protection, cl.Profile, cl.LeaseMs = api.ProtectionUnknown, "", api.NotKnown // the empty state has only the defaults
	if cl.Name == "" {
		cl.Name = in.clusterName
	}
	up, listed := map[string]bool{}, map[string]bool{}
	for _, l := range in.links {
		up[l.Name] = up[l.Name] || l.Up
	}
	var unreachable []string
	for _, l := range in.links {
		if !up[l.Name] && !listed[l.Name] {
			unreachable, listed[l.Name] = append(unreachable, l.Name+" at "+l.Via.String()), true
		}
	}
	if cl.Awaiting = "a leader"; len(unreachable) > 0 {
		slices.Sort(unreachable)
		cl.Awaiting = strings.Join(unreachable, " or ")
	}
	cl.Awaiting += ". Members and services will be listed once a majority has started"
}

// notAdmitted is the cause when no better one is known.
const notAdmitted = "The leader has not yet confirmed that this node started."

// whyNotAdmitted explains why a node that receives heartbeats from a majority is not admitted. st has the node's own links and alarms.
func whyNotAdmitted(st *api.Status) string {
	if slices.ContainsFunc(st.Alarms, func(a api.Alarm) bool { return a.Code == alarm.NotAdmitted.Code }) {
		return "The cluster refused this node. See the alarm " + alarm.NotAdmitted.Code + "."
	}
	var unreachable []string
	for _, m := range st.Members {
		up := slices.ContainsFunc(m.Links, func(l api.Link) bool { return l.State == "up" })
		if m.Vote && m.State != api.MemberSilent && len(m.Links) > 0 && !up {
			unreachable = append(unreachable, m.Name+" at "+m.Links[0].Address)
		}
	}
	leader := st.Member(st.Cluster.Leader)
	switch {
	case len(unreachable) > 0:
		return fmt.Sprintf("It receives heartbeats from %s, but cannot connect in the other direction. Check the firewall and the address. Behind NAT, readdress needs --reached-at for each member.",
			strings.Join(unreachable, " and "))
	case leader == nil:
		return "No leader is known yet. If this persists, check that the members can open TCP connections to each other."
	case len(leader.Links) > 0:
		return fmt.Sprintf("%s If this persists, check that %s can open a TCP connection to %s at %s.", notAdmitted, st.Node, leader.Name, leader.Links[0].Address)
	}
	return notAdmitted
}
