package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// addOtherNodes adds what only the other nodes of this site know.
func addOtherNodes(st *api.Status, others map[string]*api.Status) {
	otherVolumes(st, others)
	for _, m := range st.Members {
		alarmsOf(st, m.Name, others[m.Name])
	}
	for i := range st.Services {
		if sv := &st.Services[i]; sv.Note == "" && sv.Active != "" {
			if o := others[sv.Active]; o != nil && o.Service(sv.Name) != nil && sv.State == api.StateFailed {
				sv.Note = o.Service(sv.Name).Note
			}
		}
	}
}

// alarmsOf adds the alarms that stand on another node, and says which one told them. What several tell is shown once.
func alarmsOf(st *api.Status, node string, other *api.Status) {
	if other == nil {
		return
	}
	for _, a := range other.Alarms {
		a.Text, a.Remedy = saidBy(node, a.Text), saidBy(node, a.Remedy)
		if a.Member != "" && a.Member != node || slices.ContainsFunc(st.Alarms, func(have api.Alarm) bool {
			return have.Code == a.Code && have.Object == a.Object && (have.Text == a.Text || alarm.OfMember(a.Code))
		}) {
			continue
		}
		a.Member = node
		st.Alarms = append(st.Alarms, a)
	}
}

// saidBy names another node wherever its text refers to itself. The reader would take "this node" for the local one.
// What follows a colon is left unchanged, because it can be a quotation from any node or program.
func saidBy(node, text string) string {
	own, _, _ := strings.Cut(text, ": ")
	return strings.NewReplacer("this node", "node "+node, "this member", "member "+node).Replace(own) + text[len(own):]
}

func (in *inputs) addAlarms(st *api.Status) {
	acks := AcksOf(in.cluster.State())
	for _, a := range in.alarms {
		if !a.Listed {
			continue
		}
		out := api.Alarm{Code: a.Code, Severity: a.Severity, Object: a.Object, Since: api.At(a.Since), Text: a.Text, Remedy: a.Remedy, Member: st.Node}
		for _, k := range acks {
			if k.Covers(a.Code, a.Object, a.Since) {
				out.AckedBy = k.Who
			}
		}
		st.Alarms = append(st.Alarms, out)
	}
}

func (in *inputs) addCluster(out *api.Status) {
	c := in.cluster
	s := c.State()
	view := c.View()
	t := s.Timing()
	out.Cluster = api.Cluster{Name: s.Name, ID: s.ClusterID, Profile: t.Profile, LeaseMs: api.Ms(t.TTL), SpecVersion: s.Spec.N, FeatureLevel: s.FeatureLevel}
	if n := c.Leader(); n != 0 {
		out.Cluster.Leader = s.MemberName(n)
	}
	heard, total, needed, ok := c.Quorum()
	out.Cluster.Votes = api.Votes{Heard: heard, Total: total, Needed: needed}
	out.Cluster.Quorum = ok
	for i := range s.Members {
		if m := &s.Members[i]; !m.Removed {
			out.Members = append(out.Members, MemberStatus(c.Snapshot, m))
		}
	}
	if !ok {
		out.Cluster.Awaiting = Awaiting(c.Snapshot, needed, total)
		out.Cluster.QuorumLostAt = api.At(out.At.Add(-c.QuorumLost()).Round(100 * time.Millisecond))
	} else if !c.Joined() {
		out.Cluster.NotAdmitted = notAdmitted
	}
	out.Cluster.Partitions = partitionsOf(view)
	for i := range s.Services {
		sv := reportService(c, view, &s.Services[i], in.services[s.Services[i].Name].lastMove)
		if lost := out.Cluster.QuorumLostAt; sv.State == api.StateFailed && sv.Active == "" && lost.After(sv.Since.Time) {
			sv.Since = lost
		}
		out.Services = append(out.Services, sv)
	}
	out.Cluster.Protection = claim.Cluster{SpareVote: claim.Current(hasSpareVote(c, view, c.Self())), Admitted: claim.Current(c.Joined()),
		SmallStandby: ok && total < state.MinVoters && out.IsStandbySite()}.Protection().String()
}

// Awaiting says whom a group without a quorum waits for, and how many.
func Awaiting(c *snapshot.Snapshot, needed, total int) string {
	return fmt.Sprintf("%s (%d of %d votes needed)", missing(c), needed, total)
}

// missing are the voters that are not heard: any of them may bring the quorum back.
func missing(c *snapshot.Snapshot) string {
	var names []string
	for i := range c.State().Members {
		m := &c.State().Members[i]
		if !m.Removed && c.State().Group.IsVoter(m.No) && m.No != c.Self() && !c.Alive(m.No) {
			names = append(names, m.Name)
		}
	}
	return strings.Join(names, " or ")
}

// votesPending reports whether members are about to be given a vote. With fewer than three members, only the first one votes.
func votesPending(st *state.State) bool {
	r := st.VoteRolesInForce()
	return (r.Voters|r.Others).Len() >= state.MinVoters && !membership.HasItsVoters(st)
}

func MemberStatus(c *snapshot.Snapshot, m *state.Member) api.Member {
	out := api.Member{Name: m.Name, Role: m.Role.String(), Site: m.Site, State: api.MemberUp, Vote: c.State().Group.IsVoter(m.No), Leader: c.Leader() == m.No,
		Version: m.Version, NodeID: m.ID.String()}
	if len(m.Addrs) > 0 {
		out.Advertise, out.ReachedAt = m.Addrs[0], membership.LocationOf(m).PublicOf(m.Addrs[0])
	}
	age := c.Age(m.No)
	out.HeardMs = api.Ms(age)
	switch {
	case m.No == c.Self():
		out.HeardMs = 0
	case age == plan.Never:
		out.HeardMs, out.State = api.Ms(-time.Millisecond), api.MemberSilent
	case age >= c.State().Timing().Kick:
		out.State = api.MemberSilent
	}
	out.ShutDown, out.StoppedRun = out.State == api.MemberSilent && c.ShutDown(m.No), uint64(c.StoppedRun(m.No))
	if out.State == api.MemberUp {
		switch {
		case m.Drained && HoldsAny(c, m.No):
			out.State = api.MemberDraining
		case m.Drained:
			out.State = api.MemberDrained
		case !out.Vote && (c.State().Group.Admission(m.No).Inc == 0 || votesPending(c.State())):
			out.State = api.MemberJoining
		}
	}
	if m.Drained {
		out.Operator = &api.OperatorState{State: "drained", By: m.Who}
	}
	return out
}

func HoldsAny(c *snapshot.Snapshot, n cluster.MemberNo) bool {
	for i := range c.State().Services {
		if s := &c.State().Services[i]; s.Lock.Holder.Node == n && !s.Stopped {
			return true
		}
	}
	return false
}

func addLinks(st *api.Status, ls []link.LinkState) {
	for i := range st.Members {
		for _, l := range ls {
			if l.Peer.String() == st.Members[i].NodeID {
				state := "down"
				if l.Up {
					state = "up"
				}
				st.Members[i].Links = append(st.Members[i].Links, api.Link{Address: l.Via.String(), From: l.Local.String(), RTTMs: api.Ms(l.RTT), State: state})
			}
		}
	}
}

// addHealth adds to the status what the members say of themselves.
func addHealth(c *snapshot.Snapshot, st *api.Status, all []membership.Health) {
	for _, h := range all {
		if m := st.Member(c.State().MemberName(h.Member)); m != nil && h.Known {
			m.ClockOffsetMs = api.Ms(h.ClockOffset)
		}
	}
}
