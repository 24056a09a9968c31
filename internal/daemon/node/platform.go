package node

import (
	"context"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/daemon/platform"
)

// lookAtGate records the result of the gate's last read-back for a service that has addresses.
func lookAtGate(s *hosted, doubt string) {
	const source = "gate read-back"
	if doubt == "" || len(s.Spec().VIPs) == 0 {
		s.Needs.ClearDoubt(source)
		return
	}
	s.Needs.SetDoubt(source, service.Doubt{Why: "the packet gate is incomplete: " + doubt,
		Remedy: "find the program that changes tc filters or nftables on that node, and stop it; hanode restores the gate automatically"})
}

// unsupported returns what this machine's kernel and systemd lack for a service.
func unsupported(sv *cluster.ServiceSpec) (found []string) {
	for _, g := range platform.Obstacles(context.Background(), sv) {
		found = append(found, g.Where+": "+g.Found)
	}
	return found
}
