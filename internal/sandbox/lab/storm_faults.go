package lab

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

var members = []string{nodeA, nodeB, witnessHost}

// blow is one thing that is done at a moment of a fault.
type blow struct {
	at time.Duration
	do func(context.Context) error
}

// stormFault is a kind of fault. plan draws everything that is random from r alone, so that a seed and a number repeat it; who is active is looked up when it happens.
type stormFault struct {
	name string
	plan func(s *storm, r *rand.Rand) []blow
}

// spot is a node by its part in a service.
type spot struct {
	service string
	active  bool
	host    string // once it was looked up
}

// anywhere draws a spot, oftener the active.
func anywhere(r *rand.Rand) *spot {
	return &spot{service: stormServices[r.IntN(len(stormServices))].name, active: r.IntN(10) < 7}
}

// at says which node it is, and puts it into the account of the step.
func (s *storm) at(p *spot) string {
	if p.host == "" {
		if p.host = s.view().service(p.service).Active; p.host == "" {
			p.host = nodeA
		}
		if !p.active {
			p.host = otherNode(p.host)
		}
		part := "standby"
		if p.active {
			part = "active"
		}
		s.say("%s, %s of %s", p.host, part, p.service)
	}
	return p.host
}

// lasting draws a duration, short ones as often as long ones.
func lasting(r *rand.Rand, low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64())).Round(time.Millisecond)
}

func pair(r *rand.Rand) (string, string) {
	i := r.IntN(3)
	from, to := members[i], members[(i+1)%3]
	if r.IntN(2) == 0 {
		from, to = to, from
	}
	return from, to
}

// dropped lets frames get lost for a time.
func (s *storm) dropped(r *rand.Rand, d time.Duration, words string, rules ...world.Rule) []blow {
	return []blow{
		{0, func(ctx context.Context) error { s.say("%s for %v", words, d); return s.bed.world.Drop(ctx, rules...) }},
		{d, func(ctx context.Context) error { return s.bed.world.Heal(ctx) }},
	}
}

func bothWays(a, b string, rule world.Rule) []world.Rule {
	there, back := rule, rule
	there.From, there.To, there.Link = a, b, world.AllLinks
	back.From, back.To, back.Link = b, a, world.AllLinks
	return []world.Rule{there, back}
}

// stormFaults are all kinds.
func stormFaults() []stormFault {
	var all []stormFault
	for _, some := range [][]stormFault{hostFaults(), programFaults(), networkFaults(), operatorFaults(), diskFaults()} {
		all = append(all, some...)
	}
	return all
}

func hostFaults() []stormFault {
	return []stormFault{
		{"node-dead", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, time.Second, 15*time.Second)
			return []blow{{0, func(ctx context.Context) error { s.say("for %v", d); return s.off(ctx, s.at(p)) }},
				{d, func(ctx context.Context) error { return s.on(ctx, s.at(p)) }}}
		}},
		{"reboot", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 300*time.Millisecond, 5*time.Second)
			return []blow{{0, func(ctx context.Context) error {
				s.say("powered off after %v", d)
				return s.signalDaemon(ctx, s.at(p), syscall.SIGTERM)
			}},
				{d, func(ctx context.Context) error { return s.off(ctx, s.at(p)) }},
				{d + 3*time.Second, func(ctx context.Context) error { return s.on(ctx, s.at(p)) }}}
		}},
		{"host-frozen", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 200*time.Millisecond, 12*time.Second)
			return []blow{{0, func(ctx context.Context) error { h := s.at(p); s.say("for %v", d); return s.freeze(ctx, h, true) }},
				{d, func(ctx context.Context) error { return s.freeze(ctx, s.at(p), false) }}}
		}},
		{"witness-dead", func(s *storm, r *rand.Rand) []blow {
			d := lasting(r, 2*time.Second, 20*time.Second)
			return []blow{{0, func(ctx context.Context) error { s.say("for %v", d); return s.off(ctx, witnessHost) }},
				{d, func(ctx context.Context) error { return s.on(ctx, witnessHost) }}}
		}},
		{"power-loss", func(s *storm, r *rand.Rand) []blow {
			all := []blow{{0, func(ctx context.Context) error {
				var errs []error
				for _, h := range members {
					errs = append(errs, s.off(ctx, h))
				}
				return errors.Join(errs...)
			}}}
			for _, i := range r.Perm(len(members)) {
				all = append(all, blow{lasting(r, time.Second, 6*time.Second), func(ctx context.Context) error { return s.on(ctx, members[i]) }})
			}
			return all
		}},
	}
}

