package member

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// InitOptions make the first member of a new cluster.
type InitOptions struct {
	Dir       string
	Name      string
	Cluster   string
	Site      string
	Advertise string   // IP or IP:PORT
	Links     []string // further addresses, IP or IP:PORT
	ReachedAt []string // behind NAT: the public addresses of Advertise and Links
}

// Init makes a new cluster's first member: its authority, identity and log. It starts nothing.
func Init(o InitOptions) (*Identity, error) {
	at, err := arguments(o.Name, o.Advertise, o.Links, o.ReachedAt)
	if err != nil {
		return nil, err
	}
	if err := CheckFresh(o.Dir); err != nil {
		return nil, err
	}
	now := time.Now()
	clusterID := pki.NewClusterID()
	ca, err := pki.NewAuthority(clusterID, now)
	if err != nil {
		return nil, err
	}
	node := pki.NewNodeID()
	key := pki.NewKey()
	sub := pki.Subject{ClusterID: clusterID, Role: cluster.RoleNode, Name: o.Name, ID: node}
	csr, err := pki.NewRequest(key, sub)
	if err != nil {
		return nil, err
	}
	cert, err := ca.Sign(csr, sub, now)
	if err != nil {
		return nil, err
	}
	id, err := pki.NewIdentity(cert, key, []*x509.Certificate{ca.Cert})
	if err != nil {
		return nil, err
	}
	ident := Identity{ClusterID: clusterID, Cluster: o.Cluster, Name: o.Name, Role: pki.RoleWord(cluster.RoleNode), Site: o.Site, NodeID: node.String(),
		Advertise: at.Addrs, ReachedAt: at.ReachedAt, First: true}
	if err := CreateDir(o.Dir, ident, id, ca, nil); err != nil {
		return nil, err
	}
	return &ident, raft.Bootstrap(filepath.Join(o.Dir, "raft"), clusterID, cluster.ServerID(o.Name, node))
}

// JoinOptions make this machine a member of an existing cluster.
type JoinOptions struct {
	Dir       string
	Token     string
	Name      string
	Role      cluster.Role
	Site      string
	Advertise string
	Links     []string
	ReachedAt []string
	Log       *slog.Logger
	Endpoint  *link.Endpoint // of a witness that runs and has the port; nil: one for the time of the join
}

// joinExtra and joinAdmitted are what members tell each other at a join beside what the link needs.
type joinExtra struct {
	Site string `json:"site"`
}

type joinAdmitted struct {
	Cluster string `json:"cluster"`
	Peers   []Peer `json:"peers"`
	CAKey   []byte `json:"ca_key,omitempty"` // for nodes, so that each of them can make tokens
}

// ListensAt are the addresses of a member that joins with o.
func ListensAt(o JoinOptions) ([]netip.AddrPort, error) {
	at, err := arguments(o.Name, o.Advertise, o.Links, o.ReachedAt)
	if err != nil {
		return nil, err
	}
	return membership.ParseAddrs(at.Addrs)
}

// Join asks the cluster that the token names to take this machine in, and makes the state directory.
func Join(ctx context.Context, o JoinOptions) (*Identity, error) {
	at, err := arguments(o.Name, o.Advertise, o.Links, o.ReachedAt)
	if err != nil {
		return nil, err
	}
	t, err := pki.ParseToken(o.Token)
	if err != nil {
		return nil, Misuse{Err: err}
	}
	if err := CheckFresh(o.Dir); err != nil {
		return nil, err
	}
	if t.Role == cluster.RoleGuest {
		return nil, fmt.Errorf("this is a site token; pass it to hanode site join, or create a join token with hanode token create --role %s", pki.RoleWord(o.Role))
	}
	if t.Role != o.Role {
		return nil, fmt.Errorf("this token is for a %s; create the right one with hanode token create --role %s", pki.RoleWord(t.Role), pki.RoleWord(o.Role))
	}
	node, key := pki.NewNodeID(), pki.NewKey()
	sub := pki.Subject{ClusterID: t.ClusterID, Role: o.Role, Name: o.Name, ID: node}
	csr, err := pki.NewRequest(key, sub)
	if err != nil {
		return nil, err
	}
	addrs, public, err := at.Parsed()
	if err != nil {
		return nil, err
	}
	extra, _ := json.Marshal(joinExtra{Site: o.Site})
	target := link.JoinTarget{ClusterID: t.ClusterID, Addrs: t.Addrs, VerifyServer: func(chain []*x509.Certificate) error {
		_, err := t.VerifyServer(chain, time.Now())
		return err
	}}
	request := link.JoinRequest{Secret: t.Secret[:], Name: o.Name, Role: o.Role, ID: node, Addrs: addrs, ReachedAt: public, CSR: csr, Data: extra}
	var a link.JoinAnswer
	if o.Endpoint != nil {
		a, err = o.Endpoint.Join(ctx, target, request)
	} else {
		a, err = link.RunJoin(ctx, link.Config{Listen: addrs, Log: o.Log}, target, request)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot join as %s: %w", o.Name, err)
	}
	return finishJoin(o, sub, key, a, at)
}

