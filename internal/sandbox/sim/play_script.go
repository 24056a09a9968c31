package sim

import (
	"context"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
)

// script is the state of one run of Play. It applies the events, and follows where each service is served.
type script struct {
	wroteAlone bool // assumed of each pinned node whose service is down

	ctx  context.Context
	w    *world
	live *live

	health      map[onHost]decide.Health                // what a node reports, if it is known; otherwise it is ready
	behind      map[cluster.ServiceNo]cluster.MemberSet // replicas that do not catch up
	partitions  map[[2]int]bool
	rebooted    bool // a member has booted during the run
	allNodesOff bool // at some point of the run

	began         int64
	firstDecision uint64  // the last one before the events
	eventTimes    []int64 // so far
	tracks        map[cluster.ServiceNo]*track

	last      *state.State // see newest
	lastIndex int
}

type onHost struct {
	host    int
	service cluster.ServiceNo
}

// track is the history of one service.
type track struct {
	host     *host // that serves, or served last; nil: none
	ttl      time.Duration
	lostAt   int64 // when the current outage began; 0: there is none, or it has not been noticed yet
	before   string
	servedBy []string
	outages  int
	outage   time.Duration // of those that have ended
}

func newScript(ctx context.Context, w *world, l *live) *script {
	w.script = &script{ctx: ctx, w: w, live: l, health: map[onHost]decide.Health{}, behind: map[cluster.ServiceNo]cluster.MemberSet{},
		partitions: map[[2]int]bool{}, tracks: map[cluster.ServiceNo]*track{}}
	return w.script
}

func (s *script) track(n cluster.ServiceNo) *track {
	if s.tracks[n] == nil {
		s.tracks[n] = new(track)
	}
	return s.tracks[n]
}

// begin discards what happened before the first event.
func (s *script) begin() {
	s.began, s.firstDecision = s.w.t, s.newest().LastDecision
	s.giveUpWhereUnhealthy()
	for n, t := range s.tracks {
		if s.serving(n) {
			*t = track{host: t.host, ttl: t.ttl, before: t.host.name, servedBy: []string{t.host.name}}
		} else {
			*t = track{}
		}
	}
}

// staysUnhealthy reports whether a service is unhealthy on a node of the real cluster. A restart does not repair that.
func (s *script) staysUnhealthy(h *host, n cluster.ServiceNo) bool {
	if s.live == nil || s.live.state.Service(n) == nil {
		return false
	}
	return s.live.service(s.live.state.Service(n).Name).Unhealthy.Has(no(h.i))
}

// giveUpWhereUnhealthy lets such nodes hand their services over as soon as another node can take them.
func (s *script) giveUpWhereUnhealthy() {
	s.w.after(time.Second, s.giveUpWhereUnhealthy)
	for _, h := range s.w.hosts {
		for _, g := range h.gates {
			if spec := s.live.spec.Service(g.name); g.open && spec != nil && spec.OnFailure.Then == "failover" && s.staysUnhealthy(h, g.no) {
				h.post(decide.Health{Service: g.no, Unhealthy: true, GaveUp: "the service is unhealthy", Then: "failover"})
			}
		}
	}
}

func (s *script) serving(n cluster.ServiceNo) bool {
	t := s.track(n)
	return t.host != nil && t.lostAt == 0 && t.host.gate(n).open && t.host.gate(n).until > s.w.t
}

func (s *script) anyDown() bool {
	st := s.newest()
	for i := range st.Services {
		if v := &st.Services[i]; v.Lock.Epoch > 0 && !v.Stopped && !s.serving(v.No) {
			return true
		}
	}
	return false
}

// interrupted records that a host no longer serves. If its lease expired, the outage counts from the first event
// after the last renewal, as an outage in the benchmarks counts from the fault.
func (s *script) interrupted(h *host, n cluster.ServiceNo) {
	t := s.track(n)
	if t.host != h || t.lostAt != 0 {
		return
	}
	t.lostAt = s.w.t
	if g := h.gate(n); g.open && g.until <= s.w.t {
		t.lostAt = g.until
		for _, at := range s.eventTimes {
			if at >= g.until-int64(t.ttl) && at < t.lostAt {
				t.lostAt = at
			}
		}
	}
}

