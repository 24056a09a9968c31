package ui

import (
	"cmp"
	"slices"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
)

// ServingNodes returns the nodes of this site that are known to serve the clients of a service.
func ServingNodes(s *api.Status, v *api.Service) []string {
	switch {
	case !health.Of(s, v).ServedHere():
		return nil
	case v.Run != "everywhere":
		return []string{v.Active}
	}
	return readyOn(v)
}

// readyOn returns the nodes on which a service that runs everywhere is ready.
func readyOn(v *api.Service) []string {
	if len(v.ServedBy) == 0 && v.State == api.StateActive && v.Protection == api.Protected { // an older daemon
		return v.Nodes
	}
	return v.ServedBy
}

// RoleOn says what a node is to a service. It is green only if the node is known to serve clients, and empty if the
// service cannot run there.
func RoleOn(s *api.Status, v *api.Service, node string) Word {
	m := s.Member(node)
	switch {
	case !slices.Contains(v.Nodes, node):
		return Word{}
	case m == nil:
		return Word{"not joined", "warn"}
	case s.Source == api.SourceLastKnown && node == v.Active:
		return Word{"was active", ""}
	case s.Source == api.SourceLastKnown:
		return Word{"unknown", ""}
	case slices.Contains(ServingNodes(s, v), node):
		return Word{"serving", "good"}
	case m.State == api.MemberSilent || m.State == api.MemberDown:
		return Word{MemberState(m.State), "bad"}
	case v.State == api.StateStopped || v.State == api.StateAway:
		return Word{"idle", ""}
	case node == v.Active && incident.ClientsOf(s, v) == api.ClientsUnknown:
		return Word{"unknown", "warn"}
	case node == v.Active && (v.State == api.StateStarting || v.State == api.StateMoving || v.State == api.StateStopping):
		return Word{v.State, "warn"}
	case node == v.Active && incident.CommitsBlocked(v):
		return Word{"reads only", "bad"}
	case node == v.Active, v.Run == "everywhere" && (len(v.ServedBy) > 0 || v.Protection == api.Down):
		return Word{"not serving", "bad"}
	case v.Run == "everywhere":
		return Word{"unknown", ""}
	case m.State != api.MemberUp:
		return Word{m.State, "warn"}
	case slices.ContainsFunc(v.Avoids, func(a api.Avoided) bool { return a.Node == node }):
		return Word{"avoided", "warn"}
	case node != v.Standby || !s.Cluster.Quorum:
		return Word{"idle", ""}
	}
	if state := StandbyState(s, v); state != "" && state != "ready" {
		return Word{"standby " + clean(state), "warn"}
	}
	return Word{"standby", ""}
}

// ServiceActions returns the names of the actions that fit the state of a service, the most likely one first.
// Each of them needs a quorum. The daemon still decides whether an action is safe.
func ServiceActions(s *api.Status, v *api.Service) (names []string) {
	reachable := func(node string) bool {
		m := s.Member(node)
		return node != v.Active && m != nil && m.State == api.MemberUp
	}
	switch {
	case !s.Cluster.Quorum, v.State == api.StateAway:
		return nil
	case v.Operator != nil && v.Operator.State == "stopped" || v.State == api.StateStopped:
		names = []string{"start"}
	case v.Run == "everywhere" && v.State != api.StateFailed:
		names = []string{"restart", "stop"}
	case v.Active == "" && v.Run != "everywhere":
		names = []string{"clear", "stop"}
	case v.State == api.StateHeld || v.State == api.StateFailed:
		names = []string{"clear", "restart", "stop"}
	default:
		if slices.ContainsFunc(v.Nodes, reachable) {
			names = append(names, "switchover")
		}
		if len(v.Nodes) > 0 && reachable(v.Nodes[0]) {
			names = append(names, "failback")
		}
		if slices.Contains(v.ProtectionReasons, api.ReasonHeld) {
			names = append([]string{"clear"}, names...)
		}
		names = append(names, "restart", "stop")
	}
	if slices.Contains(v.ProtectionReasons, api.ReasonApprovalNeeded) && v.State != api.StateActive {
		names = append([]string{"approve", "decline"}, names...)
	}
	if v.State == api.StateFailed && v.Active == "" && v.Run != "everywhere" {
		names = append(names, "force")
	}
	if v.SwitchoverAt != nil {
		names = append(names, "call-off")
	}
	if len(v.Avoids) > 0 {
		names = append(names, "allow")
	}
	switch {
	case v.State == api.StateStopped:
	case v.PausedUntil.IsZero():
		names = append(names, "pause")
	default:
		names = append(names, "resume")
	}
	return names
}

// Loss is what would happen if one member failed now.
type Loss struct {
	Member  string
	Summary Word            // a sentence
	Groups  []LossGroup     // the services by effect, the worst first; empty if the effect cannot be known
	Effects map[string]Word // by service
}

// LossGroup is the services on which a loss has the same effect.
type LossGroup struct {
	Effect   Word
	Services []string
}

