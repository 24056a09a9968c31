package member

import (
	"context"
	"testing"
	"time"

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
