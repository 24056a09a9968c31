package node

import (
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/daemon/member"
)

// syncTime is how long the end of the daemon waits for another copy that is catching up, while its services go on here: a reboot in the middle of a resync
// would be an outage until this node is back.
const syncTime = time.Minute

// lastCopies are the services that are active here and of which nobody else has everything yet, with the copy that is catching up.
func (n *Node) lastCopies() map[string]string {
	out := map[string]string{}
	for _, s := range n.list() {
		if s.vol == nil || !s.IsActive() || plan.NeverInSync(s.Spec()) {
			continue
		}
		if coming := s.vol.Coming(); coming != "" {
			out[s.Name] = coming
		}
	}
	return out
}

// stay says whether the daemon should not end yet, for a service that nobody could take would be taken over in a moment.
func (n *Node) stay(left map[string]error) (yes bool) {
	for service, copy := range n.lastCopies() {
		if left[service] == nil {
			continue
		}
		yes = true
		n.raise(alarm.LastCopy, service, n.dir.Identity.Name, syncTime, copy)
	}
	return yes
}

// standbyMayRejoin reports whether one of the remaining services has a standby that is reachable but not in sync.
func (n *Node) standbyMayRejoin(left map[string]error) bool {
	services := n.list()
	return member.Ask(n.m, func(c *decide.Core) bool {
		return slices.ContainsFunc(services, func(s *hosted) bool { return left[s.Name] != nil && c.StandbyMayRejoin(s.No) })
	})
}
