package node

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/replicator"
	"github.com/hanode/hanode/replication/postgres"
)

// database is the replicator of a service, and the cgroup of the tools that it runs.
type database struct {
	*replicator.Replicator
	tools *cgroup.Group
}

// newDatabase connects the replicator with the driver and the runner. The tools run outside the service's cgroup, because a clone must
// survive a restart of the processes.
func (n *Node) newDatabase(run *service.Runner) (*database, error) {
	tools, err := n.root.Group(run.Name + ".tools")
	if err != nil {
		return nil, err
	}
	driver := postgres.New(postgres.Config{
		Self: member.Ask(n.m, (*decide.Core).Self),
		Spec: run.Spec,
		Run: func(ctx context.Context, argv []string) ([]byte, int, error) {
			program, err := supervise.HookProgram(run.Spec(), &cluster.HookSpec{Exec: argv, Process: run.Spec().Database().Name}, nil)
			if err != nil {
				return nil, 0, err
			}
			// The driver parses the output, which must not be translated.
			program.Env = append(slices.DeleteFunc(program.Env, isLocale), "LC_ALL=C")
			if program.Cgroup, err = tools.Sub("tool"); err != nil {
				return nil, 0, err
			}
			defer program.Cgroup.Remove()
			program.OutputMax = 256 << 10
			result, err := launch.Run(ctx, program)
			return result.Output, result.Code, err
		},
		Dial: agent.DialAs,
	})
	db := &database{tools: tools, Replicator: replicator.New(replicator.Config{No: run.No, Node: n.dir.Identity.Name, Driver: driver, Runner: run, Log: n.log,
		ReceiptFile: filepath.Join(n.dir.Path, "databases", run.Name+".json"), Step: n.m.Step, ReportSeq: data.NextReport, Hosts: n.hostsOf,
		IsServed: func() bool { return n.isServed(run.No) }, Raise: n.raise, Clear: n.clear})}
	run.UseReplicator(db.Replicator)
	return db, nil
}

func isLocale(variable string) bool { return strings.HasPrefix(variable, "LC_ALL=") }

// catchUp passes on what the log said before the service existed on this node.
func (n *Node) catchUp(s *hosted) {
	_ = n.m.On(func(c *decide.Core) {
		if f, ok := c.Facts(s.No); ok {
			s.db.SetFacts(f)
		}
	})
}

// hostsOf returns the IP addresses of a node.
func (n *Node) hostsOf(no cluster.MemberNo) []string {
	return member.Ask(n.m, func(c *decide.Core) (hosts []string) {
		if m := c.State().Member(no); m != nil {
			for _, address := range slices.Concat(m.Addrs, m.ReachedAt) {
				if host, _, err := net.SplitHostPort(address); err == nil && !slices.Contains(hosts, host) {
					hosts = append(hosts, host)
				}
			}
		}
		return hosts
	})
}

// Database returns nil unless the service has a replication block.
func (s *hosted) Database() local.Database {
	if s.db == nil {
		return nil
	}
	return s.db
}
