package decide

import (
	"cmp"
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// FailedStart is the failure of a service that has not worked in its tenure. The zero value means that there is none.
type FailedStart struct {
	Spec *cluster.ServiceSpec // with which it failed; the log may have a newer one
	Why  string
}

// startHistory is what the log records about a service whose start has failed.
type startHistory struct {
	failed cluster.MemberSet // see plan.Service.StartFailed
	tried  []string          // see plan.Service.Tried
}

// startHistoryOf returns the zero value for a service without a failed start.
func (c *Core) startHistoryOf(service string) startHistory {
	if c.failedStarts == nil {
		c.failedStarts = map[string]startHistory{}
		for name, nodes := range c.st.FailedStarts() {
			c.failedStarts[name] = startHistory{nodes, c.st.NodesByLastGrant(name)}
		}
	}
	return c.failedStarts[service]
}

// failedToStart reports whether this node has a failed start to record. The confirmation of a planned move records its own failures.
func (c *Core) failedToStart(v *service, s *state.Service, f FailedStart) bool {
	if f.Why == "" || v.cleared {
		return false
	}
	d := c.st.Decision(s.LastMove)
	return d != nil && (d.Kind == "failover" || d.Kind == "start")
}

// recordFailedStart is called as a service leaves this node, which then looks healthy again if it is a cold standby.
func (c *Core) recordFailedStart(v *service, s *state.Service, o *Order) {
	f := cmp.Or(v.startFailed, o.failed)
	if !c.failedToStart(v, s, f) {
		return
	}
	if facts := c.facts(v); o.ID == 0 && facts.FailingFor < c.view().RetryAfter(facts) {
		v.searched = c.now
	}
	self := c.st.MemberName(c.self)
	if cmd := c.st.StartTest(f.Spec, self, false, fmt.Sprintf("%s failed to start on %s: %s", s.Name, self, f.Why)); cmd != nil {
		c.tell(cmd)
	}
}

// noteFailing tracks how long a service has been failing on this node, for the retry at the failover limit.
func (c *Core) noteFailing(h Health) {
	v := c.find(h.Service)
	switch failing := h.GaveUp != "" || h.Leave != "" || h.Retrying != ""; {
	case v == nil:
	case failing && v.failing == 0:
		v.failing = c.now
	case !failing && h.Ready:
		v.failing = 0
	}
}
