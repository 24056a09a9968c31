package model

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lease"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/test/tier"
)

// Rules that are not broken here, and why:
//
//   - VerifyLeader as lease, the wall clock in a lease: the product has no such way; internal/test/rules refuses the imports, and a lease needs acknowledgements
//     ("a Grant taken for a lease").
//   - no re-check of the clock after the gate was refreshed: the gate's own code, tested with it. Here a gate is closed by its deadline.
//   - a missing fsync of the epoch header: a member that was restarted applies the log up to its Join before it accepts anything, which here stands for the same.
//   - redo of a journal by path: the volume's; its tests replay every suffix.
//   - the alone flag cleared by replaying the log: only a later generation clears it, and a run here starts at its Join.
//   - nobody grantable after a power loss of all: not a matter of safety. The Grant after a power loss of all is checked by cluster/lock and internal/sandbox/sim.

// variant is the model with one rule broken.
type variant struct {
	rule string // what is broken
	in   func() config
	do   func(c *config)
	want string
}

const two = "two members' gates are open"

// promiseAfter is a voter that waits less than it should before it promises.
func promiseAfter(wait func(v *lease.Voter, k lease.Known) time.Duration) func(*lease.Voter, cluster.Instant, cluster.Epoch, bool, lease.Known) lease.Answer {
	return func(v *lease.Voter, now cluster.Instant, e cluster.Epoch, holder bool, k lease.Known) lease.Answer {
		if !holder && v.Open && e >= k.Epoch && e > v.Released && now < max(v.LastAck, v.Started).Add(wait(v, k)) {
			return lease.Answer{}
		}
		return v.Promise(now, e, true, k)
	}
}

func ttlOf(v *lease.Voter, k lease.Known) time.Duration {
	var ttl time.Duration
	if v.Acked > v.Closed {
		ttl = v.AckedTTL
	}
	if !v.Promised {
		ttl = max(ttl, k.TTLMax)
	}
	return ttl
}

var leaseVariants = []variant{
	{"a promise before the wait", base, func(c *config) {
		c.code.promise = promiseAfter(func(*lease.Voter, lease.Known) time.Duration { return 0 })
	}, two},
	{"a margin below the drift", base, func(c *config) { c.code.promise = promiseAfter(ttlOf) }, two},
	{"a lease counted from the receipt of the answer", base, func(c *config) { c.code.receiptTime = true }, two},
	{"a promise of a dead incarnation accepted", base, func(c *config) {
		c.keepPromises = true
		c.code.ready = func(co *lease.Coordinator, s *lock.Service, g *lock.Group) (lock.Grant, bool) {
			return lock.Grant{Epoch: co.Epoch, To: co.To, TTL: co.TTL, Promises: slices.Clone(co.Promises)}, true
		}
		c.code.grant = func(s *lock.Service, g *lock.Group, cmd lock.Grant) lock.Result {
			for i := range cmd.Promises {
				cmd.Promises[i].Inc = g.Admission(cmd.Promises[i].Node).Inc
			}
			return s.Grant(g, cmd)
		}
	}, two},
	{"a restarted voter that does not wait", base, func(c *config) { c.code.restartForgetsWait = true }, two},
	{"a restarted voter that does not stay mute, and whose answers are counted", base, func(c *config) { c.code.notMute, c.code.vincUnchecked = true, true }, two},
	{"a voter that acknowledges after its promise", base, func(c *config) {
		c.code.renew = func(v *lease.Voter, now cluster.Instant, e cluster.Epoch, ttl time.Duration, k lease.Known) lease.Answer {
			if e == v.Closed {
				v.Closed--
			}
			return v.Renew(now, e, ttl, k)
		}
	}, two},
	{"one promise taken for a majority", base, func(c *config) {
		c.code.ready = func(co *lease.Coordinator, s *lock.Service, g *lock.Group) (lock.Grant, bool) {
			return lock.Grant{Epoch: co.Epoch, To: co.To, TTL: co.TTL, Promises: slices.Clone(co.Promises)}, true
		}
		c.code.grant = func(s *lock.Service, g *lock.Group, cmd lock.Grant) lock.Result {
			if len(cmd.Promises) > 0 {
				cmd.Promises = append(cmd.Promises, lock.Promise{Node: s.Holder.Node, Inc: g.Admission(s.Holder.Node).Inc})
			}
			return s.Grant(g, cmd)
		}
	}, two},
	{"Release before the gates are closed", base, func(c *config) { c.code.releaseOpen = true }, two},
	{"reopening after Release because Apply timed out", base, func(c *config) { c.code.reopenReleased = true }, two},
	{"a holder that promises before it stops", base, func(c *config) { c.code.promiseServing = true }, two},
	{"a Grant taken for a lease, without an acknowledgement", base, func(c *config) { c.code.grantIsEnough = true }, two},
	{"serving on a Grant of an epoch that was promised", base, func(c *config) { c.code.serveClosed = true }, two},
	{"gates that stay open over a restart", base, func(c *config) { c.code.noGateShutOnStart = true }, two},
}

func TestEveryBrokenLeaseRuleIsCaught(t *testing.T) { table(t, leaseVariants) }

// sound is, for each configuration, how deep this run has explored it with no rule broken: it need not be done again for every variant.
var sound = map[uintptr]int{}

func holds(in func() config) int { return sound[reflect.ValueOf(in).Pointer()] }

func holdsTo(in func() config, r result) {
	if r.complete {
		r.depth = math.MaxInt
	}
	sound[reflect.ValueOf(in).Pointer()] = r.depth
}

func table(t *testing.T, vs []variant) {
	for _, v := range vs {
		t.Run(v.rule, func(t *testing.T) {
			c := v.in()
			c.code = product()
			v.do(&c)
			c.most = tier.Size(60_000, 4_000_000)
			r := explore(&c)
			if r.broken == "" && tier.IsGate() {
				t.Skip("not caught within the states that the gate explores; runs in make test-cluster")
			}
			if r.broken == "" {
				t.Fatalf("not caught: %v", r)
			}
			t.Logf("%s after %d steps, %v", r.broken, len(r.trace), r)
			if v.want != "" && v.want != r.broken {
				t.Errorf("caught as %q, want %q", r.broken, v.want)
			}
			for i, l := range r.trace {
				t.Logf("%2d %s", i+1, l)
			}
			if tier.IsGate() {
				return
			}
			if holds(v.in) >= r.depth {
				return
			}
			c = v.in() // the same bounds, unbroken
			c.deepest = r.depth
			if r := explore(&c); r.broken == "" {
				holdsTo(v.in, r)
			} else {
				t.Errorf("the rule unbroken: %s", r.broken)
				for i, l := range r.trace {
					t.Logf("%2d %s", i+1, l)
				}
			}
		})
	}
}