func programFaults() []stormFault {
	killed := func(kind string) func(s *storm, r *rand.Rand) []blow {
		return func(s *storm, r *rand.Rand) []blow {
			p := anywhere(r)
			return []blow{{0, func(context.Context) error {
				h := s.at(p)
				s.say("%d killed", s.each(h, kind, syscall.SIGKILL))
				return nil
			}}}
		}
	}
	ended := func(sig syscall.Signal) func(s *storm, r *rand.Rand) []blow {
		return func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 100*time.Millisecond, 8*time.Second)
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.say("restarted after %v", d)
				return s.signalDaemon(ctx, h, sig)
			}},
				{d, func(ctx context.Context) error { return s.again(ctx, s.at(p)) }}}
		}
	}
	return []stormFault{
		{"daemon-killed", ended(syscall.SIGKILL)},
		{"daemon-restarted", ended(syscall.SIGTERM)},
		{"daemon-stopped", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 50*time.Millisecond, 10*time.Second)
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.say("for %v", d)
				return s.signalDaemon(ctx, h, syscall.SIGSTOP)
			}},
				{d, func(ctx context.Context) error { return s.signalDaemon(ctx, s.at(p), syscall.SIGCONT) }}}
		}},
		{"daemons-restarted", func(s *storm, r *rand.Rand) []blow {
			sig, d := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[r.IntN(2)], lasting(r, 100*time.Millisecond, 3*time.Second)
			one := func(do func(ctx context.Context, host string) error) func(context.Context) error {
				return func(ctx context.Context) error {
					return errors.Join(do(ctx, nodeA), do(ctx, nodeB), do(ctx, witnessHost))
				}
			}
			return []blow{{0, one(func(ctx context.Context, h string) error { s.say("%s: %v", h, sig); return s.signalDaemon(ctx, h, sig) })}, {d, one(s.again)}}
		}},
		{"volume-server-killed", killed("volume-server")},
		{"volume-server-stopped", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 50*time.Millisecond, 8*time.Second)
			return []blow{{0, func(context.Context) error {
				h := s.at(p)
				s.say("%d stopped for %v", s.each(h, "volume-server", syscall.SIGSTOP), d)
				return nil
			}},
				{d, func(context.Context) error { s.each(s.at(p), "volume-server", syscall.SIGCONT); return nil }}}
		}},
		{"guard-killed", killed("guard")},
		{"application-killed", func(s *storm, r *rand.Rand) []blow {
			x := stormServices[r.IntN(len(stormServices))]
			p := &spot{service: x.name, active: true}
			return []blow{{0, func(context.Context) error {
				h := s.at(p)
				s.say("%d killed", s.each(h, x.word, syscall.SIGKILL))
				return nil
			}}}
		}},
	}
}

func networkFaults() []stormFault {
	return []stormFault{
		{"cut", func(s *storm, r *rand.Rand) []blow {
			a, b := pair(r)
			return s.dropped(r, lasting(r, 300*time.Millisecond, 20*time.Second), a+" and "+b, bothWays(a, b, world.Rule{})...)
		}},
		{"one-way-cut", func(s *storm, r *rand.Rand) []blow {
			a, b := pair(r)
			return s.dropped(r, lasting(r, 300*time.Millisecond, 15*time.Second), a+" to "+b, world.Rule{From: a, To: b, Link: world.AllLinks})
		}},
		{"loss", func(s *storm, r *rand.Rand) []blow {
			a, b := pair(r)
			n := 50 + r.IntN(400)
			return s.dropped(r, lasting(r, 2*time.Second, 15*time.Second), fmt.Sprintf("%d of 1000 frames dropped between %s and %s", n, a, b), bothWays(a, b, world.Rule{Permille: n})...)
		}},
		{"port-cut", func(s *storm, r *rand.Rand) []blow {
			a, b := pair(r)
			return s.dropped(r, lasting(r, 2*time.Second, 15*time.Second), fmt.Sprintf("port %d between %s and %s", memberPort, a, b), bothWays(a, b, world.Rule{Port: memberPort})...)
		}},
		{"isolated", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, 300*time.Millisecond, 15*time.Second)
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.say("for %v", d)
				return s.bed.world.Isolate(ctx, h, pinnedOf(h))
			}},
				{d, func(ctx context.Context) error { return s.bed.world.Heal(ctx) }}}
		}},
		{"flapping", func(s *storm, r *rand.Rand) []blow {
			a, b := pair(r)
			all := []blow{{0, func(context.Context) error { s.say("%s and %s", a, b); return nil }}}
			at := time.Duration(0)
			for range 3 + r.IntN(8) {
				all = append(all, blow{at, func(ctx context.Context) error { return s.bed.world.Cut(ctx, a, b) }})
				at += lasting(r, 50*time.Millisecond, 1500*time.Millisecond)
				all = append(all, blow{at, s.healNetwork})
				at += lasting(r, 50*time.Millisecond, 1500*time.Millisecond)
			}
			return all
		}},
		// The lease is about to run out while nobody else has asked for it: the same holder gets the next epoch. The standby hears of it first if it leads the group.
		{"bump", func(s *storm, r *rand.Rand) []blow {
			p := &spot{service: stormServices[r.IntN(len(stormServices))].name, active: true}
			leads, at, d := r.IntN(3) > 0, lasting(r, 200*time.Millisecond, time.Second), lasting(r, 700*time.Millisecond, time.Second)
			const led = 1500 * time.Millisecond
			return []blow{{0, func(ctx context.Context) error {
				if h := s.at(p); leads {
					s.say("%s is the leader", otherNode(h))
					s.tell(ctx, h, "leader", "--to", otherNode(h), "--yes", "--timeout", "5s")
				}
				return nil
			}},
				{led, func(ctx context.Context) error { return s.bed.world.Cut(ctx, s.at(p), witnessHost) }},
				{led + at, func(ctx context.Context) error {
					s.say("stopped for %v", d)
					return s.signalDaemon(ctx, s.at(p), syscall.SIGSTOP)
				}},
				{led + at + d, func(ctx context.Context) error { return s.signalDaemon(ctx, s.at(p), syscall.SIGCONT) }},
				{led + 2*time.Second, s.healNetwork}}
		}},
	}
}

