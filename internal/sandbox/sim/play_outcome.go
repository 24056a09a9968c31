package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
)

// outcome is the state of one service at the end of one run.
type outcome struct {
	api.SimulatedOutcome
	before  string
	outage  time.Duration // negative: none has ended
	whyDown string
}

// key is equal for outcomes that differ only in their timing.
func (o *outcome) key() string {
	return fmt.Sprint(o.Result, o.ServedBy, o.Unhealthy, o.DataLoss, o.IfActiveFails, o.whyDown, o.OtherSite)
}

// maxDecisions is how many of the last decisions explain an outcome.
const maxDecisions = 4

func (s *script) outcomes() map[string]outcome {
	st, out := s.newest(), map[string]outcome{}
	summaries := map[*host]*decide.Summary{}
	for i := range st.Services {
		v := &st.Services[i]
		spec, t := st.Compiled().Service(v.Name), s.track(v.No)
		o := outcome{before: t.before, outage: -1}
		o.ServedBy, o.Outlook = t.servedBy, api.OutlookNone
		for _, d := range st.Decisions {
			if d.ID <= s.firstDecision || d.Service != v.Name || d.Kind == "hold" && v.Lock.Held && !s.serving(v.No) { // whyDown repeats that
				continue
			}
			o.Why = append(o.Why, d.Sentence)
			if d.Lost != "" && (v.Lock.Data || claim.ReplicatesItself(spec) || spec != nil && len(spec.Disks) > 0) {
				o.DataLoss = d.Lost
			}
		}
		switch {
		case v.Stopped:
			o.Result = api.SimulatedStopped
		case spec.Run == "everywhere":
			s.everywhere(v, &o)
		case !s.serving(v.No):
			o.Result, o.Outlook, o.whyDown = api.SimulatedDown, api.OutlookDown, s.whyDown(v)
			o.Why = append(o.Why, o.whyDown)
		default:
			h := t.host
			if summaries[h] == nil {
				summary := h.core.Summarize(h.now(), h.wall())
				summaries[h] = &summary
			}
			after := findService(summaries[h], v.Name)
			o.Result, o.Active, o.Unhealthy = t.result(), h.name, s.healthOf(h, v.No).Unhealthy
			if o.Result == api.SimulatedFailover && slices.ContainsFunc(s.live.in.VerifyFailures, func(f api.VerifyFinding) bool { return f.Service == v.Name && f.Member == h.name }) {
				o.Unhealthy = true
			}
			if d := s.live.final.FailedStart(spec, h.name); d != nil && o.Result == api.SimulatedFailover {
				o.Unhealthy, o.Why = true, append([]string{d.Sentence}, o.Why...)
			}
			o.Outlook, o.IfActiveFails = api.Outlook(after.Fate), after.Outlook
			if t.outages > 0 {
				o.outage = t.outage
			}
		}
		o.OtherSite = s.dependsOnOtherSite(v, &o)
		o.Why = o.Why[max(0, len(o.Why)-maxDecisions):]
		out[v.Name] = o
	}
	return out
}

// dependsOnOtherSite says how the second site, which is not simulated, could change an outcome. It returns "" if it could not.
func (s *script) dependsOnOtherSite(v *state.Service, o *outcome) string {
	spec := s.live.spec.Service(v.Name)
	switch other := spec.OtherSite(); {
	case other == "" || v.Stopped:
	case spec.SiteFailover == "automatic" && (o.Result == api.SimulatedDown || o.outage > spec.TicketTime()/2):
		return "this site stops serving, so " + other + " may take over automatically (see hanode site status)"
	case o.Active != "" && (s.allNodesOff || slices.Contains(s.live.unconfirmed, v.Name)):
		return o.Active + " starts the service only after " + other + " or the arbiter has confirmed that it does not run there"
	}
	return ""
}

// result classifies a service that is served at the end.
func (t *track) result() string {
	switch {
	case t.before == "":
		return api.SimulatedStarted
	case t.host.name != t.before:
		return api.SimulatedFailover
	case t.outages > 0:
		return api.SimulatedRestarted
	}
	return api.SimulatedUninterrupted
}

// everywhere is the outcome of a service that needs no lease.
func (s *script) everywhere(v *state.Service, o *outcome) {
	o.Result, o.Outlook = api.SimulatedUninterrupted, api.OutlookOthersContinue
	for _, n := range v.Lock.Eligible.List() {
		if h := s.w.hosts[n-1]; h.up && !h.paused && !s.healthOf(h, v.No).Unhealthy && h.core.Barred(v.No) == "" {
			o.ServedBy = append(o.ServedBy, h.name)
		}
	}
	if len(o.ServedBy) == 0 {
		o.Result, o.Outlook, o.Why = api.SimulatedDown, api.OutlookDown, []string{"none of its nodes is running and healthy"}
	}
}

// whyDown returns the leader's verdict, or the reason why there is no leader.
func (s *script) whyDown(v *state.Service) string {
	if h := s.track(v.No).host; h != nil && h.gate(v.No).open && h.gate(v.No).until > s.w.t {
		return "the service has failed on " + h.name + ", and is neither restarted nor moved"
	}
	if leader := s.w.leader(); leader != nil {
		return leader.core.Verdict(v.No)
	}
	var largest cluster.MemberSet
	for _, h := range s.w.hosts {
		var reached cluster.MemberSet
		for _, i := range s.w.raft.voters {
			if h.up && !h.paused && s.w.alike(h, s.w.hosts[i]) {
				reached = reached.With(no(i))
			}
		}
		if reached.Len() > largest.Len() {
			largest = reached
		}
	}
	if s.w.majority(largest.Len()) {
		return "no leader was elected"
	}
	voters := len(s.w.raft.voters)
	return fmt.Sprintf("no quorum: %d of %d votes are needed, and no member has more than %d", voters/2+1, voters, largest.Len())
}

// summarize groups the outcomes of one service over all runs.
func summarize(name string, runs []map[string]outcome) api.SimulatedService {
	out := api.SimulatedService{Name: name, Before: runs[0][name].before, StartMs: api.NotKnown}
	var keys []string
	groups := map[string][]outcome{}
	for _, run := range runs {
		o := run[name]
		key := o.key()
		if groups[key] == nil {
			keys = append(keys, key)
		}
		groups[key] = append(groups[key], o)
	}
	for _, key := range keys {
		group := groups[key]
		slices.SortStableFunc(group, func(a, b outcome) int { return cmp.Compare(a.outage, b.outage) })
		median := group[len(group)/2]
		median.Runs = len(group)
		if median.outage >= 0 {
			ms := func(o outcome) api.Millis { return api.Ms(max(o.outage, 0).Round(time.Millisecond)) }
			median.Outage = &api.SimulatedTime{MinMs: ms(group[0]), MedianMs: ms(median), MaxMs: ms(group[len(group)-1])}
		}
		out.Outcomes = append(out.Outcomes, median.SimulatedOutcome)
	}
	slices.SortStableFunc(out.Outcomes, func(a, b api.SimulatedOutcome) int { return cmp.Compare(b.Runs, a.Runs) })
	return out
}
