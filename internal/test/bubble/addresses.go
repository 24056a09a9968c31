package bubble

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/netid/gate"
	"github.com/hanode/hanode/netid/vip"
)

// Answers reports whether this node has a virtual IP, and its gate lets packets pass.
func (m *Machine) Answers(ip string) bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return m.power.Err() == nil && slices.ContainsFunc(m.addresses, func(a vip.Address) bool {
		return a.Prefix.Addr().String() == ip && m.claimed[a.Service] && m.gateUntil[a.Service] > boottime.Now()
	})
}

// SetClientLink connects or disconnects the interface of the virtual IPs. The cluster's links are not affected.
func (m *Machine) SetClientLink(up bool) { m.w.locked(func() { m.linkDown = !up }) }

// SetGateDoubt sets what is wrong with the packet gate. "" repairs it.
func (m *Machine) SetGateDoubt(why string) { m.w.locked(func() { m.gateDoubt = why }) }

// packetGate implements node.Gate.
type packetGate struct{ m *Machine }

// Run fails at PowerOff, which makes the daemon exit without a handover.
func (g packetGate) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-g.m.power.Done():
		return errors.New("the machine was powered off")
	}
}

func (g packetGate) Refresh(no cluster.ServiceNo, deadline cluster.Instant) error {
	g.m.w.locked(func() { g.m.gateUntil[no] = deadline })
	return nil
}

func (g packetGate) Doubt() (why string) {
	g.m.w.locked(func() { why = g.m.gateDoubt })
	return why
}

func (g packetGate) Close(no cluster.ServiceNo) error            { return g.Refresh(no, 0) }
func (packetGate) SetVIPs(cluster.ServiceNo, []netip.Addr) error { return nil }
func (packetGate) ForgetStrangers() ([]netip.Addr, error)        { return nil, nil }
func (packetGate) Form() gate.Form                               { return gate.TCX }
func (packetGate) Stats() map[string]uint64                      { return nil }
func (packetGate) Shutdown() error                               { return nil }

// addresses implements node.Addresses.
type addresses struct{ m *Machine }

func (a addresses) SetKnown(all []vip.Address) error {
	a.m.w.locked(func() { a.m.addresses = all })
	return nil
}

func (a addresses) Claim(no cluster.ServiceNo) (map[netip.Prefix]string, error) {
	on := map[netip.Prefix]string{}
	a.m.w.locked(func() {
		a.m.claimed[no] = true
		for _, v := range a.m.addresses {
			if v.Service == no {
				on[v.Prefix] = v.Interface
			}
		}
	})
	return on, nil
}

func (a addresses) Drop(no cluster.ServiceNo) error {
	a.m.w.locked(func() { delete(a.m.claimed, no) })
	return nil
}

func (a addresses) Reach(no cluster.ServiceNo) (all bool, err error) {
	a.m.w.locked(func() {
		if a.m.linkDown && slices.ContainsFunc(a.m.addresses, func(v vip.Address) bool { return v.Service == no }) {
			all, err = true, errors.New("the interface has no link")
		}
	})
	return all, err
}

func (addresses) Run(context.Context) error            { return nil }
func (addresses) Clean(context.Context) error          { return nil }
func (addresses) Announce(...cluster.ServiceNo)        {}
func (addresses) Deletions(cluster.ServiceNo) [][]byte { return nil }
func (addresses) OnAlternate(cluster.ServiceNo) string { return "" }
func (addresses) RoutingError(cluster.ServiceNo) error { return nil }
func (addresses) Close() error                         { return nil }
