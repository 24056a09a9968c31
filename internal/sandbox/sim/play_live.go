package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// live is the real cluster, reduced to one site. All runs share it, and none changes it.
type live struct {
	in          *api.SimulationInput
	summary     decide.Summary
	state       *state.State
	snapshot    []byte         // of state
	next        *state.Command // applies the spec of the request; nil: there is none
	final       *state.State   // state after next
	spec        *cluster.Spec  // of final, but with the services of the other site
	unconfirmed []string       // services that wait for a confirmation from the other site (T5)
	away        []string       // services that the other site owns
}

func load(in *api.SimulationInput) (*live, error) {
	l := &live{in: in}
	st, err := state.Restore(in.State)
	if err == nil {
		err = json.Unmarshal(in.Summary, &l.summary)
	}
	if err == nil {
		l.spec = cmp.Or(st.Compiled(), new(cluster.Spec))
		if len(in.Spec) > 0 {
			l.spec, err = cluster.DecodeSpec(in.Spec)
		}
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeFailed, What: "cannot read the state that " + in.Node + " returned", Why: err.Error(), Do: "use the same version of hanode as that node"}
	}
	switch {
	case !l.summary.Quorum:
		return nil, &api.Error{Code: api.CodeNoQuorum, What: "cannot simulate without a quorum",
			Why: in.Node + " does not know what the unreachable members are doing, and its state may be out of date", Do: "run the command on a node that has a quorum"}
	case l.summary.Leader == 0 || l.summary.Unreachable.Has(l.summary.Leader):
		return nil, api.Refusal("simulation refused", "the cluster is electing a leader", "try again in a few seconds")
	}
	for i := range st.Services {
		if s := &st.Services[i]; s.Rewind.Running() {
			return nil, api.Refusal("simulation refused", s.Name+" is being rewound, which is not simulated", "try again when the rewind has finished")
		}
	}
	st.Guests, st.Arbiter = nil, nil
	st.Services = slices.DeleteFunc(st.Services, func(s state.Service) bool {
		if s.Lock.Ticket.Elsewhere() {
			l.away = append(l.away, s.Name)
		}
		return s.Lock.Ticket.Elsewhere()
	})
	for i := range st.Services {
		s := &st.Services[i]
		t := s.Lock.Ticket
		if !t.Holds() {
			continue
		}
		if t.Sure&^l.summary.Unreachable == 0 {
			l.unconfirmed = append(l.unconfirmed, s.Name)
		}
		// This ticket never expires, but a node that returns still needs a confirmation for each service.
		s.Lock.Ticket = ticket.Record{Phase: ticket.Here, Other: t.Other, Term: t.Term, Rev: t.Rev, Sure: t.Sure}
	}
	if st.Compiled() != nil {
		if st.Spec.Compiled, err = l.oneSite(st.Compiled()); err != nil {
			return nil, err
		}
	}
	l.snapshot = st.Snapshot()
	l.state, l.final = st.Clone(), st.Clone()
	if len(in.Spec) > 0 {
		return l, l.prepareSpec()
	}
	return l, nil
}

// oneSite encodes a spec without the services of the other site.
func (l *live) oneSite(spec *cluster.Spec) ([]byte, error) {
	local := *spec
	local.Services = nil
	for _, s := range spec.Services {
		if !slices.Contains(l.away, s.Name) {
			s.Home = ""
			local.Services = append(local.Services, s)
		}
	}
	return local.Encode()
}

func (l *live) prepareSpec() error {
	compiled, err := l.oneSite(l.spec)
	if err != nil {
		return err
	}
	apply := &state.SpecApply{Base: l.state.Spec.N, Compiled: compiled}
	for i := range l.state.Services {
		if name := l.state.Services[i].Name; l.spec.Service(name) == nil {
			apply.Remove = append(apply.Remove, name)
		}
	}
	l.next = &state.Command{Who: "operator", At: l.in.At.UnixMilli(), SpecApply: apply}
	o, err := l.final.Apply(1, l.next)
	if err = cmp.Or(err, o.Err()); err != nil {
		return api.Refusal("simulation refused because the cluster would not accept the spec", err.Error(), "check the file with hanode apply --plan")
	}
	return nil
}

func (l *live) longestLease() time.Duration {
	ttl := max(l.state.Timing().TTL, l.final.Timing().TTL)
	for i := range l.state.Services {
		ttl = max(ttl, l.state.Services[i].Lock.TTLMax)
	}
	return ttl
}

// settleTime is how long the cluster gets to react to an event. Its slowest reaction, to the loss of the witness, takes 5 s.
func (l *live) settleTime() time.Duration { return max(10*time.Second, 6*l.longestLease()) }

func (l *live) longestColdStart() (d time.Duration) {
	for i := range l.spec.Services {
		d = max(d, l.spec.Services[i].ColdStartWait)
	}
	return min(d, maxDuration)
}

func (l *live) service(name string) *decide.ServiceSummary { return findService(&l.summary, name) }

func findService(s *decide.Summary, name string) *decide.ServiceSummary {
	for i := range s.Services {
		if s.Services[i].Name == name {
			return &s.Services[i]
		}
	}
	return nil
}

