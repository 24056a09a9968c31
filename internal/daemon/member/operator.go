package member

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
)

// Pass is what a remote operator keeps in a file: a certificate with its key, and where the nodes are. Whoever has it is that operator.
type Pass struct {
	Cluster   string    `json:"cluster"`
	ClusterID string    `json:"cluster_id"`
	Name      string    `json:"name"`
	Role      string    `json:"role"` // as it was made; what counts is what the log says
	Until     time.Time `json:"until"`
	Addrs     []string  `json:"addresses"` // of nodes
	CA        string    `json:"ca"`        // PEM
	Cert      string    `json:"cert"`
	Key       string    `json:"key"`
}

// Encode is the pass as its file holds it.
func (p *Pass) Encode() []byte {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		panic(err) // strings and a time
	}
	return append(b, '\n')
}

// ReadPass reads a pass from its file, which only its owner may be able to read.
func ReadPass(file string) (*Pass, error) {
	b, err := pki.ReadSecret(file)
	if err != nil {
		return nil, err
	}
	p := new(Pass)
	if err = json.Unmarshal(b, p); err == nil && p.ClusterID == "" {
		err = errors.New("it names no cluster")
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid credential file (%v); create one by running hanode operator create on a node", file, err)
	}
	return p, nil
}

// MakePass lets somebody operate from elsewhere, in the place of an operator of the same name. FewClocks is an error that passes by itself.
func (m *Member) MakePass(ctx context.Context, name, role, who string) (*Pass, error) {
	now, err := m.mostClocks()
	if err != nil {
		return nil, err
	}
	id := pki.NewNodeID()
	sub := pki.Subject{ClusterID: m.ident.ClusterID, Role: pki.RoleOperator, Name: name, ID: id}
	key := pki.NewKey()
	request, err := pki.NewRequest(key, sub)
	if err != nil {
		return nil, err
	}
	der, err := m.sign(request, sub, now)
	if errors.Is(err, errCannotSign) {
		return nil, fmt.Errorf("%w; run the command on a node that has it", err)
	}
	if err != nil {
		return nil, err
	}
	cert, err := pki.ParseCert(der)
	if err != nil {
		return nil, err
	}
	keyPEM, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	p := &Pass{Cluster: m.ident.Cluster, ClusterID: m.ident.ClusterID, Name: name, Role: role, Until: cert.NotAfter, Key: string(keyPEM),
		Cert: string(pki.EncodeCerts(cert)), CA: string(pki.EncodeCerts(m.identity.Load().CAs...))}
	_ = m.On(func(c *decide.Core) {
		for i := range c.State().Members {
			if n := &c.State().Members[i]; !n.Removed && n.Role == cluster.RoleNode {
				p.Addrs = append(p.Addrs, LocationOf(n).FromOutside()...)
			}
		}
	})
	o, err := m.Commit(ctx, &state.Command{Who: who, OperatorSet: &state.OperatorSet{Operator: state.Operator{ID: id, Name: name, Role: role, Serial: pki.Serial(cert), Until: state.Millis(cert.NotAfter), Who: who}},
		Decision: &state.Decision{Kind: "operator", OrderedBy: who, Outcome: "done", Sentence: fmt.Sprintf("%s was granted remote access (role %s) by %s", name, role, who)}})
	return p, errors.Join(err, o.Err())
}

// PassRefused says whether an error of Dial means that the cluster does not take the pass.
func PassRefused(err error) bool {
	var r *link.RefusedError
	return errors.As(err, &r)
}

// Dial connects to a node as the operator that the pass is for.
func (p *Pass) Dial(ctx context.Context) (net.Conn, error) {
	cas, err := pki.DecodeCerts([]byte(p.CA))
	if err != nil {
		return nil, fmt.Errorf("invalid credential: %w", err)
	}
	certs, err := pki.DecodeCerts([]byte(p.Cert))
	if err != nil {
		return nil, fmt.Errorf("invalid credential: %w", err)
	}
	key, err := pki.DecodeKey([]byte(p.Key))
	if err != nil {
		return nil, fmt.Errorf("invalid credential: %w", err)
	}
	id, err := pki.NewIdentity(certs[0], key, cas)
	if err != nil {
		return nil, fmt.Errorf("invalid credential: %w", err)
	}
	var addrs []netip.AddrPort
	for _, a := range p.Addrs {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			addrs = append(addrs, ap)
		}
	}
	v := pki.Verifier{ClusterID: p.ClusterID, Roots: cas, Now: time.Now}
	conn, err := link.Outsider{ClusterID: p.ClusterID, Certificate: id.TLS(), Verify: func(chain []*x509.Certificate) error {
		_, err := v.Verify(chain, cluster.RoleNode)
		return err
	}}.Dial(ctx, addrs, link.API)
	if r := (*link.RefusedError)(nil); errors.As(err, &r) && r.Code == "not-allowed" {
		return nil, &link.RefusedError{Code: r.Code, Text: "the credential of " + p.Name + " was revoked, was replaced or has expired"}
	}
	return conn, err
}
