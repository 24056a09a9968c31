package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/operate/desk"
)

// addRemedies names the command that starts each service that is down.
func (b *Reporter) addRemedies(st *api.Status) {
	shared := b.SharedNow()
	for i := range st.Services {
		v := &st.Services[i]
		s := desk.SharedNamed(shared, v.Name)
		silent := s != nil && time.Since(b.Cfg.Sites.Visit(s.Peer).Heard) > desk.SilentAfter
		switch {
		case !st.Cluster.Quorum:
		case v.State == api.StateHeld:
			v.Remedy = &api.Remedy{Command: []string{"hanode", "service", "clear", v.Name}, Node: b.Self, Site: v.Site, Text: "Reset the failover limit. No data is lost."}
		case silent && s.State == api.SiteAway && slices.Contains(s.Spec.Nodes, b.Self):
			v.Remedy = b.declare("failover", s, s.Other)
		case silent && s.State == api.SiteUnconfirmed:
			v.Remedy = b.declare("claim", s, s.Holder)
		}
	}
}

func (b *Reporter) declare(verb string, s *desk.Shared, site string) *api.Remedy {
	off := []string{s.Peer}
	if heard := b.Cfg.Tickets.Standing(s.Name).ArbiterHeard; s.Arbitrated && (heard < 0 || heard > desk.SilentAfter) {
		off = append(off, "arbiter")
	}
	return &api.Remedy{Command: []string{"hanode", "site", verb, s.Name, "--i-have-verified-off=" + strings.Join(off, ",")}, Node: b.Self, Site: site, CanLoseData: true, VerifyOff: off,
		Text: fmt.Sprintf("If %s is powered off, start %s at %s. Writes that only %[1]s has will be missing.", s.Peer, s.Name, site)}
}