func (l *live) names(set cluster.MemberSet) string {
	var names []string
	for _, n := range set.List() {
		names = append(names, l.state.MemberName(n))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

// cutFrom returns the running members that a partition separates from one member.
func (l *live) cutFrom(n cluster.MemberNo) (out cluster.MemberSet) {
	for _, pair := range l.summary.Partitions {
		if both := cluster.SetOf(pair[:]...); both.Has(n) {
			out |= both.Without(n)
		}
	}
	return out
}

// behind returns the reachable nodes whose replica of a service is not in sync, for another reason than a partition.
func (l *live) behind(s *state.Service) cluster.MemberSet {
	if !s.Lock.Data || l.service(s.Name).Active == 0 && !s.Stopped {
		return 0
	}
	return s.Lock.Eligible &^ s.Lock.InSync &^ l.summary.Unreachable &^ l.cutFrom(s.Lock.Holder.Node)
}

// rebuild makes the world a copy of the live cluster. Each member continues its real incarnation, so the active nodes
// keep their epochs. The members first exchange heartbeats, then take up their leases, and only then elect the leader.
// In any other sequence, they would react to failures that have not happened.
func (s *script) rebuild() {
	w, l := s.w, s.live
	w.wallBase = l.in.At.UnixMilli()
	for i := range l.state.Members {
		m := &l.state.Members[i]
		h, admitted := w.newHost(m.Name, m.Role), l.state.Group.Admission(m.No)
		h.id, h.inc, h.boot, h.gone, h.snap, h.wallOff = m.ID, admitted.Inc, admitted.Boot, m.Removed, l.snapshot, 0
		h.offset += int64(2 * uptime)
		w.hosts = append(w.hosts, h)
		if l.state.Group.IsVoter(m.No) {
			w.raft.voters = append(w.raft.voters, i)
		}
	}
	s.connect()
	for i := range l.state.Services {
		s.copyService(&l.state.Services[i])
	}
	renew := l.state.Timing().Renew
	heartbeats, leases, election := 2*renew, 100*time.Millisecond+3*renew, time.Second+2*l.longestLease()
	up := uptime
	if l.summary.Unreachable != 0 && l.summary.LeaderUp > 0 && w.o.Seed%2 == 0 { // a leader that has just started prefers a node that returns
		up = min(up, max(l.summary.LeaderUp-heartbeats-leases-election-renew, 0)) // the rebuild itself must not age it
	}
	var running []*host
	for _, h := range w.hosts {
		if h.gone || l.summary.Unreachable.Has(no(h.i)) {
			continue
		}
		running = append(running, h)
		h.up, h.life, h.orders = true, 1, map[uint64]string{}
		h.core = decide.New(decide.Config{ID: h.id, Role: h.role, Inc: h.inc, Boot: h.boot, Version: "sim"}, h.now().Add(-up), l.state.Clone())
		h.raft.timeout = w.between(raftT, 2*raftT)
	}
	for _, h := range running {
		h.tick()
	}
	s.runFor(heartbeats)
	for _, h := range running {
		h.carry(h.core.Restore(h.now(), l.state.Clone()))
		h.again()
	}
	for i := range l.state.Services {
		// A lease that has ended in reality must not begin again here.
		v := &l.state.Services[i]
		if n := v.Lock.Holder.Node; n != 0 && l.service(v.Name).Active == 0 && !v.Stopped {
			w.hosts[n-1].step(decide.Lapsed{Service: v.No, Epoch: v.Lock.Epoch})
		}
	}
	w.after(0, w.volumeLoop)
	s.runFor(leases)
	leader := w.hosts[l.summary.Leader-1]
	w.candidate(leader, true)
	// This command changes nothing, but makes the active nodes read the log again: they may be serving without the witness.
	w.order(leader, &state.Command{Who: "operator", MemberSet: &state.MemberSet{Name: leader.name}})
	for _, h := range running {
		h.raft.contact = w.t
	}
	w.after(0, w.raftLoop)
	if slices.ContainsFunc(l.final.Services, func(v state.Service) bool { return v.Lock.Ticket.Holds() }) {
		for _, h := range w.hosts {
			s.confirmTickets(h)
		}
	}
	s.runFor(election + w.between(0, renew))
}

// confirmTickets plays a second site that confirms every ticket when a node asks (T5). Each confirmation is a separate log
// entry, so their order can decide between services that compete for a node.
func (s *script) confirmTickets(h *host) {
	s.w.after(s.w.between(ticket.AskEvery/2, ticket.AskEvery), func() { s.confirmTickets(h) })
	if !h.up || h.paused {
		return
	}
	for _, errand := range h.core.Errands(h.now()) {
		reply := decide.Answered{Errand: errand}
		for _, q := range errand.Questions {
			reply.Answers = append(reply.Answers, ticket.Answer{Yes: q.Want == ticket.Ack, Phase: ticket.Away, Word: q.Word})
		}
		h.step(reply)
	}
}

// uptime is how long the simulated daemons have been running, so that none behaves as it does after a cold start.
const uptime = 24 * time.Hour

// connect creates the links, with the measured round-trip times and the current partitions.
func (s *script) connect() {
	w, l := s.w, s.live
	w.growLinks()
	for i, from := range w.hosts {
		for j, to := range w.hosts {
			link := w.link(i, j)
			link.loss, link.dup = 0, 0
			// Only the times from one node are known. Between two other members, the longer of their times is assumed.
			if rtt := max(l.in.RTTMs[from.name], l.in.RTTMs[to.name]).D(); rtt > 0 {
				link.delay, link.jitter = rtt*2/5, rtt/5
			}
		}
	}
	for _, pair := range l.summary.Partitions {
		s.cut(int(pair[0])-1, int(pair[1])-1)
	}
}

// copyService takes over what the nodes report about a service.
func (s *script) copyService(v *state.Service) {
	real := s.live.service(v.Name)
	s.behind[v.No] = s.live.behind(v)
	nodes := v.Lock.Eligible.With(v.Lock.Holder.Node).Without(0) // the holder may have been removed from the node list
	for _, n := range (nodes &^ s.live.summary.Unreachable &^ s.live.cutFrom(s.live.summary.Self) &^ v.Side.Excluded).List() {
		s.health[onHost{int(n) - 1, v.No}] = decide.Health{Service: v.No, Ready: real.Ready.Has(n), Unhealthy: real.Unhealthy.Has(n), FenceDoubt: real.FenceDoubt.Has(n),
			VerifyFailed: real.VerifyFailed.Has(n)}
		s.w.hosts[n-1].volume(v.No).fs.failed = real.Unusable.Has(n)
	}
	if real.Active != 0 {
		return
	}
	if v.Lock.Sticky && v.Lock.Data && s.wroteAlone {
		s.w.hosts[v.Lock.Holder.Node-1].volume(v.No).flag = v.Lock.Gen
	}
	// After a power loss, the replica with the most data is promoted. Where that is not known yet, the runs differ.
	for _, n := range v.Lock.InSync.List() {
		last := op{pos: cluster.Position{Epoch: v.Lock.Epoch, Gen: v.Lock.Gen, Seq: 1 + s.w.rng.Uint64N(2)}}
		if i := slices.IndexFunc(real.Durable, func(d lock.Durable) bool { return d.Node.Node == n }); i >= 0 && len(real.Durable) == v.Lock.InSync.Len() {
			last.pos = cluster.Position{Epoch: real.Durable[i].Epoch, Gen: real.Durable[i].Gen, Seq: real.Durable[i].Seq}
		}
		replica := s.w.hosts[n-1].volume(v.No)
		replica.ops, replica.disk = []op{last}, 1
	}
}

// differences describes how the simulated status differs from the real one. It is empty if they are the same.
func (s *script) differences() string {
	l := s.live
	observer := s.w.hosts[l.summary.Self-1]
	real, got := &l.summary, observer.core.Summarize(observer.now(), observer.wall())
	var out []string
	compare := func(what string, real, simulated any) {
		if real != simulated {
			out = append(out, fmt.Sprintf("%s: %v in the cluster, %v in the simulation", what, real, simulated))
		}
	}
	member := func(n cluster.MemberNo) string { return l.names(cluster.SetOf(n).Without(0)) }
	compare("quorum", real.Quorum, got.Quorum)
	compare("leader", member(real.Leader), member(got.Leader))
	compare("unreachable members", l.names(real.Unreachable), l.names(got.Unreachable))
	for i := range l.state.Services {
		name := l.state.Services[i].Name
		a, b := l.service(name), findService(&got, name)
		compare("active node of "+name, member(a.Active), member(b.Active))
		compare("epoch of "+name, a.Epoch, b.Epoch)
		compare("in-sync replicas of "+name, l.names(a.InSync), l.names(b.InSync))
		compare(name+" is serving without the witness", a.Sticky, b.Sticky)
		compare(name+" is held", a.Held, b.Held)
		compare(name+" is stopped", a.Stopped, b.Stopped)
		compare(name+" is moving", a.Moving, b.Moving)
		compare("outlook of "+name, cmp.Or(a.Outlook, "none"), cmp.Or(b.Outlook, "none"))
	}
	const most = 3
	if len(out) > most {
		out = append(out[:most], fmt.Sprintf("and %d more", len(out)-most))
	}
	return strings.Join(out, "; ")
}

// applySpec commits the spec of the request, and lets the cluster react to it.
func (s *script) applySpec() {
	command := *s.live.next
	s.w.order(s.w.hosts[s.live.summary.Leader-1], &command)
	s.runFor(3*time.Second + 4*s.live.longestLease())
	if s.newest().Spec.N != s.live.final.Spec.N {
		s.w.fail("the spec was not committed")
	}
}

// newest returns the most recent state that a running member has. If none runs, it is the state at the last power loss.
func (s *script) newest() *state.State {
	for _, h := range s.w.hosts {
		if h.up && h.raft.applied >= s.lastIndex {
			s.last, s.lastIndex = h.core.State(), h.raft.applied
		}
	}
	return s.last
}
