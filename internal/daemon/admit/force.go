// Package admit decides whether force, recover, the removal of a member and the change of a pinned service are accepted. Their handlers ask it,
// and so does the code that recommends them, which therefore cannot recommend what a handler refuses.
//
// It is pure.
package admit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/replication/loss"
)

// ForceCommand returns the forced failover to a node with all the confirmations that it needs. holder may be empty.
func ForceCommand(service, to, holder string) api.Command {
	r := api.ForceRequest{Service: service, To: to, AcceptLoss: true}
	if holder != "" && holder != to {
		r.VerifiedOff = []string{holder}
	}
	return api.OpForce.Command(r)
}

// Force returns the log entry of a forced failover, or the refusal. The caller checks the operator's confirmations.
func Force(c *snapshot.Detail, inv loss.Inventory, r api.ForceRequest) (*state.ForceGrant, error) {
	return force(c, inv, r, reachable(c.Snapshot, nil))
}

// ForceRemedy returns the refusal that a remedy would get after the operator has powered off the members that it names.
// It is nil for any remedy other than a forced failover.
func ForceRemedy(c *snapshot.Detail, inv loss.Inventory, remedy *api.Remedy) error {
	command, _ := remedy.Operation()
	r, isForce := command.Request.(api.ForceRequest)
	if !isForce {
		return nil
	}
	up := reachable(c.Snapshot, r.VerifiedOff)
	if !c.State().Group.Majority(up) {
		return api.Refusal(ForceRefused(r), "the old active node must be powered off, and there is no quorum without it", "bring the unreachable members back online, or repair that node")
	}
	if s := c.State().ServiceByName(r.Service); s != nil {
		if look, ok := c.Look(s.No); ok {
			if why := c.View().WhyNotKeep(look.Facts, r.To); why != "" {
				return api.Refusal(ForceRefused(r), why, "fix that first")
			}
		}
	}
	_, err := force(c, inv, r, up)
	return err
}

// ForceRefused is the first line of a refusal.
func ForceRefused(r api.ForceRequest) string {
	return fmt.Sprintf("forced failover of %s to %s refused", r.Service, r.To)
}

func reachable(c *snapshot.Snapshot, except []string) (up cluster.MemberSet) {
	for i := range c.State().Members {
		if m := &c.State().Members[i]; !m.Removed && (m.No == c.Self() || c.Alive(m.No)) && !slices.Contains(except, m.Name) {
			up = up.With(m.No)
		}
	}
	return up
}

func force(c *snapshot.Detail, inv loss.Inventory, r api.ForceRequest, up cluster.MemberSet) (*state.ForceGrant, error) {
	st, what := c.State(), ForceRefused(r)
	s, to := st.ServiceByName(r.Service), st.MemberByName(r.To)
	if s == nil {
		return nil, api.Errorf(api.CodeUsage, "service %s does not exist; hanode status lists the services", r.Service)
	}
	if to == nil {
		return nil, api.Errorf(api.CodeUsage, "node %s does not exist or was removed; hanode status lists the nodes", r.To)
	}
	look, _ := c.Look(s.No)
	holder, target := s.Lock.Holder.Node, inv.Find(r.To)
	name, contested := st.MemberName(holder), holder != 0 && holder != to.No && up.Has(holder)
	serves := look.Facts != nil && look.Facts.Reports[holder].Serving && !look.Facts.Reports[holder].Unhealthy && !look.Facts.Released
	switch {
	case look.Facts != nil && look.Facts.Spec != nil && look.Facts.Spec.Run == "everywhere":
		return nil, api.Refusal(what, `the service has run = "everywhere", so it has no active node to replace`, "hanode status "+s.Name)
	case contested && !s.Stopped && !serves:
		return nil, api.Refusal(what, name+" is reachable, so it may still resume the service",
			"follow the remedy in hanode status. If "+name+" cannot be repaired, power it off and repeat this command on "+r.To)
	case contested && s.Stopped:
		return nil, api.Refusal(what, name+" was the last active node and is reachable, so there is no need to force a failover",
			"to give up the data on "+name+", power it off and repeat this command on "+r.To+". To keep that data, start the service, and run hanode switchover when "+r.To+" is in sync")
	case contested:
		return nil, api.Refusal(what, name+" is active and reachable, so there is no need to force a failover", "").
			Offer("", api.OpSwitchover.Command(api.MoveRequest{Service: r.Service, To: r.To}))
	case s.Lock.AwaitsFence(to.No):
		unclean := st.MemberName(s.Lock.Unclean.Node)
		return nil, api.Refusal(what, "the service requires fencing, and "+unclean+" is not confirmed to be off",
			"power "+unclean+" off, then run "+api.OpFenceConfirm.Command(api.FenceRequest{Node: unclean}).String())
	case holder == to.No && serves:
		return nil, api.Refusal(what, r.To+" is already running the service", "hanode status")
	case !up.Has(to.No):
		return nil, api.Refusal(what, r.To+" is unreachable. It could not run the service, and forcing it would invalidate all other replicas", "start "+r.To+", or choose a node that hanode status shows as up")
	case s.AwaitsFirstStart() && target != nil && !target.HasData:
		return nil, api.Refusal(what, r.To+" has no usable data of the service", "run hanode service start "+r.Service+", which says how to provide any missing files")
	case look.Facts != nil && look.Facts.Reports[to.No].Replica == cluster.ReplicaFailed && target != nil && !target.Reachable:
		do := "mount or repair its disk, or choose another node"
		if target.Native && strings.HasSuffix(target.Why, api.DatabaseCloning) {
			do = "wait until hanode status " + r.Service + " shows that the clone has ended or failed, and repeat the command"
		} else if target.Native {
			do = "start the node that has the database, or restore a backup to the data directory on " + r.To + " and repeat the command"
		}
		return nil, api.Refusal(what, r.To+" cannot open its replica, and forcing it would invalidate all other replicas: "+target.Why, do)
	case target != nil && target.Reachable && !target.NoHistory && !target.Consistent && !target.Preserved: // insync.Active.MayLead would refuse it after the grant
		return nil, api.Refusal(what, "the replica on "+r.To+" is damaged or its resync has not finished. It could not run the service, and forcing it would invalidate all other replicas",
			`start or choose a node that has a complete replica. If there is none, see "A volume's disk is lost" in docs/troubleshooting/storage-failures.md`)
	}
	cmd := &state.ForceGrant{Service: s.No, Loses: r.Loses.Text}
	cmd.Grant = lock.Grant{Epoch: s.Lock.Epoch, To: lock.Holder{Node: to.No, Inc: st.Group.Admission(to.No).Inc}, TTL: st.Timing().TTL}
	cmd.Off = holder == 0 || holder == to.No || slices.Contains(r.VerifiedOff, name)
	return cmd, tryOnLock(what, st, s, cmd.ForceGrant)
}

// tryOnLock applies the confirmed grant to a copy of the lock.
func tryOnLock(what string, st *state.State, s *state.Service, grant lock.ForceGrant) error {
	l, group := s.Lock.Clone(), st.Group.Clone()
	grant.Off = true
	switch result := l.Force(&group, grant); result {
	case lock.Accepted:
		return nil
	case lock.IsHeld:
		return api.Refusal(what, "the service is held because it reached its failover limit", "").
			Offer("to reset the limit,", api.OpService.Command(api.ServiceRequest{Action: api.ActionClear, Service: s.Name}))
	default:
		return api.Refusal(what, state.Outcome{Result: result}.Err().Error(), "hanode explain "+s.Name)
	}
}
