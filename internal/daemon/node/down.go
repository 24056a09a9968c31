package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/agent"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/notify"
	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/incident"
	"github.com/hanode/hanode/internal/daemon/member"
)

// downLasts is how long a service may be without an active before somebody is called: most failures are over by then.
const downLasts = 3 * time.Second

// watchServices raises and ends the alarms of services, from a status of this node.
func (n *Node) watchServices(ctx context.Context, st *api.Status) {
	self := n.dir.Identity.Name
	look := n.look()
	n.expected.Store(new(incident.ExpectedAlarms(st)))
	for i := range st.Services {
		sv := &st.Services[i]
		s := n.byName(sv.Name)
		if s != nil && !s.RunsEverywhere() {
			if why, remedy := service.JoinDoubts(slices.DeleteFunc(s.Needs.Doubts(), func(d service.Doubt) bool { return d.HasAlarm })); why != "" {
				look.raise(alarm.FenceUnverified.Do(remedy), sv.Name, self, why)
			}
		}
		if sv.State == api.StateStopped || sv.State == api.StateStopping {
			continue
		}
		cut := ""
		if s != nil && s.IsActive() {
			cut, _ = s.Needs.CutOff(n.m.Now())
		}
		if cut != "" {
			look.raise(alarm.Unreachable, sv.Name, self, cut)
		}
		failed := n.downFor(sv, self, incident.AwaitsItsTurn(st, sv)) >= downLasts
		switch clients := incident.ClientsOf(st, sv); {
		case cut != "":
		case failed || incident.Overdue(sv) && sv.Active == self:
			n.callDown(ctx, sv, clients, look)
		case clients == api.ClientsDown && !incident.CommitsBlocked(sv): // that has its own alarm
			n.keepDown(sv, look)
		}
		if s == nil || s.RunsEverywhere() {
			continue
		}
		if why := s.Needs.ForTakeover(n.m.Now()); why != "" && why != s.Needs.Outdated() && !s.IsActive() {
			look.raise(alarm.NotReady, sv.Name, self, why)
		} else if why := s.Needs.Outdated(); why != "" && !s.IsActive() {
			look.raise(alarm.NotReady.Do("if this lasts, see hanode status "+s.Spec().Readers.Database), sv.Name, self, why)
		} else if why != "" {
			look.raise(alarm.ReadersOutdated, sv.Name, self, why)
		} else if why := s.WhyStandbyFailed(); why != "" {
			remedy := fmt.Sprintf("check hanode service logs %s, and fix the cause on %s. hanode restarts the standby automatically while the service is active", sv.Name, self)
			look.raise(alarm.NotReady.Do(remedy), sv.Name, self, "its hot standby has failed: "+why)
		} else if r := sv.Remote; sv.Active == self && r != nil && r.State == api.ReasonRemoteUnable && r.NotReady != "" {
			look.raise(alarm.NotReady, sv.Name, r.Node+" at "+r.Site, r.NotReady)
		}
	}
	look.clearOthers(alarm.Down, alarm.Unreachable, alarm.NotReady, alarm.FenceUnverified)
	for _, a := range n.standing() {
		if n.isOver(a, st) {
			n.end(a.Code, a.Object)
		}
	}
}

// isOver says whether the cause of an alarm is gone without anybody having noticed.
func (n *Node) isOver(a notify.Standing, st *api.Status) bool {
	if !a.Ends.OfService() {
		return false
	}
	name, hook, _ := strings.Cut(a.Object, "/")
	name, _, _ = strings.Cut(name, " ")
	if st.Service(name) == nil {
		return true
	}
	s := n.byName(name)
	return a.Code == alarm.HookFailed.Code && s != nil && !slices.ContainsFunc(s.Spec().Hooks, func(h cluster.HookSpec) bool { return h.Name == hook })
}

// callDown raises the alarm that a service is down.
func (n *Node) callDown(ctx context.Context, sv *api.Service, clients api.Clients, look look) {
	if !incident.Overdue(sv) && sv.Outlook != api.OutlookFailsEverywhere { // the log has its moves
		n.recordDown(ctx, sv)
	}
	known := n.lookAtService(sv.Name)
	text, remedy := downAlarm(sv, clients, known)
	if s := n.byName(sv.Name); s != nil && s.LacksPage() && sv.Remedy == nil && known.Awaits == "" && known.Unfenced == "" {
		remedy = n.missingPageRemedy(sv, known.Facts)
	}
	n.incidents.With(func(t *incident.Tracker) { remedy = t.RevertRemedy(sv.Name) + remedy })
	look.raise(alarm.Down, sv.Name, text, remedy)
}

