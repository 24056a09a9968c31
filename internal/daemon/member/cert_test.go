package member

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

const day = 24 * time.Hour

// serial is the certificate of a member that another one's log names.
func (h *host) serial(name string) (out string) {
	_ = h.m.On(func(c *decide.Core) {
		if m := c.State().MemberByName(name); m != nil {
			out = m.Serial
		}
	})
	return out
}

// renewed has members look at their certificates until the log of a names one that is not due for each.
// A member looks by itself too, and may have been quicker.
func renewed(t *testing.T, a *host, members ...*host) {
	t.Helper()
	for _, h := range members {
		eventually(t, h.name+" has a new certificate", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			if err := h.m.lookAtCert(ctx); err != nil {
				t.Log(h.name, err)
			}
			cert := h.m.identity.Load().Cert
			return a.serial(h.name) == pki.Serial(cert) && pki.RenewAt(cert).After(time.Now().Add(time.Duration(h.skew.Load())))
		})
		if id, err := pki.LoadIdentity(h.dir); err != nil || pki.Serial(id.Cert) != a.serial(h.name) {
			t.Errorf("%s: its state directory does not hold the certificate that the log names: %v", h.name, err)
		}
	}
}

// heardBy waits until two members know each other.
func heardBy(t *testing.T, what string, h, other *host) {
	t.Helper()
	eventually(t, what, func() bool {
		ok := false
		_ = h.m.On(func(c *decide.Core) {
			m := c.State().MemberByName(other.name)
			ok = c.Joined() && m != nil && c.Alive(m.No)
		})
		return ok
	})
}

func TestCertificatesAreRenewedByThemselvesAndAnExpiryTakesNobodyFromTheOthers(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		a.apply(t, webSpec)
		eventually(t, "a active", func() bool { return a.active() == 1 })
		heardBy(t, "w hears b", w, b)
		pass := func(d time.Duration) {
			for _, h := range []*host{a, b, w} {
				h.skew.Add(int64(d))
			}
		}

		pass(59 * day)
		ctx := context.Background()
		first := a.serial("w")
		eventually(t, "the clocks agree", func() bool { _, ok := w.m.AgreedTime(); return ok })
		if err := w.m.lookAtCert(ctx); err != nil || a.serial("w") != first {
			t.Fatalf("renewed before two thirds of its life were over: %v", err)
		}
		pass(2 * day)
		renewed(t, a, a, b, w) // the witness cannot sign: a node does

		// A node that was off for a year comes back with a certificate that has expired long ago.
		b.stop()
		pass(365 * day)
		renewed(t, a, a, w)
		b.start()
		heardBy(t, "b is back after a year", a, b)
		renewed(t, a, b)
		if a.active() != 1 {
			t.Errorf("a is active in epoch %d: a renewal or an expiry has touched the lease: %v", a.active(), a.log)
		}

		// And so does a cluster that was off as a whole.
		for _, h := range []*host{a, b, w} {
			h.stop()
		}
		pass(365 * day)
		for _, h := range []*host{a, b, w} {
			h.start()
		}
		heardBy(t, "a hears b after another year", a, b)
		heardBy(t, "w hears a after another year", w, a)
		renewed(t, a, a, b, w)
	})
}

// One clock that is wrong by years neither uses up a certificate nor makes one that nobody accepts.
func TestMostClocksSayWhenACertificateIsRenewed(t *testing.T) {
	for _, tc := range []struct {
		offsets []time.Duration
		members int
		want    time.Duration
		why     error
	}{
		{[]time.Duration{0}, 1, 0, nil},
		{[]time.Duration{0, time.Second, -time.Second}, 3, 0, nil},
		{[]time.Duration{0, 400 * day, 400*day + time.Second}, 3, 400*day + time.Second, nil}, // its own clock is the wrong one
		{[]time.Duration{0, 400 * day, time.Second}, 3, time.Second, nil},
		{[]time.Duration{0, 400 * day}, 2, 0, errClocksDiffer},
		{[]time.Duration{0, 400 * day}, 3, 0, membership.FewClocks{Told: 2, Members: 3}}, // the third will tell which is right
		{[]time.Duration{0, 400 * day, 800 * day}, 3, 0, errClocksDiffer},
		{[]time.Duration{0}, 3, 0, membership.FewClocks{Told: 1, Members: 3}},
		{[]time.Duration{0, time.Minute}, 3, time.Minute, nil},
		{[]time.Duration{0}, 0, 0, membership.FewClocks{Told: 1, Members: 0}}, // it has just been started, and its own clock may be the wrong one
	} {
		if got, why := agreedOffset(tc.offsets, tc.members); got != tc.want || why != tc.why {
			t.Errorf("%v of %d members: %v, %v; want %v, %v", tc.offsets, tc.members, got, why, tc.want, tc.why)
		}
	}
}

