package inventory

import (
	"fmt"
	"strings"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/replication/loss"
)

// RestoreRisk states what the services of a backup lose if they continue from the data on node. A
// restore runs without a daemon, so it knows where the replicas were and can examine none of them.
func RestoreRisk(backup *state.State, node string) (risk api.Risk, notes []string) {
	return UnexaminedRisk(backup, node, "a restore does not read replicas", "run this at the other site before you link the sites again")
}

// UnexaminedRisk asks the loss rule with only the replicas that a log names. why says why those of this site
// are not examined ("": they are unreachable). how introduces the command that continues from the other site.
func UnexaminedRisk(st *state.State, node, why, how string) (risk api.Risk, notes []string) {
	var answers []loss.Answer
	own := membership.SiteOf(st)
	for i := range st.Services {
		spec := st.Compiled().Service(st.Services[i].Name)
		if spec == nil || !spec.HasData() {
			continue
		}
		inv := loss.Inventory{Service: spec.Name}
		for _, name := range spec.Nodes {
			inv.Replicas = append(inv.Replicas, loss.Replica{Site: own, Node: name, Why: why})
		}
		for _, g := range st.Guests {
			if spec.RemoteOf(g.Name, g.Site) != nil {
				inv.Replicas = append(inv.Replicas, loss.Replica{Site: g.Site, Node: g.Name, Why: "it is at " + g.Site})
			}
		}
		answers = append(answers, PromotionOf(inv, node).Answer)
		if remote := inv.NodesAt(spec.OtherSite()); len(remote) > 0 && !st.Services[i].Lock.Ticket.Elsewhere() {
			notes = append(notes, fmt.Sprintf("the replica of %s on %s at %s may be newer than the data on %s. To keep its writes, %s: %s",
				spec.Name, strings.Join(remote, ", "), spec.OtherSite(), node, how, api.OpSiteFailover.Command(api.SiteMoveRequest{Service: spec.Name, VerifiedOff: []string{own}})))
		}
	}
	if risk = RiskOf(answers...); risk.Verdict == api.RiskNothing && len(answers) > 0 {
		risk = api.Risk{Verdict: loss.Unknown.String(), Unknown: true, Text: "unknown: the data on " + node + " was not examined"}
	}
	return risk, notes
}
