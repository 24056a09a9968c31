package service

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
)

// AddressKeeper is what a service needs of netid. It is declared here so that the runner can be tested without the kernel.
type AddressKeeper interface {
	Claim(cluster.ServiceNo) (map[netip.Prefix]string, error)
	Drop(cluster.ServiceNo) error
}

// announcesLate says whether the addresses are taken only when the service is ready.
func (s *Runner) announcesLate() bool {
	vips := s.Spec().VIPs
	return len(vips) > 0 && vips[0].Announce == "ready"
}

// claimAddresses takes the addresses and tells the network.
func (s *Runner) claimAddresses(ctx context.Context, m *Move) error {
	if len(s.Addresses) == 0 {
		return nil
	}
	err := s.runHooks(ctx, "before-announce", m)
	if s.unclaimed = err != nil; s.unclaimed {
		s.noteFailure(err.Error(), s.Spec().OnFailure.Then)
		s.RecordSteps()
		return err
	}
	on, err := s.w.Addresses.Claim(s.No)
	for p, dev := range on {
		s.AddStepOf(state.StepAddress, fmt.Sprintf("%s on %s, announced", p.Addr(), dev), "")
	}
	if s.unclaimed = err != nil; s.unclaimed {
		s.noteFailure("cannot assign the virtual IPs: "+err.Error(), "failover")
		return err
	}
	if s.w.TellClients != nil {
		s.w.TellClients(s)
	}
	s.mu.Lock()
	s.claimedAt = s.w.Now()
	s.mu.Unlock()
	s.runHooks(ctx, "after-announce", m)
	return nil
}

// HasAddresses says whether the addresses were taken in this tenure.
func (s *Runner) HasAddresses() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.claimedAt != 0
}

// doWhatWaitedForReady does what has waited for the service to be ready.
func (s *Runner) doWhatWaitedForReady(ctx context.Context, e cluster.Epoch) {
	if !s.isCurrent(e) {
		return
	}
	m := s.presentMove(ctx, e)
	if s.announcesLate() && !s.HasAddresses() {
		if s.claimAddresses(ctx, m) != nil {
			return
		}
	}
	s.beginOffer(e)
	if m.failover() {
		s.runHooks(ctx, "after-failover", m)
	}
	if s.arrival != nil {
		s.runHooks(ctx, "after-site", m)
		s.arrival = nil
	}
	s.RecordSteps()
}

// answeredAt is when the addresses answered in this tenure; 0: not yet. Called with mu held.
func (s *Runner) answeredAt() cluster.Instant {
	if len(s.Addresses) > 0 {
		return s.claimedAt
	}
	return s.openedAt
}
