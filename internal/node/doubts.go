package node

import (
	"os"

	"github.com/hanode/hanode/failover/service"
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
