package site

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func valueOf[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// remoteIdentity returns the authority of another site, and this node's identity there.
func remoteIdentity() (*pki.Authority, *pki.Identity) {
	subject := pki.Subject{ClusterID: pki.NewClusterID(), Role: cluster.RoleGuest, Name: "a", ID: pki.NewNodeID()}
	ca, key := valueOf(pki.NewAuthority(subject.ClusterID, time.Now())), pki.NewKey()
	cert := valueOf(ca.Sign(valueOf(pki.NewRequest(key, subject)), subject, time.Now()))
	return ca, valueOf(pki.NewIdentity(cert, key, []*x509.Certificate{ca.Cert}))
}

func storedLink(t *testing.T, id *pki.Identity) Config {
	c := Config{Dir: nstest.MemoryDir(t), Log: slog.New(slog.DiscardHandler), Now: time.Now}
	if err := create(c.Dir, id, &member.Hosted{Site: "lyon", Nodes: []Node{{Name: "x"}, {Name: "y"}}}); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestALinkNeedsAllItsFiles(t *testing.T) {
	_, id := remoteIdentity()
	for _, file := range []string{identFile, toldFile, rollbackFile, "node.key"} {
		c := storedLink(t, id)
		g, path := valueOf(Open(c)), filepath.Join(c.Dir, file)
		if err := os.WriteFile(path, []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c); err == nil {
			t.Errorf("the link opens with a damaged %s", file)
		}
		if err := errors.Join(os.Remove(path), os.MkdirAll(path+"/obstacle", 0o700)); err != nil {
			t.Fatal(err)
		}
		if file != rollbackFile {
			if create(c.Dir, id, new(member.Hosted)) == nil {
				t.Errorf("the link is created without %s", file)
			}
			continue
		}
		g.rollback.Services = []string{"db"}
		if g.skipRunsUpTo(9) == nil || g.release(func(string) bool { return true }) == nil || len(g.rollback.Services) != 1 {
			t.Errorf("a change that was not stored counts: %+v", g.rollback)
		}
	}
}

func TestTheCertificateForTheOtherSiteIsRenewedWhenItIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, id := remoteIdentity()
		g := valueOf(Open(storedLink(t, id)))
		if err := g.renew(t.Context()); !errors.Is(err, ErrUnreached) {
			t.Errorf("without a connection, a renewal returns %v", err)
		}
		time.Sleep(time.Until(pki.RenewAt(id.Cert)) - 90*time.Second)
		line := &hostLine{out: make(chan question), waiting: map[uint64]chan answer{}}
		g.lines["x"] = line
		reply := func(certificate func(request []byte) []byte) {
			q := <-line.out
			var request []byte
			if err := json.Unmarshal(q.Body, &request); err != nil {
				t.Error(err)
			}
			line.deliver(answer{ID: q.ID, Body: valueOf(json.Marshal(certificate(request)))})
		}
		for _, wrong := range [][]byte{[]byte("junk"), id.Cert.Raw} {
			go reply(func([]byte) []byte { return wrong })
			if g.renew(t.Context()) == nil {
				t.Error("a certificate that is not for the new key is accepted")
			}
		}
		renew := func() error { return g.renew(t.Context()) }
		go func() { line.deliver(answer{ID: (<-line.out).ID, Error: "no quorum"}) }()
		wantText(t, renew(), "no quorum")
		sign := func(request []byte) []byte { return valueOf(ca.Sign(request, id.Subject, time.Now())).Raw }
		go reply(sign)
		wantText(t, sysfault.Fail(t, "^write", renew), sysfault.Err.Error())
		go reply(sign)
		for _, renewed := range []bool{false, true} {
			ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
			g.keepCertificate(ctx)
			cancel()
			if stored := valueOf(pki.LoadIdentity(g.cfg.Dir)).Cert; stored.Equal(id.Cert) == renewed || !stored.Equal(g.identity().Cert) {
				t.Errorf("renewed should be %v; the stored certificate expires at %v", renewed, stored.NotAfter)
			}
		}
	})
}

func TestALinkDoesNotOpenUnlessItsStartIsCounted(t *testing.T) {
	_, id := remoteIdentity()
	c := storedLink(t, id)
	wantText(t, sysfault.Fail(t, "^write", func() error { return errOf(Open(c)) }), sysfault.Err.Error())
	want(t, "incarnation", valueOf(Open(c)).run(), 1)
}

func TestReaddressChangesOnlyTheNamedNodes(t *testing.T) {
	_, id := remoteIdentity()
	dir := nstest.MemoryDir(t)
	must(t, os.Symlink(storedLink(t, id).Dir, dir+"/lyon"))
	move := func(site, node string) error {
		return errOf(Readdress(dir, site, map[string]membership.Location{node: {Addrs: []string{address(9)}}}))
	}
	wantText(t, move("nice", "x"), "not linked")
	wantText(t, move("lyon", "z"), "no node z")
	for _, call := range []string{"^read ", "^rename"} {
		wantText(t, sysfault.Fail(t, call, func() error { return move("lyon", "x") }), sysfault.Err.Error())
	}
	must(t, move("lyon", "y"))
	now := valueOf(Readdress(dir, "lyon", nil))
	want(t, "x", now[0].To.Addrs, "[]")
	want(t, "y", now[1].To.Addrs, []string{address(9)})
}
