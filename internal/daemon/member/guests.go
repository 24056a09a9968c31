package member

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// A guest is a node of another site (state.Guest). It is no member, and the links do not know it: it comes with a certificate, as a remote operator does, and asks what concerns it
// (internal/daemon/site). This file takes it in.

// Hosted is what a guest learns as it joins: who it is there, and by whom.
type Hosted struct {
	Cluster string     `json:"cluster"`
	Site    string     `json:"site"`
	Nodes   []HostNode `json:"nodes"`
}

// HostNode is a node as the other site knows it.
type HostNode struct {
	No    cluster.MemberNo `json:"no"`
	Name  string           `json:"name"`
	Addrs []string         `json:"addrs"`
}

// HostNodes are the nodes of a cluster.
func HostNodes(st *state.State) (nodes []HostNode) {
	for i := range st.Members {
		if m := &st.Members[i]; !m.Removed && m.Role == cluster.RoleNode {
			nodes = append(nodes, HostNode{No: m.No, Name: m.Name, Addrs: membership.LocationOf(m).FromOutside()})
		}
	}
	return nodes
}

// origin is what a joining guest says of its own cluster.
type origin struct {
	Site    string                  `json:"site"`
	Members map[string]cluster.Role `json:"members"`
}

func originOf(c *decide.Core) origin {
	o := origin{Site: membership.SiteOf(c.State()), Members: map[string]cluster.Role{}}
	for _, m := range c.State().Members {
		if !m.Removed {
			o.Members[m.Name] = m.Role
		}
	}
	return o
}

// mayLink refuses a guest whose cluster cannot be linked with this one. The token stays unused.
func mayLink(st *state.State, from origin, token []byte) error {
	for _, t := range st.Tokens {
		if bytes.Equal(t.Hash, token) && t.Site != from.Site {
			return fmt.Errorf("the token was issued for site %s, but this site is named %s; at %s, run hanode site invite %s", t.Site, from.Site, membership.SiteOf(st), from.Site)
		}
	}
	for _, m := range st.Members {
		if role, ok := from.Members[m.Name]; ok && !m.Removed && (role == cluster.RoleNode || m.Role == cluster.RoleNode) {
			return fmt.Errorf("both sites have a member named %s, but names must be unique across sites; replace one of them with a member that has a different name", m.Name)
		}
	}
	return nil
}

// whoAsked is the name of who has joined with an id already, and by what it proved itself.
func whoAsked(st *state.State, id cluster.NodeID) (name string, asked []byte) {
	if m := st.MemberByID(id); m != nil && !m.Removed {
		return m.Name, m.Asked
	}
	if g := st.GuestByID(id); g != nil {
		return g.Name, g.Asked
	}
	return "", nil
}

// guest is the one with this identity; one without a name: there is none.
func (m *Member) guest(id cluster.NodeID) state.Guest {
	return Ask(m, func(c *decide.Core) state.Guest {
		if g := c.State().GuestByID(id); g != nil {
			return *g
		}
		return state.Guest{}
	})
}

// IsGuest says whether somebody is a guest of this cluster now.
func (m *Member) IsGuest(p link.Peer) bool {
	return p.Role == cluster.RoleGuest && m.guest(p.ID).Name == p.Name
}

// NodeAddrs are those at which nodes can be asked, this one's first. For a caller from outside, a node's public addresses come before its private ones.
func (m *Member) NodeAddrs(outside bool) (all []netip.AddrPort) {
	nodes := []membership.Location{m.Location()}
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if p := &c.State().Members[i]; !p.Removed && p.Role == cluster.RoleNode && p.ID != m.id {
				nodes = append(nodes, membership.LocationOf(p))
			}
		}
	})
	for _, n := range nodes {
		addrs, public, _ := n.Parsed() // they were checked when they were stored
		public = slices.DeleteFunc(public, func(a netip.AddrPort) bool { return !a.IsValid() })
		if outside {
			addrs, public = public, addrs
		}
		all = slices.Concat(all, addrs, public)
	}
	return all
}

