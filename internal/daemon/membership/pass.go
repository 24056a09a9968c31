package membership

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
	"github.com/hanode/hanode/internal/base/pki"
)

// Pass is what a remote operator keeps in a file: a certificate with its key, and where the nodes are. Anyone who has it can act as that operator.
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
