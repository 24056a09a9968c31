package membership

import "github.com/hanode/hanode/cluster/state"

// SiteOf is what other sites call a cluster: the site of its founder, or else the cluster's name.
func SiteOf(st *state.State) string {
	if len(st.Members) > 0 && st.Members[0].Site != "" && st.Members[0].Site != "default" {
		return st.Members[0].Site
	}
	return st.Name
}

// HasItsVoters says that a group survives a loss and gives no more votes. A member without one, as a
// fourth is, then waits for nothing.
func HasItsVoters(st *state.State) bool {
	r := st.VoteRolesInForce()
	all := r.Voters | r.Others
	return r.Voters.Len() >= state.MinVoters && r.Next(all, all).Promote == nil
}
