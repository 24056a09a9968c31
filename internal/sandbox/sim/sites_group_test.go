package sim

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// In one seed of groupedEvery, the shared service is in a group with a front end that starts after it.
// checkOneSite looks at the gates of all services, so it finds a split group too.
const (
	groupedEvery = 3
	frontEnd     = "front"
)

func (p *pair) grouped() bool { return p.third.o.Seed%groupedEvery == 0 }

// addFrontEnd makes a group of the shared service and one without a volume.
func addFrontEnd(s *cluster.Spec) {
	s.Services[0].Group = "shop"
	front := s.Services[0]
	front.Name, front.Volumes, front.After, front.Load = frontEnd, nil, []string{shared}, 0
	s.Services = append(s.Services, front)
}

// parts are an operator's command for all members, with a node of this site.
func (d *daemon) parts(node string, basis func(ticket.Record) tickets.Basis) (parts []tickets.Part) {
	for _, s := range d.h.core.State().Services {
		p := tickets.Part{Order: tickets.Order{Service: s.Name, Who: "operator"}, Node: node}
		if basis != nil {
			p.Basis = basis(s.Lock.Ticket)
		}
		parts = append(parts, p)
	}
	return parts
}

func released(r ticket.Record) tickets.Basis {
	word := r.Word()
	return tickets.Basis{Released: &word}
}

// anyService says whether f is true for a service of a site.
func anyService(st *state.State, f func(*state.Service) bool) bool {
	for i := range st.Services {
		if f(&st.Services[i]) {
			return true
		}
	}
	return false
}

// The other site takes over the group as it knows it. The new member is in manual mode, so only A5 stops it.
func TestAMemberThatJoinsDuringAWANOutageStopsBeforeTheTakeover(t *testing.T) {
	takeovers := 0
	for seed := uint64(1); seed <= 40; seed++ {
		r := playSites(Options{Seed: seed}, func(p *pair, all [3]*world) {
			for _, w := range all {
				w.healed = true // no random faults or commands
			}
			if p.build(); p.grouped() || !p.automatic {
				return
			}
			paris := p.sites[0]
			runTogether(all, int64(time.Minute))
			p.cutLines(0, 1)
			addFrontEnd(&paris.specs.spec)
			paris.order(paris.leader(), paris.specCommand(paris.leader().core.State().Spec.N))
			runTogether(all, int64(time.Minute+2*time.Second))
			p.cutLines(0, 2)
			runTogether(all, int64(3*time.Minute))
			if p.sites[1].acting() != nil && paris.leader().core.State().ServiceByName(frontEnd).Lock.Epoch != 0 {
				takeovers++
			}
		})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
	}
	if takeovers < 5 {
		t.Errorf("the other site took over after the new member had started in only %d seeds", takeovers)
	}
}
