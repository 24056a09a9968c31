package member

import (
	"context"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// Fitness is that of every member, as it is known here; round trips are only known to this member.
func (m *Member) Fitness() []membership.Fitness {
	heard := map[cluster.MemberNo]membership.Health{}
	for _, h := range m.Health() {
		heard[h.Member] = h
	}
	var out []membership.Fitness
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			p := &c.State().Members[i]
			if p.Removed {
				continue
			}
			f := heard[p.No].Fitness(p.Name, p.Role)
			f.Level = c.State().FeatureLevel
			out = append(out, f)
		}
	})
	return out
}

// How profile auto moves: not before everything was measured for a while, quickly to a slower profile when the present one is not kept, and
// slowly to a faster one.
const (
	autoSettle = time.Minute      // after the start of this daemon, or since a member was last not heard
	autoSlower = time.Minute      // for so long the profile must not be kept
	autoFaster = 10 * time.Minute // for so long a faster one must be kept
	autoFirst  = 20 * time.Second // the first choice: for so long everything is measured after the spec says auto
)

// auto is what the leader remembers while the spec says auto.
type auto struct {
	began   cluster.Instant // when the spec said auto, to this leader
	settled cluster.Instant // since when every member is known
	want    string
	since   cluster.Instant // since when Fastest says want
}

// step answers the profile to pin, or "", and why. pinned is the profile in force.
func (a *auto) step(now cluster.Instant, pinned string, members []membership.Fitness) (string, string) {
	if a.began == 0 {
		a.began = now
	}
	want, why := membership.FastestFrom(pinned, members)
	if pinned == cluster.Ultrafast && want != pinned { // at once: the next stall may end the lease
		a.want, a.since = want, now
		return want, why
	}
	for _, f := range members {
		if !f.Known || f.Lateness == 0 || f.Fsync == 0 {
			a.settled = 0
			return "", ""
		}
	}
	if a.settled == 0 {
		a.settled = now
	}
	if want != a.want {
		a.want, a.since = want, now
	}
	wait := autoSlower
	switch {
	case want == pinned:
		return "", ""
	case pinned == "":
		if now.Sub(a.began) < autoFirst {
			return "", ""
		}
		return want, why
	case now.Sub(a.settled) < autoSettle:
		return "", ""
	case rank(want) < rank(pinned):
		wait = autoFaster
	}
	if now.Sub(a.since) < wait {
		return "", ""
	}
	return want, why
}

func rank(profile string) int {
	for i, name := range cluster.ProfileNames() {
		if name == profile {
			return i
		}
	}
	return len(cluster.ProfileNames())
}

// pinProfile pins the profile for a spec that says auto. The leader calls it. It waits while a service moves, except to leave ultrafast,
// because a move can remain pending indefinitely.
func (p *place) pinProfile(ctx context.Context) {
	pinned, wanted, calm := "", false, false
	err := p.m.On(func(c *decide.Core) {
		st := c.State()
		pinned, wanted = st.Pinned, st.Compiled() != nil && st.Compiled().Profile == "auto"
		calm = !p.view.Restless
	})
	if err != nil || !wanted {
		p.auto = auto{}
		return
	}
	if !calm && pinned != cluster.Ultrafast {
		return
	}
	members := p.m.Fitness()
	_ = p.m.On(func(c *decide.Core) {
		for i := range members {
			if m := c.State().MemberByName(members[i].Name); m != nil && p.rtt[m.ID] != nil {
				members[i].RTT = p.rtt[m.ID].max()
			}
		}
	})
	profile, why := p.auto.step(p.m.now(), pinned, members)
	if profile == "" {
		return
	}
	t, err := cluster.Profile(profile)
	if err != nil {
		return
	}
	sentence := fmt.Sprintf("profile auto selected %s (lease %v), which every member can sustain", profile, t.TTL)
	if why != "" {
		sentence += "; a faster profile was ruled out because " + why
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	o, err := p.m.Commit(ctx, &state.Command{Who: "policy", Reason: why, Pin: &state.Pin{Profile: profile},
		Decision: &state.Decision{Kind: "profile", OrderedBy: "policy", Sentence: sentence, Outcome: "done"}})
	if err != nil || o.Err() != nil {
		p.m.log.Warn("cannot save the selected profile", "profile", profile, "err", err, "refused", o.Err())
	}
}
