package specs

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
)

// checkVotes refuses a new vote = false that the cluster cannot honor. One that is in force already gets a warning, so that it does not
// block other changes.
func checkVotes(st *state.State, next *cluster.Spec) (problems, warnings []spec.Problem) {
	roles, now := st.VoteRoles(next), st.Compiled()
	allowed := roles.Allowed().Len()
	for _, no := range roles.Excluded.List() {
		name := st.MemberName(no)
		p := spec.Problem{Where: fmt.Sprintf("node %q vote", name)}
		refused := now == nil || !now.ExcludesVote(name)
		switch {
		case st.FeatureLevel < state.KnowsMachines:
			p.What = fmt.Sprintf("vote = false requires feature level %d, but the cluster is at level %d", state.KnowsMachines, st.FeatureLevel)
			p.Remedy = "upgrade all members, then run: hanode upgrade finish"
		case allowed < state.MinVoters:
			p.What = fmt.Sprintf("vote = false cannot take effect for %s: the cluster needs %d voters to survive a failure, and only %d may vote", name, state.MinVoters, allowed)
			p.Remedy = "add a node or a witness first, or remove vote = false"
		case roles.Voters.Has(no) && allowed%2 == 0 && allowed < roles.Voters.Len():
			p.What = fmt.Sprintf("without %s there are %d voters, which tolerate no more failures than %d", name, allowed, allowed-1)
			p.Remedy, refused = "set vote = false on one more node, or add a member", false
		default:
			continue
		}
		if refused {
			problems = append(problems, p)
		} else {
			warnings = append(warnings, p)
		}
	}
	return problems, warnings
}
