package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/admit"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/replicator"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/native"
	"github.com/hanode/hanode/replication/postgres"
	"github.com/hanode/hanode/replication/script"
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
	runTool := func(ctx context.Context, name string, argv, env []string) ([]byte, int, error) {
		program, err := supervise.HookProgram(run.Spec(), &cluster.HookSpec{Exec: argv, Process: run.Spec().Database().Name}, env)
		if err != nil {
			return nil, 0, err
		}
		// The driver parses the output, which must not be translated.
		program.Env = append(slices.DeleteFunc(program.Env, isLocale), "LC_ALL=C")
		if program.Cgroup, err = tools.Sub(name); err != nil {
			return nil, 0, err
		}
		defer program.Cgroup.Remove()
		program.OutputMax = 256 << 10
		result, err := launch.Run(ctx, program)
		return result.Output, result.Code, err
	}
	self := member.Ask(n.m, (*decide.Core).Self)
	var driver replicator.Driver = postgres.New(postgres.Config{Self: self, Spec: run.Spec, Dial: agent.DialAs,
		Run: func(ctx context.Context, argv []string) ([]byte, int, error) { return runTool(ctx, "tool", argv, nil) }})
	if run.Spec().Replication.Engine != cluster.EnginePostgres {
		driver = script.New(script.Config{Self: self, Spec: run.Spec, Run: runTool, Hosts: n.hostsOf,
			Holder: func() cluster.MemberNo { return n.holderOf(run.No) },
			Ask: func(ctx context.Context, no cluster.MemberNo) (native.Peer, error) {
				return n.askDriver(ctx, no, run.Name)
			}})
	}
	db := &database{tools: tools, Replicator: replicator.New(replicator.Config{No: run.No, Node: n.dir.Identity.Name, Driver: driver, Runner: run, Log: n.log,
		ReceiptFile: filepath.Join(n.dir.Path, "databases", run.Name+".json"), Step: n.m.Step, ReportSeq: data.NextReport, Hosts: n.hostsOf,
		Silent: n.m.Silent, IsServed: func() bool { return n.isServed(run.No) }, Raise: n.raise, Clear: n.clear,
		CheckReleased: func() error {
			if p := disks.Unreleased(n.dir.Path, run.Spec(), n.dir.Identity.Name); len(p) > 0 {
				return fmt.Errorf("%s; %s", p[0].What, p[0].Remedy)
			}
			return nil
		},
		ForceCommand: func(holder cluster.MemberNo) api.Command {
			var name string
			if holder != 0 {
				name = member.Ask(n.m, func(c *decide.Core) string { return c.State().MemberName(holder) })
			}
			return admit.ForceCommand(run.Name, n.dir.Identity.Name, name)
		}})}
	run.UseReplicator(db.Replicator)
	return db, nil
}

func (n *Node) holderOf(no cluster.ServiceNo) cluster.MemberNo {
	return member.Ask(n.m, func(c *decide.Core) cluster.MemberNo {
		f, _ := c.Facts(no)
		return f.Holder.Member
	})
}

// askDriver returns what another node's driver reports about a database.
func (n *Node) askDriver(ctx context.Context, no cluster.MemberNo, service string) (native.Peer, error) {
	m := member.Ask(n.m, func(c *decide.Core) (m state.Member) { return *cmp.Or(c.State().Member(no), &m) })
	client := api.Forward(m.Name, func(ctx context.Context) (net.Conn, error) { return n.m.Dial(ctx, m.ID, link.API) })
	defer client.Close()
	view, err := api.OpSiteStatus.Get(ctx, client, api.SiteQuery{Local: true, Replica: service})
	if err != nil {
		return native.Peer{}, err
	}
	var replica loss.Replica
	err = json.Unmarshal(view.Replica, &replica)
	return replica.Peer, err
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

// judgeForReaders records whether a service with a readers block can be served from this node, and reports whether that has changed.
func (n *Node) judgeForReaders(s *hosted, verdict *native.ReadVerdict) bool {
	var replica native.Freshness
	readers := s.Spec().Readers
	for _, o := range n.list() {
		if o.Name == readers.Database && o.db != nil {
			replica = o.db.Freshness()
		}
	}
	if verdict.Update(rt.Now(), replica, readers.MaxLag, s.IsActive()); verdict.Why == "" {
		return s.Needs.SetOutdated("")
	}
	return s.Needs.SetOutdated("the replica of " + readers.Database + " on " + n.dir.Identity.Name + " " + verdict.Why)
}

// watchForReaders gives a service with a readers block its first verdict, and keeps that current until ctx ends.
func (n *Node) watchForReaders(ctx context.Context, s *hosted) {
	verdict := new(native.ReadVerdict)
	n.judgeForReaders(s, verdict)
	n.run.Go(func() error {
		rt.Every(ctx, 100*time.Millisecond, func() {
			if n.judgeForReaders(s, verdict) {
				s.TellHealth()
			}
		})
		return nil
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