func (m *Member) admitGuest(ctx context.Context, r link.JoinRequest) (link.JoinAnswer, error) {
	cert, err := m.cfg.Dir.CA.Sign(r.CSR, pki.Subject{ClusterID: m.ident.ClusterID, Role: r.Role, Name: r.Name, ID: r.ID}, time.Now())
	if err != nil {
		return link.JoinAnswer{}, err
	}
	mark, err := asked(&r)
	if err != nil {
		return link.JoinAnswer{}, err
	}
	name, by := "", []byte(nil)
	_ = m.On(func(c *decide.Core) { name, by = whoAsked(c.State(), r.ID) })
	if name != "" && !bytes.Equal(by, mark) {
		return link.JoinAnswer{}, link.ErrBadToken
	}
	set := state.GuestSet{Guest: state.Guest{ID: r.ID, Name: r.Name, Serial: pki.Serial(cert), Asked: mark}}
	if name == "" {
		h := pki.HashSecret(r.Secret)
		set.TokenHash = h[:]
	}
	var from origin
	if err := json.Unmarshal(r.Data, &from); err != nil {
		return link.JoinAnswer{}, fmt.Errorf("invalid site information from the remote node: %w", err)
	}
	if err := Ask(m, func(c *decide.Core) error { return mayLink(c.State(), from, set.TokenHash) }); err != nil {
		return link.JoinAnswer{}, err
	}
	o, err := m.Commit(ctx, &state.Command{Who: "join", GuestSet: &set})
	if err := errors.Join(err, o.Err()); err != nil {
		return link.JoinAnswer{}, err
	}
	data, err := json.Marshal(Ask(m, func(c *decide.Core) Hosted {
		return Hosted{Cluster: m.ident.Cluster, Site: membership.SiteOf(c.State()), Nodes: HostNodes(c.State())}
	}))
	a := link.JoinAnswer{Cert: cert.Raw, Data: data}
	for _, c := range m.cfg.Dir.PKI.CAs {
		a.CAs = append(a.CAs, c.Raw)
	}
	return a, err
}

// JoinAsGuest makes this node a guest of the cluster that a token names. It writes nothing.
func (m *Member) JoinAsGuest(ctx context.Context, t pki.Token) (*pki.Identity, *Hosted, error) {
	from, err := json.Marshal(Ask(m, originOf))
	if err != nil {
		return nil, nil, err
	}
	key, name := pki.NewKey(), m.ident.Name
	sub := pki.Subject{ClusterID: t.ClusterID, Role: cluster.RoleGuest, Name: name, ID: pki.NewNodeID()}
	csr, err := pki.NewRequest(key, sub)
	if err != nil {
		return nil, nil, err
	}
	a, err := m.ep.Join(ctx, link.JoinTarget{ClusterID: t.ClusterID, Addrs: t.Addrs, VerifyServer: func(chain []*x509.Certificate) error {
		_, err := t.VerifyServer(chain, time.Now())
		return err
	}}, link.JoinRequest{Secret: t.Secret[:], Name: name, Role: cluster.RoleGuest, ID: sub.ID, CSR: csr, Data: from})
	if err != nil {
		return nil, nil, err
	}
	cert, err := pki.ParseCert(a.Cert)
	if err != nil {
		return nil, nil, err
	}
	var cas []*x509.Certificate
	for _, der := range a.CAs {
		c, err := pki.ParseCert(der)
		if err != nil {
			return nil, nil, err
		}
		cas = append(cas, c)
	}
	id, err := pki.NewIdentity(cert, key, cas)
	if err != nil {
		return nil, nil, err
	}
	h := new(Hosted)
	if err := json.Unmarshal(a.Data, h); err != nil {
		return nil, nil, fmt.Errorf("invalid response from the cluster: %w", err)
	}
	return id, h, nil
}

// RenewGuest signs a new certificate for a guest, which proves itself by its present one.
func (m *Member) RenewGuest(ctx context.Context, p link.Peer, request []byte) ([]byte, error) {
	now, err := m.mostClocks()
	if err != nil {
		return nil, err
	}
	der, err := m.sign(request, pki.Subject{ClusterID: m.ident.ClusterID, Role: p.Role, Name: p.Name, ID: p.ID}, now)
	if err != nil {
		return nil, err
	}
	cert, err := pki.ParseCert(der)
	if err != nil {
		return nil, err
	}
	o, err := m.Commit(ctx, &state.Command{Who: "policy", GuestSet: &state.GuestSet{Guest: state.Guest{ID: p.ID, Serial: pki.Serial(cert)}}})
	return der, errors.Join(err, o.Err())
}
