// Package daemontest gives tests of handlers and workers one member's view of a cluster, without a daemon.
//
// The state machine, the core, the committer, the peer directory and the API server are real. The test states the
// facts: who is reachable, who holds a service, and what the other nodes answer. Nothing happens automatically, so a
// service does not fail over when its node goes down. Use OnCommit to react to a command.
//
//	c := daemontest.New(t, daemontest.Config{Spec: daemontest.DB})
//	c.Grant("db", "b")
//	api.OpExplain.BindQuiet(c.Node("b").Ops, explainOnB)
//	deps := Deps{Self: "a", Cluster: c, News: c, Commits: c.Commits, Peers: c.Peers}
//
// A Cluster is safe for concurrent use, and works in a synctest bubble if it is created there. Use a bubble when a
// node is down, because the peer directory waits a second for it.
package daemontest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/peers"
)

// Specs for the default members. Web can be concatenated with either of the others.
const (
	Web = "service \"web\" {\n  nodes = [\"a\", \"b\"]\n}\n"
	DB  = "service \"db\" {\n  nodes = [\"a\", \"b\"]\n  volume \"data\" { path = \"/srv/db\" }\n}\n"
	// TwoSiteDB is DB with a replica on x at lyon. Config.Guests links that site.
	TwoSiteDB = "service \"db\" {\n  nodes = [\"a\", \"b\"]\n  volume \"data\" { path = \"/srv/db\" }\n" +
		"  remote \"lyon\" { nodes = [\"x\"] }\n}\n"
)

// ClusterID identifies every test cluster, and Version is the version of its members.
const (
	ClusterID = "0123456789abcdef0123456789abcdef"
	Version   = "1.0.0"
)

// Config describes a cluster. All members vote and are reachable, the first one leads, and no service has been granted.
type Config struct {
	// Members are names separated by spaces, "a b w" by default. A name that starts with w is a witness.
	// Member n, counted from 1, has the ID {n}, the address 192.0.2.n:7400 and incarnation 1.
	Members   string
	Self      string // default: the first member
	Site      string // the name of the site and of the cluster; default: paris
	Guests    string // the nodes of the other site, separated by spaces; guest n has the ID {100+n}
	OtherSite string // default: lyon
	Level     uint64 // the feature level; default: the newest
	Spec      string // HCL text; default: no spec
}

// Cluster is a snapshot.Source, a snapshot.News and the log of one member.
type Cluster struct {
	Commits *commit.Committer
	Peers   *peers.Directory

	t    testing.TB
	site string
	self state.Member

	ctx     context.Context // of the API servers
	servers sync.WaitGroup

	mu       sync.Mutex
	st       *state.State
	index    uint64
	changed  chan struct{} // closed and replaced after each change
	stopped  error
	restarts cluster.Incarnation
	leader   string
	down     map[string]bool
	reports  map[[2]string]func(*decide.Report) // by service and node
	events   []decide.Event
	attempts int
	faults   map[int]fault // by attempt
	commands []*state.Command
	onCommit func(*state.Command)
	nodes    map[string]*Node
}

// New creates a cluster.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	names := strings.Fields(cmp.Or(cfg.Members, "a b w"))
	c := &Cluster{t: t, site: cmp.Or(cfg.Site, "paris"), st: new(state.State), changed: make(chan struct{}), leader: names[0],
		down: map[string]bool{}, reports: map[[2]string]func(*decide.Report){}, faults: map[int]fault{}, nodes: map[string]*Node{}}
	ctx, cancel := context.WithCancel(context.Background())
	c.ctx = ctx
	t.Cleanup(func() {
		c.mu.Lock()
		cancel() // under the lock, so that no server starts after it
		c.mu.Unlock()
		c.servers.Wait()
	})
	c.Apply(&state.Command{Init: &state.Init{ClusterID: ClusterID, Name: c.site, GossipKey: make([]byte, 32),
		Level: cmp.Or(cfg.Level, state.FeatureLevel)}})
	for i, name := range names {
		m := state.Member{ID: cluster.NodeID{byte(i + 1)}, Name: name, Role: cluster.RoleNode, Site: c.site,
			Addrs: []string{fmt.Sprintf("192.0.2.%d:7400", i+1)}}
		if name[0] == 'w' {
			m.Role = cluster.RoleWitness
		}
		var token []byte
		if i > 0 {
			token = c.invite(name, m.Role, "")
		}
		c.Apply(&state.Command{MemberAdd: &state.MemberAdd{Member: m, TokenHash: token}})
		c.Apply(&state.Command{Join: &state.Join{ID: m.ID, Inc: 1, Boot: cluster.BootID{1}, Version: Version, Level: state.FeatureLevel}})
	}
	for i, name := range strings.Fields(cfg.Guests) {
		g := state.Guest{ID: cluster.NodeID{byte(101 + i)}, Name: name, Inc: 1, Version: Version, Level: state.FeatureLevel}
		token := c.invite(name, cluster.RoleGuest, cmp.Or(cfg.OtherSite, "lyon"))
		c.Apply(&state.Command{GuestSet: &state.GuestSet{Guest: g, TokenHash: token}})
		c.Apply(&state.Command{GuestSet: &state.GuestSet{Guest: g}})
	}
	c.self = *c.st.MemberByName(cmp.Or(cfg.Self, names[0]))
	c.SetVoters(names...)
	if cfg.Spec != "" {
		c.ApplySpec(cfg.Spec)
	}
	c.Commits = &commit.Committer{Deps: commit.Deps{Self: c.self.Name, Cluster: c, News: c, Member: c}}
	c.Peers = &peers.Directory{Deps: peers.Deps{Cluster: c, Member: c}}
	return c
}