func finishJoin(o JoinOptions, sub pki.Subject, key cryptoSigner, a link.JoinAnswer, at membership.Location) (*Identity, error) {
	cert, err := x509.ParseCertificate(a.Cert)
	if err != nil {
		return nil, fmt.Errorf("the cluster issued an invalid certificate: %w", err)
	}
	var cas []*x509.Certificate
	for _, der := range a.CAs {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("the cluster sent an invalid CA key or certificate: %w", err)
		}
		cas = append(cas, c)
	}
	id, err := pki.NewIdentity(cert, key, cas)
	if err != nil {
		return nil, err
	}
	var ad joinAdmitted
	if err := json.Unmarshal(a.Data, &ad); err != nil {
		return nil, fmt.Errorf("invalid response from the cluster: %w", err)
	}
	var ca *pki.Authority
	if len(ad.CAKey) > 0 {
		if ca, err = pki.ParseAuthority(sub.ClusterID, ad.CAKey, cas[0]); err != nil {
			return nil, err
		}
	}
	ident := Identity{ClusterID: sub.ClusterID, Cluster: ad.Cluster, Name: sub.Name, Role: pki.RoleWord(sub.Role), Site: o.Site, NodeID: sub.ID.String(), Advertise: at.Addrs, ReachedAt: at.ReachedAt}
	return &ident, CreateDir(o.Dir, ident, id, ca, ad.Peers)
}

// found makes the first commands of a new cluster on its first member: those that are not in the log yet.
func (m *Member) found(ctx context.Context) error {
	addrs := m.ident.Advertise
	from, err := m.restored()
	if err != nil {
		return fmt.Errorf("cannot read the imported backup data: %w", err)
	}
	first, again := from, false
	if from != nil {
		if first, again, err = from.BeginOn(m.ident.Name); err != nil {
			return err
		}
	}
	exists, listed := false, false // where the log is slow a step may be in it whose outcome nobody heard
	if err := m.On(func(c *decide.Core) {
		exists, listed = c.State().ClusterID != "", c.State().MemberByID(m.id) != nil
	}); err != nil {
		return err
	}
	commit := func(c *state.Command) error {
		o, err := m.Commit(ctx, c)
		return errors.Join(err, o.Err())
	}
	if !exists {
		if err := commit(&state.Command{Who: "init", Init: &state.Init{ClusterID: m.ident.ClusterID, Name: m.ident.Cluster, GossipKey: newGossipKey(), Level: cmp.Or(m.cfg.FirstLevel, state.FeatureLevel), Restored: first}}); err != nil {
			return err
		}
	}
	if !listed {
		if err := commit(&state.Command{Who: "init", MemberAdd: &state.MemberAdd{Member: state.Member{ID: m.id, Name: m.ident.Name, Role: cluster.RoleNode,
			Site: m.ident.Site, Addrs: addrs, ReachedAt: m.ident.ReachedAt, Version: m.cfg.Version, Serial: pki.Serial(m.cfg.Dir.PKI.Cert), CertEnd: state.Millis(m.cfg.Dir.PKI.Cert.NotAfter)}}}); err != nil {
			return err
		}
	}
	if again {
		if err := commit(&state.Command{Who: "restore", SpecApply: &state.SpecApply{Base: from.Spec.N, Source: from.Spec.Source, Compiled: from.Spec.Compiled}}); err != nil {
			return err
		}
	}
	m.founded()
	return nil
}

