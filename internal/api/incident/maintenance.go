package incident

import (
	"slices"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

func isDrained(m *api.Member) bool {
	return m != nil && (m.State == api.MemberDrained || m.State == api.MemberDraining || m.Operator != nil && m.Operator.State == api.MemberDrained)
}

// inMaintenance reports whether a member is drained and no service depends on it, so that it may be off.
func inMaintenance(s *api.Status, m *api.Member) bool {
	return isDrained(m) && !hasServices(s, m.Name)
}

// absence says why some members are unreachable, and what to do about it.
func absence(s *api.Status, names []string) (title, action string) {
	if slices.ContainsFunc(names, func(name string) bool { return !s.Member(name).ShutDown }) {
		return list(names, "and") + agree(names, " is", " are") + " unreachable.", checkMembers(names)
	}
	return list(names, "and") + agree(names, " was", " were") + " shut down.", startMembers(names)
}

func hasServices(s *api.Status, node string) bool {
	return slices.ContainsFunc(s.Services, func(v api.Service) bool { return v.State != api.StateStopped && lastActive(s, &v) == node })
}

// ExpectedAlarms lists the alarms about replicas that would only report the maintenance of a drained node.
func ExpectedAlarms(s *api.Status) (out []Key) {
	for i := range s.Services {
		v := &s.Services[i]
		drained, othersInSync := false, true
		for _, node := range v.Nodes {
			if isDrained(s.Member(node)) {
				drained, out = true, append(out, Key{alarm.StandbySlow.Code, v.Name + " on " + node})
			} else if !slices.Contains(v.InSync, node) {
				othersInSync = false
			}
		}
		if drained && othersInSync {
			out = append(out, Key{alarm.StandbyBehind.Code, v.Name})
		}
	}
	return out
}

// upgrade is the evidence that a member was restarted to change its version. Older versions do not announce their shutdown.
type upgrade struct {
	version   string
	changed   time.Time // when the version changed, until that has explained a restart
	restarted time.Time // of a restart that has not been classified yet
}

func (t *Tracker) observeVersion(m *api.Member, now time.Time) *upgrade {
	u := t.upgrades[m.NodeID]
	if u == nil {
		u = new(upgrade)
		t.upgrades[m.NodeID] = u
	}
	if u.version != "" && u.version != m.Version {
		u.changed = now
	}
	u.version = m.Version
	return u
}

func runsOtherVersion(s *api.Status, m *api.Member) bool {
	self := s.Member(s.Node)
	return self != nil && self.Version != m.Version
}
