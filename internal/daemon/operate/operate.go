// Package operate assembles the operator's side of a node, and serves it on the socket, to other members
// and to load balancers.
//
// The handlers are in the packages below this one. Each declares what it needs in its Deps, reads the cluster
// through snapshots, and is bound to its operations in bind.go. Only this package connects them to the member.
//
// Every operation ends with an answer: it has succeeded, was abandoned, or has taken too long. What makes it
// safe is decided in failover/plan and cluster/lock. No handler starts or stops a service directly.
package operate

import (
	"context"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/availability"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/jobs"
	"github.com/hanode/hanode/internal/daemon/moves"
	"github.com/hanode/hanode/internal/daemon/operate/members"
	"github.com/hanode/hanode/internal/daemon/operate/services"
	"github.com/hanode/hanode/internal/daemon/operate/sites"
	"github.com/hanode/hanode/internal/daemon/operate/specs"
	"github.com/hanode/hanode/internal/daemon/operate/upkeep"
	"github.com/hanode/hanode/internal/daemon/operate/volumes"
	"github.com/hanode/hanode/internal/daemon/output"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/preflight"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/internal/daemon/verification"
	"github.com/hanode/hanode/replication/recorder"
)

// Backend is the API of a node. Its exported parts also have background work, or answer the node's own questions.
type Backend struct {
	Reporter *status.Reporter
	Replicas *inventory.Surveyor
	Verifier *verification.Verifier
	Points   *restorepoints.Catalog
	Jobs     *jobs.Runner
	History  *availability.History
	Output   *output.Collector
	Services *services.Handlers
	Members  *members.Handlers
	Specs    *specs.Handlers
	Sites    *sites.Handlers

	Preflight *preflight.Checker

	volumes  *volumes.Handlers
	upkeep   *upkeep.Handlers
	cfg      Config
	handlers api.Handlers
}

