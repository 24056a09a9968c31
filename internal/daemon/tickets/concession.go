package tickets

import (
	"maps"
	"slices"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/failover/decide"
)

// ownRun is valid once the log has admitted this run.
func ownRun(c *decide.Core) ticket.RunID {
	self, admitted := c.State().Member(c.Self()), c.State().Group.Admission(c.Self())
	if self == nil {
		return 0
	}
	return ticket.RunIDOf(self.ID, admitted.Inc, admitted.Boot)
}

func (k *Keeper) noteRun(site, node string, run ticket.RunID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.runs[site] == nil {
		k.runs[site] = map[string]ticket.RunID{}
	}
	k.runs[site][node] = run
}

// runsAt returns the run of each node of another site that answered last.
func (k *Keeper) runsAt(site string) []ticket.RunID {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Compact(slices.Sorted(maps.Values(k.runs[site])))
}

func (k *Keeper) claimant(v *view) ticket.Claimant {
	return ticket.Claimant{Run: v.run, NeverServed: v.unused, MetOlder: slices.Contains(k.runsAt(v.Other), 0) && v.agent.Site.Word.Term <= v.Term}
}

// RefuseCode is the refusal of a concession code that ticket.Record.MayUse does not accept.
func RefuseCode(service, other string, run ticket.RunID) error {
	return refuse("run hanode site status --claimant="+run.String()+" at "+other+", and run the command that it shows on this node. "+
		"If it shows no new code, restore the WAN link, or power off that site and use --i-have-verified-off",
		"the code for %s is mistyped, is for another node, is outdated or has been used. A code expires when this daemon restarts, because %s may have taken over in the meantime", service, other)
}
