package pki

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// A renewal that is cut off after any of its steps leaves an identity that can be read, the old or the new one, and the next renewal works.
func TestARenewalThatIsCutOffLeavesAWholeIdentity(t *testing.T) {
	a := authority(t)
	old, next, third := member(t, a, "a", cluster.RoleNode), member(t, a, "a", cluster.RoleNode), member(t, a, "a", cluster.RoleNode)
	files := map[string]func(dir string) error{
		nextKeyFile: func(dir string) error {
			key, err := encodeKey(next.Key)
			if err != nil {
				return err
			}
			return WriteSecret(filepath.Join(dir, nextKeyFile), key)
		},
		CertFile: func(dir string) error { return WriteSecret(filepath.Join(dir, CertFile), EncodeCerts(next.Cert)) },
		KeyFile:  func(dir string) error { return os.Rename(filepath.Join(dir, nextKeyFile), filepath.Join(dir, KeyFile)) },
	}
	steps := []string{nextKeyFile, CertFile, KeyFile}
	for done := 0; done <= len(steps); done++ {
		dir := t.TempDir()
		if err := old.Save(dir); err != nil {
			t.Fatal(err)
		}
		for _, s := range steps[:done] {
			if err := files[s](dir); err != nil {
				t.Fatal(err)
			}
		}
		want := old
		if done >= 2 {
			want = next
		}
		got, err := LoadIdentity(dir)
		if err != nil || Serial(got.Cert) != Serial(want.Cert) {
			t.Fatalf("cut off after %d steps: %v", done, err)
		}
		if err := third.Replace(dir); err != nil {
			t.Fatalf("the next renewal after %d steps: %v", done, err)
		}
		if got, err := LoadIdentity(dir); err != nil || Serial(got.Cert) != Serial(third.Cert) {
			t.Fatalf("after the next renewal: %v", err)
		}
		if _, err := os.Stat(filepath.Join(dir, nextKeyFile)); !os.IsNotExist(err) {
			t.Errorf("a second key is left: %v", err)
		}
	}
}

func TestTheNewestKnownCertificateIsAcceptedAfterItsEndAndNoOther(t *testing.T) {
	a, other := authority(t), authority(t)
	id, newer := member(t, a, "a", cluster.RoleNode), member(t, a, "a", cluster.RoleNode)
	known := Serial(id.Cert)
	v := Verifier{ClusterID: a.ClusterID, Roots: id.CAs, Now: func() time.Time { return day0.Add(400 * 24 * time.Hour) }, Known: func(Subject) string { return known }}
	chain := id.TLS()
	if _, err := v.Verify(certs(t, chain.Certificate)); err != nil {
		t.Errorf("the newest one: %v", err)
	}
	if _, err := v.Verify(certs(t, newer.TLS().Certificate)); err == nil {
		t.Error("an expired one that the cluster does not name was accepted")
	}
	known = Serial(member(t, other, "a", cluster.RoleNode).Cert)
	if _, err := v.Verify(certs(t, chain.Certificate)); err == nil {
		t.Error("one that was replaced was accepted after its end")
	}
	foreign := member(t, other, "a", cluster.RoleNode)
	known = Serial(foreign.Cert)
	if _, err := v.Verify(certs(t, foreign.TLS().Certificate)); err == nil {
		t.Error("one of another authority was accepted")
	}
}

func certs(t *testing.T, ders [][]byte) []*x509.Certificate {
	t.Helper()
	var out []*x509.Certificate
	for _, der := range ders {
		c, err := ParseCert(der)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, c)
	}
	return out
}