// New connects the parts in the order of their dependencies. It starts nothing.
func New(cfg Config) *Backend {
	self := cfg.Dir.Identity.Name
	recorderOf := func(service string) recorder.Client { return data.Recorder(cfg.Dir, service) }
	b := &Backend{cfg: cfg, Reporter: new(status.Reporter)} // the status and the verifier need each other

	commits := &commit.Committer{Deps: commit.Deps{Self: self, Cluster: cfg.Member, News: cfg.News, Member: cfg.Member}}
	others := &peers.Directory{Deps: peers.Deps{Cluster: cfg.Member, Member: cfg.Member}}
	points := &restorepoints.Catalog{Deps: restorepoints.Deps{Self: self, Cluster: cfg.Member, Peers: others, Sites: cfg.Sites,
		Recorders: cfg.Archives, RecorderOf: recorderOf}}
	b.Points = points
	b.Replicas = &inventory.Surveyor{Deps: inventory.Deps{Self: self, Cluster: cfg.Member, Local: cfg.Services, Peers: others,
		Sites: cfg.Sites}}
	b.Preflight = &preflight.Checker{Deps: preflight.Deps{Self: self, StateDir: cfg.Dir.Path, NoCgroups: cfg.NoCgroups,
		Cluster: cfg.Member, Local: cfg.Services, Peers: others, DataID: cfg.DataID, ProbeFence: cfg.ProbeFence,
		AgentGroup: cfg.AgentGroup, Untracked: cfg.Untracked, LocalSpec: cfg.LocalSpec}}
	b.Verifier = verification.New(verification.Deps{Self: self, StateDir: cfg.Dir.Path, Group: cfg.Group,
		NoCgroups: cfg.NoCgroups, Log: cfg.Log, Cluster: cfg.Member, Local: cfg.Services, API: b, Peers: others,
		Reporter: b.Reporter, Member: cfg.Member, Sites: cfg.Sites, AgentGroup: cfg.AgentGroup})
	b.Reporter.Deps = status.Deps{Self: self, ClusterName: cfg.Dir.Identity.Cluster, Release: cfg.Version,
		Cluster: cfg.Member, News: cfg.News, Local: cfg.Services, Moves: cfg.Moves, IncidentLog: cfg.Incidents,
		Peers: others, Replicas: b.Replicas, Points: points, Verifier: b.Verifier, Member: cfg.Member,
		Mesh: cfg.Member.Mesh(), Raft: cfg.Member.Group(), Sites: cfg.Sites, Tickets: cfg.Tickets,
		ActiveAlarms: cfg.Alarms}

	b.History = &availability.History{Deps: availability.Deps{Self: self, StateDir: cfg.Dir.Path, Log: cfg.Log, Cluster: cfg.Member,
		Peers: others, Member: cfg.Member}}
	b.Output = &output.Collector{Deps: output.Deps{Self: self, Cluster: cfg.Member, Peers: others}}
	b.Jobs = jobs.New(jobs.Deps{Self: self, StateDir: cfg.Dir.Path, Log: cfg.Log, Cluster: cfg.Member,
		News: cfg.News, API: b, Commits: commits, Peers: others, Points: points, Member: cfg.Member, Local: cfg.Services, Obstacle: cfg.Obstacle})

	mover := moves.New(self, cfg.Log, moves.Runtime{}, moveEnv{b.Reporter, commits, b.Replicas, &b.cfg})
	b.Services = &services.Handlers{Deps: services.Deps{Self: self, Log: cfg.Log, Cluster: cfg.Member, News: cfg.News,
		Local: cfg.Services, Moves: cfg.Moves, Commits: commits, Peers: others, Replicas: b.Replicas, Points: points,
		Reporter: b.Reporter, Verifier: b.Verifier, Mover: mover, Admission: b.admit}}
	b.volumes = &volumes.Handlers{Deps: volumes.Deps{Self: self, StateDir: cfg.Dir.Path, Log: cfg.Log, Cluster: cfg.Member,
		Local: cfg.Services, Commits: commits, Peers: others, Replicas: b.Replicas, Points: points, Sites: cfg.Sites,
		DataID: cfg.DataID, LocalSpec: cfg.LocalSpec, Admission: b.admit}}
	b.upkeep = &upkeep.Handlers{Deps: upkeep.Deps{Self: self, Release: cfg.Version, Log: cfg.Log, Authority: cfg.Dir.CA,
		Cluster: cfg.Member, Local: cfg.Services, Commits: commits, Peers: others, Replicas: b.Replicas,
		Reporter: b.Reporter, Member: cfg.Member, Mesh: cfg.Member.Mesh(), Raft: cfg.Member.Group(), Sites: cfg.Sites,
		Alerts: cfg.Alerts, ActiveAlarms: cfg.Alarms, End: cfg.End, RequestRecovery: cfg.Dir.OrderRecover}}
	b.Members = &members.Handlers{Deps: members.Deps{Self: self, StateDir: cfg.Dir.Path, RootCert: cfg.Dir.PKI.CAs[0], Cluster: cfg.Member, News: cfg.News,
		Commits: commits, Peers: others, Replicas: b.Replicas, Points: points, Reporter: b.Reporter, Preflight: b.Preflight,
		Verifier: b.Verifier, Services: b.Services, Member: cfg.Member, Mesh: cfg.Member.Mesh(),
		Raft: cfg.Member.Group(), End: cfg.End}}
	b.Specs = &specs.Handlers{Deps: specs.Deps{Self: self, Log: cfg.Log, Cluster: cfg.Member, News: cfg.News,
		Moves: cfg.Moves, Commits: commits, Peers: others, Replicas: b.Replicas, Points: points, Reporter: b.Reporter,
		Preflight: b.Preflight, Verifier: b.Verifier, Services: b.Services, Volumes: b.volumes, Member: cfg.Member,
		Mesh: cfg.Member.Mesh(), Sites: cfg.Sites}}
	b.Sites = sites.New(sites.Deps{Self: self, StateDir: cfg.Dir.Path, Cluster: cfg.Member,
		News: cfg.News, Local: cfg.Services, Commits: commits, Peers: others, Replicas: b.Replicas,
		Reporter: b.Reporter, Verifier: b.Verifier, Services: b.Services, Member: cfg.Member, Sites: cfg.Sites,
		Tickets: cfg.Tickets, Mover: mover, Points: points})

	b.Specs.CanTakeOver = b.Sites.CanTakeOver
	mover.StateDir = cfg.Dir.Path
	mover.Ops = moves.Operations{NoQuorum: commits.NoQuorum, StatusOf: b.Reporter.StatusOf, IsUnhealthyOn: b.Services.IsUnhealthyOn,
		Desire: b.Services.Desire, Switchover: b.Services.Switchover, SiteSwitchover: b.Sites.SiteSwitchover,
		Undrain: b.Members.Undrain, Apply: b.Specs.Apply}

	b.handlers = b.bind()
	b.Sites.AnswerOtherSites(cfg.Sites)
	b.Specs.AnswerOtherSites(cfg.Sites)
	b.volumes.AnswerOtherSites(cfg.Sites)
	site.Answer(cfg.Sites, restorepoints.CallFetch, b.volumes.FetchForSite)
	b.Verifier.AnswerOtherSites(cfg.Sites)
	return b
}

// Version implements api.Backend.
func (b *Backend) Version(ctx context.Context) (*api.Version, error) { return b.Reporter.Version(ctx) }

// Status implements api.Backend.
func (b *Backend) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	return b.Reporter.Status(ctx, q)
}

// Handlers implements api.Daemon.
func (b *Backend) Handlers() api.Handlers { return b.handlers }

// explain adds to an explanation what only the other site knows.
func (b *Backend) explain(ctx context.Context, target string) (*api.Explanation, error) {
	out, err := b.Reporter.Explain(ctx, target)
	if err == nil {
		b.Sites.TellSiteAside(ctx, out.Decision)
	}
	return out, err
}
