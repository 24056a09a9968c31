package membership

import (
	"crypto/x509"
	"fmt"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestInvitationsAndMissingClocksAreExplained(t *testing.T) {
	contains(t, (&Invitation{Role: cluster.RoleWitness, Who: "ann", Replace: "w"}).Sentence(), "witness was created by ann to replace w")
	contains(t, (&Invitation{Site: "lyon"}).Sentence(), "site lyon was invited")
	contains(t, FewClocks{}, "does not have the member list")
	contains(t, FewClocks{Told: 1, Members: 3}, "only 1 of 3")
}

func TestOnlyAPrivateAndValidCredentialFileIsRead(t *testing.T) {
	file := t.TempDir() + "/credential"
	for text, want := range map[string]string{"junk": "not a valid credential", "{}": "names no cluster",
		string((&Pass{ClusterID: "5e5e"}).Encode()): "5e5e"} {
		must(t, os.WriteFile(file, []byte(text), 0o600))
		contains(t, fmt.Sprint(ReadPass(file)), want)
	}
	must(t, os.Chmod(file, 0o644))
	contains(t, fmt.Sprint(ReadPass(file)), "other users may have read")
}

func TestACredentialConnectsOnlyToANodeThatAllowsIt(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		ca, err := pki.NewAuthority(pki.NewClusterID(), time.Now())
		must(t, err)
		issue := func(role cluster.Role) *pki.Identity {
			key, subject := pki.NewKey(), pki.Subject{ClusterID: ca.ClusterID, Role: role, Name: "x", ID: pki.NewNodeID()}
			request, requestErr := pki.NewRequest(key, subject)
			cert, err := ca.Sign(request, subject, time.Now())
			must(t, requestErr, err)
			return &pki.Identity{Cert: cert, Key: key, CAs: []*x509.Certificate{ca.Cert}}
		}
		port, err := link.Listen(link.Config{Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:7400")}})
		must(t, err)
		go port.Run(t.Context())
		node, err := port.AddCluster(link.ClusterIdentity{ClusterID: ca.ClusterID, Self: link.Peer{ID: cluster.NodeID{1}, Name: "a"},
			Certificate: issue(cluster.RoleNode).TLS(), Verify: func([]*x509.Certificate) (link.Peer, error) {
				return link.Peer{ID: cluster.NodeID{2}, Name: "ann", Role: pki.RoleOperator}, nil
			}})
		must(t, err)
		var revoked atomic.Bool
		node.Listener(link.API, func(link.Peer) bool { return !revoked.Load() })

		ann := issue(pki.RoleOperator)
		key, err := pki.EncodeKey(ann.Key)
		valid := Pass{ClusterID: ca.ClusterID, Name: "ann", Addrs: []string{"junk", "127.0.0.1:7400"}, Key: string(key),
			Cert: string(pki.EncodeCerts(ann.Cert)), CA: string(pki.EncodeCerts(ca.Cert))}
		dial := func(p Pass) error { _, err := p.Dial(t.Context()); return err }
		must(t, err, dial(valid))
		for _, damaged := range []Pass{{}, {CA: valid.CA}, {CA: valid.CA, Cert: valid.Cert}, {CA: valid.CA, Cert: valid.CA, Key: valid.Key}} {
			contains(t, dial(damaged), "invalid credential")
		}
		revoked.Store(true)
		contains(t, dial(valid), "the credential of ann was revoked")
		node.Renew(issue(cluster.RoleWitness).TLS())
		contains(t, dial(valid), "that role is not allowed")
	})
}