// MakeToken invites one new member, and returns the number of the decision.
func (m *Member) MakeToken(ctx context.Context, i membership.Invitation) (pki.Token, uint64, error) {
	ca := m.cfg.Dir.CA
	if ca == nil {
		return pki.Token{}, 0, errors.New("this member cannot sign certificates; create the token on a node that has the cluster's CA key")
	}
	if i.TTL <= 0 || i.TTL > 7*24*time.Hour {
		return pki.Token{}, 0, fmt.Errorf("invalid TTL %v: must be greater than 0 and at most 168h", i.TTL)
	}
	if (i.Role == cluster.RoleGuest) != (i.Site != "") {
		return pki.Token{}, 0, errors.New("a site name is required for remote nodes and is not allowed for other roles; use hanode site invite SITE")
	}
	if err := m.WaitJoined(ctx); err != nil {
		return pki.Token{}, 0, err
	}
	addrs := m.NodeAddrs(i.Role == cluster.RoleGuest)
	if len(addrs) > 8 {
		addrs = addrs[:8]
	}
	t, err := ca.NewToken(addrs, i.Role, i.Name, time.Now().Add(i.TTL))
	if err != nil {
		return t, 0, err
	}
	h := t.Record().Hash
	o, err := m.Commit(ctx, &state.Command{Who: i.Who, Reason: i.Reason,
		TokenCreate: &state.Token{Hash: h[:], Role: i.Role, Site: i.Site, Name: i.Name, Until: state.Millis(t.Expires), Replace: i.Replace, Who: i.Who},
		Decision:    &state.Decision{Kind: "token", OrderedBy: i.Who, Reason: i.Reason, Outcome: "done", Sentence: i.Sentence()}})
	return t, o.Decision, errors.Join(err, o.Err())
}

// WaitJoined returns when the log has admitted this run.
func (m *Member) WaitJoined(ctx context.Context) error {
	t := time.NewTicker(10 * time.Millisecond)
	defer t.Stop()
	for {
		joined := false
		if err := m.On(func(c *decide.Core) { joined = c.Joined() }); err != nil {
			return err
		}
		if joined {
			return nil
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return errors.New("this member has not been admitted to the cluster yet, which requires a reachable leader and a quorum; run hanode status to see the cause")
		}
	}
}

// serveJoin lets new members join through this one, if it can sign.
func (m *Member) serveJoin() {
	if m.cfg.Dir.CA == nil {
		return
	}
	m.mesh.ServeJoin(&link.JoinHandler{Authorize: m.authorize, Admit: m.admit})
}

// asked binds a token to the key of the one request that it was used for. A lost answer may be asked for again, with that key only: whoever finds a used token
// gets nothing for it.
func asked(r *link.JoinRequest) ([]byte, error) {
	key, err := pki.RequestKey(r.CSR)
	if err != nil {
		return nil, err
	}
	token := pki.HashSecret(r.Secret)
	sum := sha256.Sum256(append(token[:], key...))
	return sum[:], nil
}

func (m *Member) authorize(ctx context.Context, r link.JoinRequest) error {
	h := pki.HashSecret(r.Secret)
	mark, err := asked(&r)
	if err != nil {
		return err
	}
	err = link.ErrBadToken
	e := m.On(func(c *decide.Core) {
		st := c.State()
		for i := range st.Tokens {
			t := &st.Tokens[i]
			if !bytes.Equal(t.Hash, h[:]) {
				continue
			}
			rec := pki.TokenRecord{Hash: h, Role: t.Role, Name: t.Name, Expires: time.UnixMilli(t.Until)}
			if name, by := whoAsked(st, r.ID); !t.Used || name == r.Name && bytes.Equal(by, mark) {
				err = rec.Check(r.Secret, r.Role, r.Name, time.Now())
			}
			if have := st.MemberByName(r.Name); err == nil && have != nil && have.ID != r.ID && have.Name != t.Replace {
				err = fmt.Errorf("a member named %s already exists; choose a different --name, or create the token with --replace %s", r.Name, r.Name)
				if r.Role == cluster.RoleGuest {
					err = fmt.Errorf("both sites have a member named %s; replace one of them with a member that has a different name", r.Name)
				}
			}
			if err == nil && len(r.ReachedAt) > 0 && st.FeatureLevel < state.KnowsMachines {
				err = fmt.Errorf("--reached-at requires feature level %d, but the cluster is at level %d; upgrade all members, then run hanode upgrade finish", state.KnowsMachines, st.FeatureLevel)
			}
			if err == nil && !t.Used && t.Replace != "" {
				err = mayReplace(c, t.Replace)
			}
			if have := st.GuestByName(r.Name); err == nil && have != nil && have.ID != r.ID {
				err = fmt.Errorf("the cluster already has a remote node named %s from site %s; choose a different name or, if that node no longer exists, run this in that cluster: hanode site remove %[2]s --remote %[1]s", r.Name, have.Site)
			}
		}
	})
	if e != nil {
		return e
	}
	if errors.Is(err, pki.ErrBadToken) {
		m.log.Warn("refused a join request", "from", r.From, "name", r.Name, "why", err)
		return link.ErrBadToken
	}
	return err
}