func (c *Cluster) invite(name string, role cluster.Role, site string) (hash []byte) {
	c.Apply(&state.Command{TokenCreate: &state.Token{Hash: []byte(name), Role: role, Site: site, Until: 1 << 60}})
	return []byte(name)
}

// ApplySpec replaces the spec, and deletes the services that the text omits.
func (c *Cluster) ApplySpec(text string) {
	c.t.Helper()
	next, problems := spec.Parse("spec.hcl", []byte(text), spec.AtSite(c.site))
	if next == nil {
		c.t.Fatalf("invalid spec: %v", problems)
	}
	compiled, err := next.Encode()
	if err != nil {
		c.t.Fatal(err)
	}
	st := c.State()
	change := &state.SpecApply{Base: st.Spec.N, Source: []byte(text), Compiled: compiled}
	for _, s := range st.Services {
		change.Remove = append(change.Remove, s.Name)
	}
	c.Apply(&state.Command{Who: "root", SpecApply: change})
}

// Edit changes the state directly, and wakes those who wait for the log. change must not call the cluster.
func (c *Cluster) Edit(change func(*state.State)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.st)
	close(c.changed)
	c.changed = make(chan struct{})
}

// EditService is Edit for one service.
func (c *Cluster) EditService(name string, change func(*state.Service)) {
	c.Edit(func(st *state.State) { change(st.ServiceByName(name)) })
}

// EditMember is Edit for one member.
func (c *Cluster) EditMember(name string, change func(*state.Member)) {
	c.Edit(func(st *state.State) { change(st.MemberByName(name)) })
}

// Grant makes a node the active one in the next epoch, with all replicas in sync. It records no decision or event.
// The node serves unless it is down, the service is stopped, or there is no quorum.
func (c *Cluster) Grant(service, node string) {
	c.Edit(func(st *state.State) {
		s, n := st.ServiceByName(service), st.MemberByName(node).No
		l := &s.Lock
		l.Epoch, l.Gen, l.Holder = l.Epoch+1, l.Gen+1, lock.Holder{Node: n, Inc: st.Group.Admission(n).Inc}
		l.TTL, l.TTLMax, l.Confirmed, s.Since = st.Timing().TTL, st.Timing().TTL, st.Group.C(), wall()
		if l.Required {
			l.Unclean = l.Holder
		}
		if l.Data {
			setInSync(st, l, l.Eligible)
		}
	})
}

// SetInSync replaces the set of in-sync replicas.
func (c *Cluster) SetInSync(service string, nodes ...string) {
	c.Edit(func(st *state.State) {
		var set cluster.MemberSet
		for _, name := range nodes {
			set = set.With(st.MemberByName(name).No)
		}
		setInSync(st, &st.ServiceByName(service).Lock, set)
	})
}

func setInSync(st *state.State, l *lock.Service, set cluster.MemberSet) {
	l.InSync, l.Boots = set, nil
	for _, n := range set.List() {
		l.Boots = append(l.Boots, lock.MemberBoot{Node: n, Boot: st.Group.Admission(n).Boot})
	}
}

// MoveAway gives the ticket of a service to the other site, in the next term.
func (c *Cluster) MoveAway(service string) {
	c.EditService(service, func(s *state.Service) {
		t := &s.Lock.Ticket
		t.Phase, t.Term, t.Rev, t.Sure = ticket.Away, t.Term+1, t.Rev+1, 0
		s.Lock.Holder, s.Lock.InSync, s.Lock.Boots = lock.Holder{}, 0, nil
	})
}

// SetVoters replaces the voters. The change is settled at once.
func (c *Cluster) SetVoters(names ...string) {
	c.Edit(func(st *state.State) {
		var ids []string
		for _, name := range names {
			ids = append(ids, st.MemberByName(name).ServerID())
		}
		st.VotersChanged(ids)
		st.Group.Sets = slices.Clone(st.Group.Sets[len(st.Group.Sets)-1:])
	})
}

// SetLeader names the Raft leader. There is none if name is empty, or while there is no quorum.
func (c *Cluster) SetLeader(name string) { c.Edit(func(*state.State) { c.leader = name }) }

// Down makes members unreachable, as of DownFor ago. Without a majority of the voters there is no quorum.
func (c *Cluster) Down(names ...string) { c.setDown(names, true) }

// Up makes members reachable again.
func (c *Cluster) Up(names ...string) { c.setDown(names, false) }

func (c *Cluster) setDown(names []string, down bool) {
	c.Edit(func(*state.State) {
		for _, name := range names {
			c.down[name] = down
		}
	})
}

// SetReport changes what a node reports about a service, which is by default that it is ready and healthy.
// For this member, only Ready, Unhealthy, FenceDoubt, Replica and Serving have an effect. nil restores the default.
func (c *Cluster) SetReport(service, node string, change func(*decide.Report)) {
	c.Edit(func(*state.State) { c.reports[[2]string{service, node}] = change })
}

// Step adds an event that the core has received last in every later snapshot. Its actions are not carried out.
func (c *Cluster) Step(ev decide.Event) {
	c.Edit(func(*state.State) { c.events = append(c.events, ev) })
}

// Stop stops the member. Snapshots are empty from then on, and commits fail.
func (c *Cluster) Stop(why error) { c.Edit(func(*state.State) { c.stopped = why }) }

// Restart begins a new run of this node that the log has not admitted, as while a daemon applies the log after its start.
func (c *Cluster) Restart() { c.Edit(func(*state.State) { c.restarts++ }) }
