package data

import (
	"github.com/hanode/hanode/cluster"
)

// Coming words the copy that is catching up while nobody but the active here has everything; "": another one is whole, or none is on its way.
func (v *Copy) Coming() string {
	st, _, why := v.Status()
	v.mu.Lock()
	defer v.mu.Unlock()
	r, coming := comingCopy(st.Replicas, v.facts.InSync)
	if !coming || why != "" || st.Role != "active" || v.runsAsync() {
		return ""
	}
	return v.name(r.Member) + ": " + behindText(r)
}

// comingCopy is the copy that may soon have everything, if no other one has it now.
func comingCopy(others []cluster.Copy, inSync cluster.MemberSet) (next cluster.Copy, coming bool) {
	for _, r := range others {
		if inSync.Has(r.Member) {
			return cluster.Copy{}, false
		}
		if !coming && r.Connected && r.Failed == "" && r.Why == "" {
			next, coming = r, true
		}
	}
	return next, coming
}