func (m *Member) admit(ctx context.Context, r link.JoinRequest) (link.JoinAnswer, error) {
	if r.Role == cluster.RoleGuest {
		return m.admitGuest(ctx, r)
	}
	ca := m.cfg.Dir.CA
	cert, err := ca.Sign(r.CSR, pki.Subject{ClusterID: m.ident.ClusterID, Role: r.Role, Name: r.Name, ID: r.ID}, time.Now())
	if err != nil {
		return link.JoinAnswer{}, err
	}
	var extra joinExtra
	if err := json.Unmarshal(r.Data, &extra); err != nil {
		return link.JoinAnswer{}, fmt.Errorf("invalid description of the joining member: %w", err)
	}
	h := pki.HashSecret(r.Secret)
	mark, err := asked(&r)
	if err != nil {
		return link.JoinAnswer{}, err
	}
	known, other, pinned := false, false, ""
	_ = m.On(func(c *decide.Core) {
		pinned = c.State().WhyPinned(c.State().ReplacedBy(h[:]))
		p := c.State().MemberByID(r.ID)
		known, other = p != nil, p != nil && (p.Removed || !bytes.Equal(p.Asked, mark))
		if all := c.State().Members; extra.Site == "" && len(all) > 0 {
			extra.Site = all[0].Site // a cluster is one site, which its founder names
		}
	})
	if other { // since it was authorized
		return link.JoinAnswer{}, link.ErrBadToken
	}
	if !known && pinned != "" {
		return link.JoinAnswer{}, fmt.Errorf("%s. Move its services or remove it from the cluster first; see hanode status", pinned)
	}
	if !known {
		o, err := m.Commit(ctx, &state.Command{Who: "join", MemberAdd: &state.MemberAdd{TokenHash: h[:], Member: state.Member{ID: r.ID, Name: r.Name, Role: r.Role,
			Site: cmp.Or(extra.Site, "default"), Addrs: membership.AddrStrings(r.Addrs), ReachedAt: membership.LocationOfAddrs(r.Addrs, r.ReachedAt).ReachedAt, Serial: pki.Serial(cert), CertEnd: state.Millis(cert.NotAfter), Asked: mark}}})
		if err := errors.Join(err, o.Err()); err != nil {
			return link.JoinAnswer{}, err
		}
	}
	ad := joinAdmitted{Cluster: m.ident.Cluster, Peers: []Peer{{ID: m.id.String(), Name: m.ident.Name, Role: m.ident.Role, Addrs: m.ident.Advertise, ReachedAt: m.Location().ReachedAt, Serial: pki.Serial(m.identity.Load().Cert)}}}
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if p := &c.State().Members[i]; !p.Removed && p.ID != m.id && p.ID != r.ID {
				ad.Peers = append(ad.Peers, peerOf(p))
			}
		}
	})
	if r.Role == cluster.RoleNode {
		if ad.CAKey, err = ca.KeyPEM(); err != nil {
			return link.JoinAnswer{}, err
		}
	}
	data, err := json.Marshal(ad)
	a := link.JoinAnswer{Cert: cert.Raw, Data: data}
	for _, c := range m.cfg.Dir.PKI.CAs {
		a.CAs = append(a.CAs, c.Raw)
	}
	return a, err
}

// Fingerprint is that of the authority in a state directory.
func Fingerprint(dir string) (string, error) {
	id, err := pki.LoadIdentity(dir)
	if err != nil {
		return "", err
	}
	return pki.FingerprintOf(id.CAs[0]).String(), nil
}
