package service

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
)

// HasArrived says whether the tenure of e continues a move from the other site: the service has not
// been ready at this site since it came. So the next node runs the hooks if the first one fails.
func HasArrived(decisions []state.Decision, service string, e cluster.Epoch) bool {
	term := ticket.TermOf(e)
	came := false // the log still reaches back to before the move
	for i := range decisions {
		d := &decisions[i]
		if d.Service == service && ticket.TermOf(d.EpochTo) == term && d.EpochTo < e && d.ReadyMs != 0 {
			return false
		}
		came = came || d.ID == 1 || d.Service == service && ticket.TermOf(d.EpochFrom) < term
	}
	return came && term > 0
}

// arrivalEnv is what hooks are told of the move between sites that led to e; nil: none did.
func (s *Runner) arrivalEnv(e cluster.Epoch) []string {
	spec := s.Spec()
	if len(spec.Remotes) == 0 || !slices.ContainsFunc(spec.Hooks, cluster.HookSpec.OfSiteMove) {
		return nil
	}
	here, from := s.w.ArrivedAt(s.Name, e), spec.Remotes[0].Site
	if here == "" {
		return nil
	}
	return []string{"HANODE_OLD_SITE=" + from, "HANODE_NEW_SITE=" + here,
		"HANODE_OLD_ADDRESS=" + addressWords(spec.VIPsAt(from)), "HANODE_NEW_ADDRESS=" + addressWords(spec.VIPs)}
}

// addressWords names the addresses of one site only before those that both sites have.
func addressWords(vips []cluster.VIPSpec) string {
	var own, shared []string
	for _, v := range vips {
		if len(v.Sites) == 1 {
			own = append(own, v.Prefix.Addr().String())
		} else {
			shared = append(shared, v.Prefix.Addr().String())
		}
	}
	return strings.Join(append(own, shared...), " ")
}