func TestACertificateIsAcceptedByAnyOfThreeClocks(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t)
		verify := func(issued time.Duration) error {
			r := a.request(pki.Token{Role: cluster.RoleNode}, "b")
			cert, err := a.m.Dir().CA.Sign(r.CSR, pki.Subject{ClusterID: a.m.ident.ClusterID, Role: r.Role, Name: "b", ID: r.ID}, time.Now().Add(issued))
			must(t, err)
			return errOf(a.m.verify([]*x509.Certificate{cert}))
		}
		a.skew.Store(int64(200 * day))
		a.feed(state.Command{At: state.Millis(time.Now().Add(400 * day)), Nop: &state.Nop{}}, state.Command{Nop: &state.Nop{}})
		must(t, verify(0), verify(200*day), verify(400*day))
		wantFailure(t, verify(100*day), "the time on this machine is 2000-07-19")
		wantFailure(t, errOf(a.m.verify([]*x509.Certificate{idle(t).m.Dir().PKI.Cert})), "not issued by this cluster's CA")
	})
}

func TestARequestedRenewalIsRetriedUntilItIsOnDisk(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		old, obstacle := a.serial("a"), a.dir+"/node.key.next"
		must(t, obstruct(obstacle))
		a.commit(state.Command{MemberSet: &state.MemberSet{Name: "a", Renew: true}})
		time.Sleep(2 * certEvery)
		expect(t, "warnings and serial", values(a.logged("cannot renew"), a.serial("a")), values(1, old))
		must(t, os.RemoveAll(obstacle))
		eventually(t, "the certificate is renewed", func() bool { return a.serial("a") != old })
		wantFailure(t, idle(t).listed().admitted().m.lookAtCert(t.Context()), noLeader)
	})
}

func TestAWitnessKeepsItsCertificateUnlessItGetsAValidOne(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		w, ca := a.enroll("w"), a.m.Dir().CA
		a.stop()
		withoutCA(a) // the test answers in its place
		a.start()
		w.start()
		heardBy(t, "w reaches a", w, a)
		old := w.m.identity.Load()
		wantFailure(t, w.m.renewCert(t.Context(), time.Now()), "a: ")
		l := a.m.Mesh().Listener(link.Renew, nil)
		for want, answer := range map[string]*renewal{
			"timeout":               nil,
			"a: the disk is full":   {Error: "the disk is full"},
			"cannot parse":          {Cert: []byte("junk")},
			"match the private key": {Cert: ca.Cert.Raw},
		} {
			var closed atomic.Bool
			go func() {
				if c, err := l.Accept(); err == nil {
					if answer != nil {
						json.NewEncoder(c).Encode(answer)
					}
					closed.Store(errOf(io.ReadAll(c)) == nil)
				}
			}()
			wantFailure(t, w.m.renewCert(t.Context(), time.Now()), want)
			eventually(t, "the connection is closed", closed.Load)
		}
		expect(t, "the certificate is unchanged", w.m.identity.Load() == old, true)
	})
}

func TestANodeExplainsWhyItDoesNotRenewACertificate(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		w := a.add("w")
		eventually(t, "the clocks agree", func() bool { _, ok := a.m.AgreedTime(); return ok })
		refused := func(request, want string) {
			t.Helper()
			c, err := w.m.Dial(t.Context(), a.m.id, link.Renew)
			must(t, err)
			defer c.Close()
			must(t, c.SetDeadline(time.Now().Add(2*renewTime)), errOf(io.WriteString(c, request)))
			answer, err := io.ReadAll(c)
			must(t, err)
			wantFailure(t, errors.New(string(answer)), want)
		}
		refused("junk", "cannot read the request")
		refused("{}", "invalid certificate request")
		silent, err := w.m.Dial(t.Context(), a.m.id, link.Renew)
		must(t, err)
		began := time.Now()
		must(t, silent.SetDeadline(began.Add(2*renewTime)))
		io.Copy(io.Discard, silent)
		expect(t, "a silent caller is disconnected after", time.Since(began), renewTime)
		a.skew.Store(int64(day))
		refused("{}", "clocks do not agree")
	})
}
