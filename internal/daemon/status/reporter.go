package status

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// Reporter gathers the inputs of a status, and handles the operations that only read.
type Reporter struct {
	Deps
	surveys surveyCache
	polls   poller
	specs   pastSpecs
}

// Status returns the state of the cluster. A local status asks no other node.
func (b *Reporter) Status(ctx context.Context, q api.StatusQuery) (*api.Status, error) {
	c := b.Cluster.DetailAll()
	if err := c.Err(); err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	in := b.gather(ctx, c, q.Local)
	st, outages := in.compose()
	if !q.Local && len(outages) > 0 {
		// A service may have recovered while the peers were asked, and must then not be offered a forced start.
		outages = outagesOf(b.Cluster.Detail(slices.Collect(maps.Keys(outages))...), st)
		b.addLastResorts(ctx, st, in.sites, outages)
	}
	b.addIncidents(st, runsOf(c.Snapshot), in.peers)
	return st, nil
}

func (b *Reporter) gather(ctx context.Context, c *snapshot.Detail, onlyLocal bool) *inputs {
	var survey *siteSurvey
	twoSites := len(c.Shared()) > 0
	if twoSites && !onlyLocal {
		survey = b.surveys.start()
	}
	in := &inputs{self: b.Self, clusterName: b.ClusterName, local: onlyLocal, cluster: c,
		links: b.Mesh.Links(), health: b.Member.Health(), alarms: b.ActiveAlarms(),
		verifyFailures: b.Verifier.BlockingFailures(), services: map[string]serviceHere{}}
	if _, _, _, quorum := c.Quorum(); !quorum {
		in.missingAddresses = b.Member.Unreachable()
	}
	st := c.State()
	for i := range st.Services {
		in.services[st.Services[i].Name] = b.serviceHere(st, &st.Services[i])
	}
	if !onlyLocal {
		in.peers = b.askOthers(ctx, c.Snapshot)
	}
	if survey != nil {
		survey.await(ctx, surveyWait)
	}
	if twoSites {
		in.sites = b.sitesOf()
		in.unreachableSites = b.unreachableSites(in.sites)
	}
	return in
}

func (b *Reporter) serviceHere(st *state.State, s *state.Service) serviceHere {
	here := serviceHere{recreating: b.Local.BeingMade(s.Name), setupError: b.Local.SetupError(s.No), lastMove: b.Moves.Last(st, s)}
	if running := b.Local.Service(s.Name); running != nil {
		report := running.Report(b.Self)
		here.report = &report
		here.recreating = here.recreating || needsRestart(report.Spec, st.Compiled().Service(s.Name))
		if replicas := running.Copies(); replicas != nil {
			here.replica = new(replicaReport)
			here.replica.status, here.replica.age, here.replica.why = replicas.Status()
		} else if db := running.Database(); db != nil {
			here.database = db.Status()
		}
	}
	if s.Lock.Ticket.Phase != ticket.None {
		here.ticketWait = b.Tickets.Standing(s.Name).Waits
	}
	if st.Compiled().Service(s.Name).RewindDir() != "" {
		here.archive = b.Points.ArchiveSummary(s.Name)
	}
	return here
}

// askOthers requests the local status of every node that some member can reach.
func (b *Reporter) askOthers(ctx context.Context, c *snapshot.Snapshot) map[string]*api.Status {
	var names []string
	for i := range c.State().Members {
		m := &c.State().Members[i]
		if !m.Removed && m.Role == cluster.RoleNode && m.Name != b.Self && MemberStatus(c, m).State != api.MemberSilent {
			names = append(names, m.Name)
		}
	}
	return peers.AskNodesBy(ctx, b.Peers.WarmPeer, AskCopies, names, Knows)
}

// Leader returns the Raft leader and its term.
func (b *Reporter) Leader(context.Context) (*api.Leadership, error) {
	out, c := &api.Leadership{}, b.Cluster.Snapshot()
	_, _, out.Term = b.Raft.Leader()
	if n := c.Leader(); n != 0 {
		out.Leader = c.State().MemberName(n)
	}
	return out, c.Err()
}

// AskCopies bounds how long one node waits for another one's word on its copies.
const AskCopies = 700 * time.Millisecond

// StatusOf returns the local status of another node, or nil if it does not answer in time.
func (b *Reporter) StatusOf(ctx context.Context, node string) *api.Status {
	return peers.AskNodes(ctx, b.Peers, AskCopies, []string{node}, Knows)[node]
}

func Knows(ctx context.Context, c *api.Client) (*api.Status, error) {
	return c.Status(ctx, api.StatusQuery{Local: true})
}

func (b *Reporter) Alarms(ctx context.Context) ([]api.Alarm, error) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	return st.Alarms, nil
}

func (b *Reporter) Members(ctx context.Context) ([]api.Member, error) {
	st, err := b.Status(ctx, api.StatusQuery{})
	if err != nil {
		return nil, err
	}
	return st.Members, nil
}