func (s *storm) healNetwork(ctx context.Context) error { return s.bed.world.Heal(ctx) }

func operatorFaults() []stormFault {
	return []stormFault{
		{"switchover", func(s *storm, r *rand.Rand) []blow {
			p := &spot{service: stormServices[r.IntN(len(stormServices))].name, active: true}
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.tell(ctx, h, "switchover", p.service, "--to", otherNode(h), "--yes", "--timeout", "40s")
				return nil
			}}}
		}},
		{"drain", func(s *storm, r *rand.Rand) []blow {
			p, d := anywhere(r), lasting(r, time.Second, 12*time.Second)
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.hurts[h].drained = true
				s.tell(ctx, h, "member", "drain", h, "--yes", "--timeout", "40s")
				return nil
			}}, {d, func(context.Context) error { return nil }}} // mend ends it
		}},
		{"service-restart", func(s *storm, r *rand.Rand) []blow {
			p := &spot{service: stormServices[r.IntN(len(stormServices))].name, active: true}
			return []blow{{0, func(ctx context.Context) error {
				s.tell(ctx, s.at(p), "service", "restart", p.service, "--yes", "--timeout", "40s")
				return nil
			}}}
		}},
		{"apply", func(s *storm, r *rand.Rand) []blow {
			p := &spot{service: []string{ledgerName, shelfName}[r.IntN(2)], active: true}
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				s.say("the environment of its process is changed")
				s.changes[p.service]++
				file, err := s.writeSpec()
				if err == nil {
					s.tell(ctx, h, "apply", file, "--yes")
				}
				return err
			}}}
		}},
	}
}

func diskFaults() []stormFault {
	full := func(active bool) func(s *storm, r *rand.Rand) []blow {
		return func(s *storm, r *rand.Rand) []blow {
			p, d := &spot{service: ledgerName, active: active}, lasting(r, 3*time.Second, 15*time.Second)
			return []blow{{0, func(ctx context.Context) error { h := s.at(p); s.say("for %v", d); return s.fill(ctx, h) }},
				{100 * time.Millisecond, func(ctx context.Context) error { // writes that need room on both
					_, err := s.shell(ctx, s.view().service(ledgerName).Active, "timeout 8 head -c 60000000 /dev/zero > %s/big || true", ledgerPath)
					return err
				}},
				{d, func(ctx context.Context) error { return s.room(ctx, s.at(p)) }},
				{d + time.Second, func(ctx context.Context) error {
					_, err := s.shell(ctx, s.view().service(ledgerName).Active, "timeout 8 rm -f %s/big || true", ledgerPath)
					return err
				}}}
		}
	}
	return []stormFault{
		{"standby-disk-full", full(false)},
		{"active-disk-full", full(true)},
		{"unmounted", func(s *storm, r *rand.Rand) []blow {
			p, lazy := anywhere(r), r.IntN(2) == 0
			p.service = []string{ledgerName, shelfName}[r.IntN(2)]
			path, how := map[string]string{ledgerName: ledgerPath, shelfName: shelfPath}[p.service], "umount"
			if lazy {
				how = "umount -l"
			}
			return []blow{{0, func(ctx context.Context) error {
				h := s.at(p)
				_, err := s.shell(ctx, h, "%s %s", how, path)
				s.say("%s %s: %v", how, path, err)
				return nil // a busy mount refuses
			}}, {4 * time.Second, func(ctx context.Context) error { // then the standby has to take over, or to say that it cannot
				if p.active {
					return nil
				}
				s.say("then %s fails", otherNode(p.host))
				return s.off(ctx, otherNode(p.host))
			}}, {8 * time.Second, func(ctx context.Context) error { return s.on(ctx, otherNode(s.at(p))) }}}
		}},
	}
}
