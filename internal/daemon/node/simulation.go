package node

import (
	"context"
	"net"
	"net/netip"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/gate"
	"github.com/hanode/hanode/netid/vip"
)

// Simulation replaces a node's machine, so that internal/test/bubble can run the daemon in simulated time.
// Such a node has no guard, no systemd and no real-time scheduling, and does not inspect processes or ports.
type Simulation struct {
	Cgroups   *cgroup.Root
	Gate      Gate
	Addresses Addresses

	// These wrap member.New, service.New and data.New.
	NewMember  func(member.Config) (*member.Member, error)
	NewRunner  func(service.Config) (*service.Runner, error)
	NewReplica func(data.Config) *data.Copy

	EmbedRecorder func() (net.Conn, <-chan error) // see data.World
	// LocalSpec gives a service the directories of this node, because all nodes share one file system.
	LocalSpec func(cluster.ServiceSpec) cluster.ServiceSpec
}

// Gate is what a node uses of a gate.Gate.
type Gate interface {
	service.Gate
	Run(context.Context) error
	SetVIPs(cluster.ServiceNo, []netip.Addr) error
	ForgetStrangers() ([]netip.Addr, error)
	Form() gate.Form
	Stats() map[string]uint64
	Doubt() string
	Shutdown() error
}

// Addresses is what a node uses of a vip.Keeper.
type Addresses interface {
	service.AddressKeeper
	Run(context.Context) error
	Clean(context.Context) error
	SetKnown([]vip.Address) error
	Announce(...cluster.ServiceNo)
	Deletions(cluster.ServiceNo) [][]byte
	Reach(cluster.ServiceNo) (all bool, err error)
	OnAlternate(cluster.ServiceNo) string
	RoutingError(cluster.ServiceNo) error
	Close() error
}

func (n *Node) simulated() bool { return n.cfg.Simulation != nil }

func (n *Node) newRunner(c service.Config) (*service.Runner, error) {
	if n.simulated() {
		return n.cfg.Simulation.NewRunner(c)
	}
	return service.New(c)
}

func (n *Node) newReplica(c data.Config) *data.Copy {
	if n.simulated() {
		return n.cfg.Simulation.NewReplica(c)
	}
	return data.New(c)
}

func (n *Node) localSpec(s cluster.ServiceSpec) cluster.ServiceSpec {
	if n.simulated() {
		return n.cfg.Simulation.LocalSpec(s)
	}
	return s
}

func (n *Node) tellSystemd(ctx context.Context, specs []cluster.ServiceSpec) error {
	if n.simulated() {
		return nil
	}
	return supervise.TellSystemd(ctx, n.root, specs)
}
