package member

import "github.com/hanode/hanode/internal/daemon/membership"

// Location is where the member of a state directory is.
func (i *Identity) Location() membership.Location {
	return membership.Location{Addrs: i.Advertise, ReachedAt: i.ReachedAt}
}

func (p *Peer) location() membership.Location {
	return membership.Location{Addrs: p.Addrs, ReachedAt: p.ReachedAt}
}

// Location is where this run of the member listens, with the public addresses that are in force.
func (m *Member) Location() membership.Location {
	self := m.mesh.Self()
	return membership.LocationOfAddrs(self.Addrs, self.ReachedAt)
}