// LossOf derives the effect of losing a member from the votes and from the outlook that the daemon reports for each service.
// It returns nil if there is no such member.
func LossOf(s *api.Status, member string) *Loss {
	m := s.Member(member)
	if m == nil {
		return nil
	}
	l, name := &Loss{Member: member, Effects: map[string]Word{}}, clean(member)
	switch {
	case s.Source == api.SourceLastKnown:
		l.Summary.Text = "The effect of losing " + name + " is unknown, because the cluster is not responding."
		return l
	case m.State == api.MemberSilent || m.State == api.MemberDown:
		l.Summary = Word{name + " is already " + MemberState(m.State) + ".", "bad"}
		return l
	case !s.Cluster.Quorum:
		l.Summary.Text = "The effect of losing " + name + " is unknown, because there is no quorum."
		return l
	}
	spare := s.Cluster.Votes.Heard - s.Cluster.Votes.Needed // votes that could still be lost afterwards
	if m.Vote {
		spare--
	}
	var down, moved, unsure int64
	for i := range s.Services {
		v := &s.Services[i]
		effect := effectOfLoss(s, v, m, spare)
		l.Effects[v.Name] = effect.Word
		switch {
		case effect.Tone == "bad":
			down++
		case effect.moves:
			moved++
		case effect.unsure:
			unsure++
		}
		at := slices.IndexFunc(l.Groups, func(g LossGroup) bool { return g.Effect == effect.Word })
		if at < 0 {
			at, l.Groups = len(l.Groups), append(l.Groups, LossGroup{Effect: effect.Word})
		}
		l.Groups[at].Services = append(l.Groups[at].Services, v.Name)
	}
	slices.SortStableFunc(l.Groups, func(a, b LossGroup) int { return cmp.Compare(ToneRank(b.Effect.Tone), ToneRank(a.Effect.Tone)) })
	l.Summary.Text = "If " + name + " fails, "
	if spare < 0 {
		l.Summary.Text += "the cluster loses its quorum, and "
	}
	switch {
	case down > 0:
		l.Summary = Word{l.Summary.Text + count(down, "service") + " will be down.", "bad"}
	case unsure > 0:
		l.Summary = Word{l.Summary.Text + count(unsure, "service") + " may stop.", "warn"}
	case moved > 0:
		l.Summary.Text += count(moved, "service") + " will fail over automatically."
	default:
		l.Summary.Text += "no service will be interrupted."
	}
	return l
}

// ToneRank orders tones from good to bad.
func ToneRank(tone string) int { return slices.Index([]string{"good", "", "warn", "bad"}, tone) }

type lossEffect struct {
	Word
	moves, unsure bool
}

func effectOfLoss(s *api.Status, v *api.Service, m *api.Member, spareVotes int) lossEffect {
	plainly := func(text, tone string) lossEffect { return lossEffect{Word: Word{text, tone}} }
	outlook, everywhere := v.EffectiveOutlook(), v.Run == "everywhere"
	switch clients := incident.ClientsOf(s, v); {
	case v.State == api.StateAway:
		return plainly("at another site", "")
	case clients == api.ClientsNone:
		return plainly("stopped", "")
	case clients == api.ClientsUnknown:
		return lossEffect{Word: Word{"unknown", "warn"}, unsure: true}
	case clients != api.ClientsServed:
		return plainly("not serving now", "")
	case everywhere && slices.Equal(ServingNodes(s, v), []string{m.Name}):
		return plainly("DOWN: no other node serves it", "bad")
	case everywhere && len(ServingNodes(s, v)) == 0:
		return lossEffect{Word: Word{"unknown", "warn"}, unsure: true}
	case everywhere && spareVotes < 0:
		return lossEffect{Word: Word{`keeps running, unless on_partition is "stop"`, "warn"}, unsure: true}
	case everywhere && slices.Contains(ServingNodes(s, v), m.Name):
		return plainly(api.OthersGoOn, "")
	case everywhere:
		return plainly("not affected", "")
	case v.Active == m.Name && outlook == api.OutlookFailover:
		return lossEffect{Word: Word{clean(v.IfActiveFails), "warn"}, moves: true}
	case v.Active == m.Name:
		return plainly(orDash(v.IfActiveFails), "bad")
	case spareVotes < 0 && v.PinnedTo != "":
		return plainly("keeps running without a quorum", "warn")
	case spareVotes < 0 && slices.Contains(v.ProtectionReasons, api.ReasonWitnessLost):
		// An older daemon does not say whether the service has been pinned to its node.
		return lossEffect{Word: Word{`keeps running, unless witness_lost is "hold"`, "warn"}, unsure: true}
	case spareVotes < 0:
		return plainly("DOWN: no quorum", "bad")
	case v.CommitsNeed(m.Name):
		return plainly("commits are blocked", "bad")
	case v.Standby == m.Name:
		return plainly("keeps running, loses its standby", "warn")
	case spareVotes == 0 && m.Vote:
		return plainly("keeps running, cannot fail over", "warn")
	}
	return plainly("not affected", "")
}