// opens is called before a gate opens for a new tenure.
func (s *script) opens(h *host, a decide.Extend) {
	s.serves(h, a.Service)
	s.track(a.Service).ttl = a.TTL
	if plan.NeverInSync(h.core.State().Compiled().Service(h.gate(a.Service).name)) {
		s.behind[a.Service] = ^cluster.MemberSet(0)
	}
	if report := s.healthOf(h, a.Service); !report.Unhealthy { // a standby that was still starting
		report.Ready = true
		s.health[onHost{h.i, a.Service}] = report
	}
}

func (s *script) serves(h *host, n cluster.ServiceNo) {
	t := s.track(n)
	if t.host != nil {
		s.interrupted(t.host, n)
		t.outages++
		t.outage += time.Duration(s.w.t - t.lostAt)
	}
	if t.host != h {
		t.servedBy = append(t.servedBy, h.name)
	}
	t.host, t.lostAt = h, 0
}

// restarted assumes that a restart in place repairs a failed service.
func (s *script) restarted(h *host, n cluster.ServiceNo) {
	if s.staysUnhealthy(h, n) {
		return
	}
	delete(s.health, onHost{h.i, n})
	if g := h.gate(n); g.open && s.track(n).host == h {
		s.serves(h, n)
	}
}

func (s *script) healthOf(h *host, n cluster.ServiceNo) decide.Health {
	if report, ok := s.health[onHost{h.i, n}]; ok {
		return report
	}
	st := h.core.State()
	v := st.Service(n)
	return decide.Health{Service: n, Ready: v == nil || !v.Stopped || st.Compiled().Service(v.Name).Run != "everywhere"}
}

func (s *script) apply(e step) {
	w := s.w
	s.eventTimes = append(s.eventTimes, w.t)
	h := w.hosts[e.member]
	switch e.verb {
	case dies:
		s.newest()
		for _, g := range h.gates {
			s.interrupted(h, g.no)
		}
		if h.paused {
			s.block(h, -1)
		}
		h.crash()
		h.reboot()
		s.allNodesOff = s.allNodesOff || !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.up && h.role == cluster.RoleNode })
	case hangs:
		if h.up && !h.paused {
			h.paused = true
			s.block(h, 1)
		}
	case returns:
		if h.paused {
			s.block(h, -1)
			h.resume()
			return
		}
		if h.life == 0 { // it was unreachable from the start
			h.reboot()
		}
		s.rebooted = true
		h.start()
	case cuts:
		s.cut(e.member, e.other)
	case isolates:
		for i := range w.hosts {
			s.cut(e.member, i)
		}
	case heals:
		for pair := range s.partitions {
			w.link(pair[0], pair[1]).cut--
			w.link(pair[1], pair[0]).cut--
		}
		clear(s.partitions)
	case fails:
		s.failService(e.service)
	}
}

// block stops or resumes all traffic of a host that hangs. It is independent of partitions.
func (s *script) block(h *host, by int) {
	for i := range s.w.hosts {
		s.w.link(h.i, i).cut += by
		s.w.link(i, h.i).cut += by
	}
}

func (s *script) cut(a, b int) {
	if pair := [2]int{min(a, b), max(a, b)}; a != b && !s.partitions[pair] {
		s.partitions[pair] = true
		s.w.link(a, b).cut++
		s.w.link(b, a).cut++
	}
}

// failService lets a service fail beyond its restart limit on the node that serves it. Without such a node, nothing happens.
func (s *script) failService(name string) {
	n := s.newest().ServiceByName(name).No
	if !s.serving(n) {
		return
	}
	h := s.track(n).host
	s.interrupted(h, n)
	report := decide.Health{Service: n, Unhealthy: true}
	s.health[onHost{h.i, n}] = report
	report.GaveUp, report.Then = "the service failed", s.live.spec.Service(name).OnFailure.Then
	h.post(report)
}