// keepDown keeps an active alarm, because neither a move nor another attempt to start ends an outage.
// If another node is active now, the earlier cause and remedy no longer apply.
func (n *Node) keepDown(sv *api.Service, look look) {
	look.keep(alarm.Down, sv.Name)
	isDown := func(a notify.Standing) bool { return a.Code == alarm.Down.Code && a.Object == sv.Name }
	if sv.Active != "" && sv.Active != n.dir.Identity.Name && slices.ContainsFunc(n.standing(), isDown) {
		look.raise(alarm.Down, sv.Name, sv.Name+" is still down. It is not ready on "+sv.Active, "hanode explain "+sv.Name)
	}
}

// missingPageRemedy suggests a switchover only to a node that is ready and may have the page.
func (n *Node) missingPageRemedy(sv *api.Service, facts *plan.Service) string {
	c := n.m.Snapshot()
	remedy := fmt.Sprintf("restore the missing page or name on %s, and %s recovers without a restart", sv.Active, sv.Name)
	s := c.State().ServiceByName(sv.Name)
	if s == nil || facts == nil {
		return remedy
	}
	tried := append(c.State().NodesWithoutPage(s), sv.Active)
	for _, name := range sv.Nodes {
		m := c.State().MemberByName(name)
		if m == nil || m.Drained || !c.Alive(m.No) || slices.Contains(tried, name) {
			continue
		}
		if facts.Reports[m.No].Ready && !facts.Avoids.Has(m.No) && (!s.Lock.Data || s.Lock.InSync.Has(m.No)) {
			return fmt.Sprintf("%s; if %s has it, run %s", remedy, name, api.OpSwitchover.Command(api.MoveRequest{Service: sv.Name, To: name}))
		}
	}
	return remedy
}

// toldAgain is how often the log is told at most that a service is down.
const toldAgain = 10 * time.Minute

// recordDown tells the log, for events and explain, that a service does not run on this node, its active.
func (n *Node) recordDown(ctx context.Context, sv *api.Service) {
	n.mu.Lock()
	last, told := n.downTold[sv.Name]
	due := sv.Active != "" && (!told || last < n.down[sv.Name] && n.m.Now().Sub(last) >= toldAgain)
	if due {
		n.downTold[sv.Name] = n.m.Now()
	}
	n.mu.Unlock()
	if !due {
		return
	}
	d := &state.Decision{Kind: "down", Service: sv.Name, From: sv.Active, To: sv.Active, EpochFrom: cluster.Epoch(sv.Epoch), EpochTo: cluster.Epoch(sv.Epoch), OrderedBy: "policy",
		Outcome: "failed", Sentence: notRunning(sv)}
	n.run.Go(func() error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if _, err := n.m.Commit(ctx, &state.Command{Who: "policy", Decision: d, Event: &state.Event{Kind: "down", Object: sv.Name, Severity: "crit", Text: d.Sentence}}); err != nil {
			n.log.Debug("cannot record the outage in the cluster log", "service", sv.Name, "err", err)
		}
		return nil
	})
}

// notRunning is the event for a service that is down on its active node. With a standby, a failover may still follow.
func notRunning(sv *api.Service) string {
	text := sv.Name + " is not running on " + sv.Active
	if processesRun(sv) {
		text = sv.Name + " is unhealthy on " + sv.Active
	}
	if sv.Standby == "" {
		text += ", and no other node can take over"
	}
	return text + ": " + cmp.Or(sv.Note, "the cause is unknown")
}

// processesRun reports whether a service has processes, and all of them run on this node.
func processesRun(sv *api.Service) bool {
	return len(sv.Processes) > 0 && !slices.ContainsFunc(sv.Processes, func(p api.Process) bool { return p.State != "running" })
}

// unmadeWhy returns why a service cannot be set up here, or "".
func (n *Node) unmadeWhy(no cluster.ServiceNo) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.unmade[no]; err != nil {
		return oneLine(err)
	}
	return ""
}

