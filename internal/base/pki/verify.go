package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// ErrRevoked is what Verify returns, wrapped, for a certificate whose serial is revoked.
var ErrRevoked = errors.New("the certificate has been revoked")

// ErrExpired is what Verify returns, wrapped, for a certificate that is not valid at the verifier's time.
var ErrExpired = errors.New("the certificate has expired or is not yet valid")

// Verifier tells who is at the other end of a connection. It is safe for concurrent use if its functions are.
type Verifier struct {
	ClusterID string
	Roots     []*x509.Certificate      // the cluster's authority; two while it is being replaced
	Now       func() time.Time         // the time at which certificates must be valid
	Revoked   func(serial string) bool // nil: none is
	// Known, if set, is the serial of the newest certificate that the cluster has of a member; "": it knows none. That very certificate is accepted
	// outside its time too: an expiry that nobody has prevented, or a clock that is wrong by years, must not take members from each other.
	Known func(Subject) string
}

// Verify checks the chain that a peer presented, leaf first, and returns whom it speaks for. If roles are given, its role
// must be one of them.
func (v *Verifier) Verify(chain []*x509.Certificate, roles ...cluster.Role) (Subject, error) {
	if len(chain) == 0 {
		return Subject{}, errors.New("no certificate was presented; join the cluster first")
	}
	leaf := chain[0]
	err := v.verifyChain(leaf, v.Now())
	if errors.Is(err, ErrExpired) && v.known(leaf) {
		err = v.verifyChain(leaf, leaf.NotBefore.Add(leaf.NotAfter.Sub(leaf.NotBefore)/2))
	}
	if err != nil {
		return Subject{}, err
	}
	if leaf.IsCA || len(leaf.URIs) != 1 || len(leaf.DNSNames)+len(leaf.IPAddresses)+len(leaf.EmailAddresses) != 0 {
		return Subject{}, errors.New("not a member certificate: it must contain exactly one hanode:// name and no other names")
	}
	s, err := ParseURI(leaf.URIs[0])
	if err != nil {
		return Subject{}, err
	}
	if s.ClusterID != v.ClusterID {
		return Subject{}, fmt.Errorf("the certificate of %s belongs to cluster %s, but this is cluster %s", s.Name, s.ClusterID, v.ClusterID)
	}
	if v.Revoked != nil && v.Revoked(Serial(leaf)) {
		return Subject{}, fmt.Errorf("rejected certificate %s of %s: %w because its owner was removed from the cluster; join again", Serial(leaf), s.Name, ErrRevoked)
	}
	if len(roles) > 0 && !slices.Contains(roles, s.Role) {
		return Subject{}, fmt.Errorf("%s is %s %s, and that role is not allowed on this connection", s.Name, article(s.Role), RoleWord(s.Role))
	}
	return s, nil
}

// known says whether leaf is the newest certificate that the cluster has of the member that it names.
func (v *Verifier) known(leaf *x509.Certificate) bool {
	if v.Known == nil || len(leaf.URIs) != 1 {
		return false
	}
	s, err := ParseURI(leaf.URIs[0])
	return err == nil && v.Known(s) == Serial(leaf)
}

func (v *Verifier) verifyChain(leaf *x509.Certificate, now time.Time) error {
	roots := x509.NewCertPool()
	for _, c := range v.Roots {
		roots.AddCert(c)
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots:         roots,
		Intermediates: x509.NewCertPool(), // none: only a root itself signs members
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	var invalid x509.CertificateInvalidError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the certificate of %q is valid from %s to %s, but the time on this machine is %s: %w; correct the clocks, or renew the certificate",
			leaf.Subject.CommonName, leaf.NotBefore.UTC().Format(time.RFC3339), leaf.NotAfter.UTC().Format(time.RFC3339),
			now.UTC().Format(time.RFC3339), ErrExpired)
	}
	return fmt.Errorf("the certificate of %q was not issued by this cluster's CA: %w", leaf.Subject.CommonName, err)
}

func article(r cluster.Role) string {
	if r == RoleOperator {
		return "an"
	}
	return "a"
}
