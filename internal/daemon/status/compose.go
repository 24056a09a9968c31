package status

import (
	"cmp"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/claim"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/server"
)

// inputs is everything that a status depends on.
type inputs struct {
	self, clusterName string
	local             bool // no other node was asked
	cluster           *snapshot.Detail

	// What only this node knows.
	links            []link.LinkState
	missingAddresses []string
	health           []membership.Health
	alarms           []notify.Standing
	verifyFailures   []api.VerifyFinding
	services         map[string]serviceHere

	// What others have reported.
	peers            map[string]*api.Status // the local status of each node that answered
	sites            map[string]*bothSites  // by service
	unreachableSites []api.UnreachableSite
}

// serviceHere is what only this node knows about a service.
type serviceHere struct {
	report     *local.Report    // nil: the service is not set up here
	replica    *replicaReport   // nil: it has no data here
	database   *api.Replication // nil: it has no replication block
	recreating bool
	setupError string
	ticketWait string
	lastMove   *state.Decision
	archive    api.Archive
}

// replicaReport is the result of local.Copies.Status.
type replicaReport struct {
	status server.Status
	age    time.Duration
	why    string
}

// compose returns the status without its incidents, and the outages by service. It reads no clock and does no I/O.
func (in *inputs) compose() (*api.Status, map[string]*outage) {
	st := &api.Status{At: api.At(in.cluster.Wall()), Node: in.self, Source: api.SourceLive}
	in.addCluster(st)
	in.withoutQuorum(&st.Cluster)
	if in.local || !st.Cluster.Quorum {
		st.Source = api.SourceLocal
	}
	addLinks(st, in.links)
	addHealth(in.cluster.Snapshot, st, in.health)
	for i := range st.Services {
		in.addServiceHere(&st.Services[i])
	}
	in.addArchives(st)
	in.addAlarms(st)
	if st.Cluster.NotAdmitted != "" {
		st.Cluster.NotAdmitted = whyNotAdmitted(st)
	}
	if !in.local {
		addOtherNodes(st, in.peers)
	}
	addVerifyFailures(st, in.verifyFailures)
	inheritDoubts(st, in.cluster.State().Compiled())
	st.Cluster.UnreachableSites = in.unreachableSites
	for i := range st.Services {
		v := &st.Services[i]
		spec := in.cluster.State().Compiled().Service(v.Name)
		in.addReplication(v, spec)
		addWaitingCommits(v, spec, st.Cluster.Quorum)
		addFailoverCost(v, spec)
		in.addRecovery(v)
		addFailedCheck(v, st.Alarms)
		addChecksNotRun(v, st.Alarms, in.cluster.State(), in.cluster.Wall())
		addFullVolume(v, st.Alarms)
		in.addOutdatedReaders(v)
		addDisconnectedActive(v, st.Alarms)
		if e := in.sites[v.Name]; e != nil && v.Site == e.shared.Holder {
			e.cover(v)
		} else if v.Site != "" && v.State != api.StateStopped && v.Protection == api.Protected { // it has just changed sites
			v.Protection = api.Degraded
		}
		st.Cluster.Protection = claim.Reported(st.Cluster.Protection).And(claim.Reported(v.Protection)).String()
	}
	outages := outagesOf(in.cluster, st)
	for i := range st.Services {
		v := &st.Services[i]
		v.Remedy = knownRemedy(v, outages[v.Name], in.sites[v.Name])
	}
	return st, outages
}

// addRecovery marks a failed service that its active node reports as ready again. Heartbeats do not carry that.
func (in *inputs) addRecovery(v *api.Service) {
	if v.State != api.StateFailed || v.Outlook != api.OutlookDown {
		return
	}
	if r := in.services[v.Name].report; r != nil && v.Active == in.self {
		v.Recovering = r.Recovering
	} else if peer := in.peers[v.Active]; peer != nil && peer.Service(v.Name) != nil {
		v.Recovering = peer.Service(v.Name).Recovering
	}
	if v.Recovering {
		v.IfActiveFails = "not yet stable on " + v.Active
	}
}

func (in *inputs) addServiceHere(out *api.Service) {
	here := in.services[out.Name]
	if r := here.report; r != nil {
		out.Processes, out.Checks, out.Names = r.Processes, r.Checks, r.Names
		out.Note = noteHere(out, in.self, r.Down)
		if out.Active == in.self && out.State != api.StateStopping {
			out.Listens, out.ListensUDP = r.Listens, r.ListensUDP
		}
	}
	if here.replica != nil && out.State != api.StateAway { // site status describes the replicas of such a service
		volumesOf(in.cluster.Snapshot, out, here.replica)
	}
	if out.Site != "" && out.Protection == api.Down {
		out.Note = cmp.Or(here.ticketWait, out.Note)
	}
	out.RestartPending = here.recreating
	if out.Note == "" && here.recreating {
		out.Note = "the service is being restarted on " + in.self + " to apply a spec change"
	}
	if out.Note == "" && out.State == api.StateFailed && out.Active == in.self {
		out.Note = here.setupError
	}
}

// noteHere adds why a service does not serve on this node, self, if that is its active and nothing else is said of it; down: why; "": it does. Of one that is starting the
// cluster knows only who has it: what keeps it from that says more.
func noteHere(out *api.Service, self, down string) string {
	switch {
	case out.Active != self || out.State == api.StateStopping:
		return out.Note
	case out.State == api.StateStarting && down != "":
		return down
	}
	return cmp.Or(out.Note, down)
}