// downFor is for how long a service has been down. Its active speaks of it, if it has one that lasts; else all who see it.
func (n *Node) downFor(sv *api.Service, self string, awaitsItsTurn bool) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if sv.Protection != api.Down || awaitsItsTurn || incident.Overdue(sv) || sv.Active != "" && sv.Active != self && sv.Outlook != api.OutlookFailsEverywhere {
		delete(n.down, sv.Name)
		return 0
	}
	if n.down[sv.Name] == 0 {
		n.down[sv.Name] = n.m.Now()
	}
	return n.m.Now().Sub(n.down[sv.Name])
}

// lookAtService returns what this node knows about a service, such as the confirmation that its failover needs.
func (n *Node) lookAtService(service string) decide.Look {
	return member.Ask(n.m, func(c *decide.Core) decide.Look {
		s := c.State().ServiceByName(service)
		if s == nil {
			return decide.Look{}
		}
		look, _ := c.Look(c.View(n.m.Now(), time.Now().UnixMilli()), s.No)
		return look
	})
}

// downAlarm never gives fence confirm as the whole remedy. The alarm may be read on its own, and confirming a running node can destroy a shared disk.
func downAlarm(sv *api.Service, clients api.Clients, look decide.Look) (text, remedy string) {
	if look.Unfenced == "" {
		return downText(sv, clients, look.Awaits)
	}
	return fmt.Sprintf("%s is down and its failover needs confirmation. %s could not be powered off, and may still be running and using the service's shared resources", sv.Name, look.Unfenced),
		fmt.Sprintf("power %s off manually, and only then run %s", look.Unfenced, api.OpFenceConfirm.Command(api.FenceRequest{Node: look.Unfenced}))
}

// downText says that a service is down, and what to do. Whoever is woken by it learns first whether the cluster waits for his word, for then nothing
// happens until he gives it.
func downText(sv *api.Service, clients api.Clients, awaits string) (text, remedy string) {
	why := cmp.Or(sv.Note, "the cause is unknown")
	if sv.Outlook == api.OutlookFailsEverywhere {
		return sv.Name + " is down: " + why, fmt.Sprintf("hanode explain %[1]s; after fixing the cause, run hanode service clear %[1]s", sv.Name)
	}
	if incident.Overdue(sv) {
		if i := slices.IndexFunc(sv.Checks, func(c api.Check) bool { return c.From == sv.Active && c.State == string(agent.StateFailed) }); i >= 0 {
			why += fmt.Sprintf(" (check %s: %s)", sv.Checks[i].Name, sv.Checks[i].Output)
		}
		return fmt.Sprintf("%s is down. It has not been ready since %s: %s", sv.Name, sv.UnservedSince.Format("15:04:05 MST"), why),
			fmt.Sprintf("hanode check list %[1]s; hanode service logs %[1]s", sv.Name)
	}
	down, waits := sv.Name+" is down", ""
	if clients == api.ClientsUnknown {
		down = sv.Name + " may be down"
	}
	if awaits != "" {
		waits = " and its failover needs confirmation"
		if sv.Active == "" {
			why = "the previous active node was lost" // the note would repeat the command, which is the remedy
		}
	}
	if sv.Remedy != nil && (awaits == "" || sv.Remedy.CanLoseData && sv.Active == "") {
		return down + waits + ": " + why, sv.Remedy.Sentence()
	}
	if sv.Active == "" {
		return fmt.Sprintf("%s%s. No reachable node is serving it: %s", down, waits, why), cmp.Or(awaits, "hanode explain "+sv.Name)
	}
	text = fmt.Sprintf("%s is down%s. It is not running on %s: %s", sv.Name, waits, sv.Active, why)
	repair := fmt.Sprintf("check its output with hanode service logs %[1]s; after fixing the cause, run hanode service restart %[1]s", sv.Name)
	if processesRun(sv) {
		text = fmt.Sprintf("%s is down%s. It is running on %s, but is unhealthy: %s", sv.Name, waits, sv.Active, why)
		repair = fmt.Sprintf("find the cause with hanode check list %[1]s and hanode service logs %[1]s; if it does not recover once that is fixed, run hanode service restart %[1]s", sv.Name)
		if (sv.StandbyState == "ready" || sv.StandbyState == "in-sync") && awaits == "" {
			repair += fmt.Sprintf("; if %s does not have the problem, run hanode switchover %s", sv.Standby, sv.Name)
		}
	}
	if awaits != "" {
		return text, fmt.Sprintf("to fail over to another node, run %s; to keep it on this node, %s", awaits, repair)
	}
	return text, repair
}
