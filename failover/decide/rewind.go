package decide

import (
	"errors"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/plan"
)

// The core's part of a rewind is to bring about one promotion of the chosen node, and to commit what promotions report.
// The volume server does the rest. See "Rewind" in docs/protocol.md.

// Rewound is a promotion's report on a rewind. The volume server repeats it until the log has a result.
type Rewound struct {
	Service cluster.ServiceNo
	Result  cluster.RewindResult
}

func (Rewound) event() {}

// rewinding is what the holder keeps of a rewind.
type rewinding struct {
	aborted   cluster.RewindResult // of a request for which the service could not be released
	reporting bool                 // a result is on its way to the log
}

func (c *Core) onRewound(e Rewound) {
	if v := c.find(e.Service); v != nil {
		c.reportRewind(v, e.Result)
	}
}

func (c *Core) reportRewind(v *service, res cluster.RewindResult) {
	s := c.rec(v)
	if s == nil || s.Rewind == nil || v.rewind.reporting {
		return
	}
	res.Why = clip(res.Why, 1000)
	if trial := *s.Rewind; !trial.Report(&res) {
		return
	}
	v.rewind.reporting = true
	c.propose(&state.Command{Rewind: &state.Rewind{Service: s.Name, Result: &res}}, func(*Core, state.Outcome, error) { v.rewind.reporting = false })
}

// tendRewind releases the service for a requested rewind. It reports whether the rewind keeps the holder from stopping or moving the service.
func (c *Core) tendRewind(v *service, s *state.Service) bool {
	r := s.Rewind
	switch {
	case !r.Requested():
		return r.Running() && v.gaveUp == ""
	case v.rewind.aborted.Number == r.Request.Number:
		c.reportRewind(v, v.rewind.aborted)
		return v.gaveUp == ""
	}
	c.moveAway(v, &Order{Service: v.no, to: r.Request.Node, What: plan.KindRewind, By: r.Who, Reason: r.Reason})
	return true
}

// abortRewind ends a requested rewind for which the service could not be released.
func (c *Core) abortRewind(v *service, o *Order, err error) {
	if s := c.rec(v); o.What == plan.KindRewind && s != nil && s.Rewind.Requested() {
		v.rewind.aborted = cluster.RewindResult{Number: s.Rewind.Request.Number, Outcome: cluster.NotRewound, Why: err.Error()}
		c.reportRewind(v, v.rewind.aborted)
	}
}

// mayRelease checks the target of a planned move once more, just before the service is fenced.
func (c *Core) mayRelease(v *service, o *Order) error {
	view := c.view()
	c.neighbours(view)
	f := c.facts(v)
	if o.What == plan.KindRewind {
		if why := view.RewindOn(f, o.to); why != "" {
			return errors.New(why)
		}
		return nil
	}
	if f.Rewind != nil && v.gaveUp != "" { // another node must be able to finish what this one cannot
		f.Rewind, f.Stopped = nil, false
	}
	if _, refusal := view.Switchover(f, c.st.MemberName(o.to)); refusal != nil {
		return refusal
	}
	return nil
}

// rewindFacts adds a running rewind to what the plans go by.
func rewindFacts(r *state.RewindRecord, out *plan.Service) {
	if !r.Running() {
		return
	}
	out.Rewind = &plan.Rewind{By: r.Who, Point: r.Request.Point}
	if r.Requested() {
		out.Rewind.Node = r.Request.Node
		if out.Stopped && out.Target == 0 {
			out.Target = r.Request.Node
		}
	}
}
