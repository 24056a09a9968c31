package decide

import (
	"sort"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// seen is what was known of each member at the moment of a decision.
func (c *Core) seen(v *service) []state.Seen {
	heard := state.Seen{What: "seen by", Answers: map[string]string{}}
	health := state.Seen{What: "health", Answers: map[string]string{}}
	sync := state.Seen{What: "in sync", Answers: map[string]string{}}
	f := c.facts(v)
	for i := range c.st.Members {
		m := &c.st.Members[i]
		if m.Removed {
			continue
		}
		heard.Answers[m.Name] = c.hearers(m.No)
		if m.Role != cluster.RoleNode {
			continue
		}
		r, known := f.Reports[m.No]
		switch {
		case !known && m.No != c.self && !c.Alive(m.No):
			health.Answers[m.Name] = "unreachable"
		case !known:
			health.Answers[m.Name] = "not reported yet"
		case r.Unhealthy:
			health.Answers[m.Name] = "unhealthy"
		case r.Serving:
			health.Answers[m.Name] = "ok, serving"
		case r.Ready:
			health.Answers[m.Name] = "ok, ready"
		default:
			health.Answers[m.Name] = "ok"
		}
		if f.Lock.Data {
			sync.Answers[m.Name] = map[bool]string{true: "yes", false: "no"}[f.Lock.InSync.Has(m.No)]
		}
	}
	out := []state.Seen{heard, health}
	if f.Lock.Data {
		out = append(out, sync)
	}
	return out
}

// hearers names who has heard a member within the time after which it counts as silent.
func (c *Core) hearers(n cluster.MemberNo) string {
	kick := c.timing.Kick
	var names []string
	if n != c.self && c.own(n) < kick {
		names = append(names, c.st.MemberName(c.self))
	}
	for i := range c.peers {
		p := &c.peers[i]
		if p.beat == nil || p.since == 0 || cluster.MemberNo(i) == n {
			continue
		}
		for _, h := range p.beat.Heard {
			if h.No == n && c.now.Sub(p.at)+time.Duration(h.Ms)*time.Millisecond < kick {
				names = append(names, c.st.MemberName(cluster.MemberNo(i)))
			}
		}
	}
	if len(names) == 0 {
		return "none"
	}
	sort.Strings(names)
	return strings.Join(names, ", ")
}
