package node

import (
	"os"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// acceptNoGuard is the environment variable with which a node without cgroup v2 counts as able to fence. Labs of unprivileged users set it.
const acceptNoGuard = "HANODE_ACCEPT_NO_GUARD"

// lookAtGuard records a doubt if the guard cannot kill the processes of a service. The packet gate alone fences a service without processes.
func lookAtGuard(s *hosted) {
	const source = "guard"
	if s.Group.Cgroups() || len(s.Spec().Processes) == 0 || os.Getenv(acceptNoGuard) == "1" {
		s.Needs.ClearDoubt(source)
		return
	}
	s.Needs.SetDoubt(source, service.Doubt{Why: "the node has no cgroup v2", StaysReady: true, HasAlarm: true})
}

// examined is when the commands of a service were last examined, for which spec, and whether that raised a doubt.
type examined struct {
	spec    *cluster.ServiceSpec
	at      cluster.Instant
	doubted bool
}

// examineEvery is how long a change to a script may go unnoticed.
const examineEvery = time.Minute

// lookAtCommands records a doubt while a process, hook or check starts work that cannot be fenced. apply refuses most of these, but the spec may predate that, and scripts change.
func (n *Node) lookAtCommands(s *hosted) {
	const source = "commands"
	sv, last := s.Spec(), s.examined
	if len(sv.Processes)+len(sv.Hooks)+len(sv.Checks) == 0 {
		s.Needs.ClearDoubt(source)
		return
	}
	if last.spec == sv && !last.doubted && rt.Now().Sub(last.at) < examineEvery {
		return
	}
	host := preflight.Host{Node: n.dir.Identity.Name, Untracked: n.whyUntracked}
	if err := n.m.On(func(c *decide.Core) {
		if host.Level = c.State().FeatureLevel; c.State().Compiled() != nil {
			host.Services = c.State().Compiled().Services
		}
	}); err != nil {
		return // the daemon is stopping
	}
	var doubts []service.Doubt
	for _, u := range preflight.FindUnfenced(sv, host) {
		if !u.Uncertain {
			doubts = append(doubts, service.Doubt{Why: u.Where + ": " + u.What, Remedy: u.Remedy})
		}
	}
	s.examined = examined{sv, rt.Now(), len(doubts) > 0}
	if len(doubts) == 0 {
		s.Needs.ClearDoubt(source)
		return
	}
	why, remedy := service.JoinDoubts(doubts)
	s.Needs.SetDoubt(source, service.Doubt{Why: why, Remedy: remedy, StaysReady: true})
}
