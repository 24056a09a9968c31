package member

import (
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/pki"
)

// A cluster that was forked to one member because its majority was lost may have that majority back: the power returns, and the old members find each other. They look for
// this member too. It still answers to its old name, with the certificate that it had there, and says to each that it was removed; that ends its daemon.

// formerDir holds a directory for each cluster that this member was in before, with its identity there.
const formerDir = "former"

// keepFormer keeps this member's present identity for the old cluster's members, before the new one takes its place. A repetition finds it done.
func (d *Dir) keepFormer(clusterID string) error {
	into := filepath.Join(d.Path, formerDir, clusterID)
	if _, err := os.Stat(into); err == nil {
		return nil
	}
	old, err := pki.LoadIdentity(d.Path)
	if err != nil {
		return fmt.Errorf("cannot save the old cluster's certificate: %w", err)
	}
	half := into + ".half"
	if err := errors.Join(os.RemoveAll(half), os.MkdirAll(half, 0o700)); err != nil {
		return err
	}
	if err := old.Save(half); err != nil {
		return err
	}
	return os.Rename(half, into)
}

// openFormer answers to this member's old names. Whoever cannot be answered is as if this member were off.
func (m *Member) openFormer(self link.Peer) {
	found, _ := filepath.Glob(filepath.Join(m.cfg.Dir.Path, formerDir, "*", pki.CertFile))
	for _, file := range found {
		id, err := pki.LoadIdentity(filepath.Dir(file))
		if err != nil || id.Subject.ClusterID == m.ident.ClusterID {
			m.log.Warn("cannot notify the members of the previous cluster that it was forked", "dir", filepath.Dir(file), "err", err)
			continue
		}
		mesh, err := m.ep.AddCluster(link.ClusterIdentity{ClusterID: id.Subject.ClusterID, Self: self, Incarnation: m.cfg.Dir.Inc, Certificate: id.TLS(),
			Verify: func(chain []*x509.Certificate) (link.Peer, error) {
				// They may have been off for longer than their certificates last.
				v := &pki.Verifier{ClusterID: id.Subject.ClusterID, Roots: id.CAs, Now: func() time.Time { return chain[0].NotBefore.Add(chain[0].NotAfter.Sub(chain[0].NotBefore) / 2) }}
				s, err := v.Verify(chain)
				return link.Peer{ID: s.ID, Name: s.Name, Role: s.Role}, err
			}})
		if err != nil {
			m.log.Warn("cannot notify the members of the previous cluster that it was forked", "cluster", id.Subject.ClusterID, "err", err)
			continue
		}
		m.former = append(m.former, mesh)
	}
}

// tellFormer names those whom a fork left behind: the log marks them as removed.
func (m *Member) tellFormer(removed []cluster.NodeID) {
	for _, f := range m.former {
		f.SetRemoved(removed)
	}
}
