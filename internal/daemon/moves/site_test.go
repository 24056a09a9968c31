package moves

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// twoSites has the node a at paris, which owns the services, and the nodes c and d at lyon.
type twoSites struct {
	*faults
	t           *testing.T
	paris, lyon *fakeSite
	services    []string // more than one are a group
	request     api.SiteMoveRequest

	running    bool
	phase      ticket.Phase // at paris; Away after lyon has taken the tickets
	written    uint64       // the last write at paris
	received   uint64       // and at lyon
	lateWrite  bool         // the service writes once more before it stops, and lyon does not receive that
	handingTo  string
	stopTime   time.Duration
	left       func() int64        // bytes of the handover
	adjustView func(*api.SiteCopy) // of a replica at lyon

	adjustShared func(*snapshot.Shared)
}

// fakeSite is one site's Sites, Tickets and Replica.
type fakeSite struct {
	*twoSites
	env        *fakeEnv
	mover      *SiteMover
	name, peer string
}

func newTwoSites(t *testing.T, f *faults, running bool, services ...string) *twoSites {
	w := &twoSites{faults: f, t: t, services: services, running: running, phase: ticket.Here, written: 10, received: 10,
		left: func() int64 { return 0 }, adjustView: func(*api.SiteCopy) {}, adjustShared: func(*snapshot.Shared) {}}
	add := func(name, peer, node string) *fakeSite {
		s := &fakeSite{twoSites: w, env: newEnv(t, f, node), name: name, peer: peer}
		s.mover, s.env.after.Active = NewSiteMover(s.env.mover, s, s), node
		return s
	}
	w.paris, w.lyon = add("paris", "lyon", "a"), add("lyon", "paris", "c")
	w.paris.env.update(func(st *state.State) { st.Services[0].Lock.Holder.Node = 1 })
	return w
}

func (w *twoSites) prepare(ctx context.Context) (*SiteMove, error) {
	return w.paris.mover.Prepare(ctx, "switchover", w.request, &w.paris.SharedNow()[0], nil)
}

func (w *twoSites) move(ctx context.Context) (*api.Outcome, error) {
	m, err := w.prepare(ctx)
	if err != nil {
		return nil, err
	}
	return m.Run(ctx, 20*time.Millisecond)
}

func (s *fakeSite) Own() string                    { return s.name }
func (s *fakeSite) LastSiteMove(of string) string  { return of + " at " + s.name }
func (s *fakeSite) Replica(string) (Replica, bool) { return s, s.running }
func (s *fakeSite) Leads() bool                    { return s.running }
func (s *fakeSite) ResyncProgress() int64          { return 0 }
func (s *fakeSite) HandOverLeft() (int64, bool)    { return s.left(), s.left() > 0 }

func (s *fakeSite) SharedNow() (all []snapshot.Shared) {
	for _, name := range s.services {
		v := api.SiteService{Name: name, State: api.SiteHere, Holder: "paris", Other: "lyon", Lock: new(api.SiteLock)}
		if s.running && s.phase == ticket.Here {
			v.Active = "a"
		}
		if len(s.services) > 1 {
			v.Group, v.GroupMembers = "shop", s.services
		}
		all = append(all, snapshot.Shared{SiteService: v, Peer: s.peer, SpareNodes: []string{"c", "d"}, InSync: []string{"a"},
			Spec: &cluster.ServiceSpec{Name: name, Volumes: []cluster.VolumeSpec{{Name: "data"}}}})
		s.adjustShared(&all[len(all)-1])
	}
	return all
}

func (s *fakeSite) view(site string, nodes ...string) *api.SiteStatus {
	view := &api.SiteStatus{Site: site}
	for _, name := range s.services {
		for _, node := range nodes {
			k := api.SiteCopy{Service: name, Node: node, State: "follows", Position: api.Position{Sequence: s.written}}
			if node != "a" {
				k.Position.Sequence = s.received
				s.adjustView(&k)
			}
			view.Copies = append(view.Copies, k)
		}
	}
	return view
}

func (s *fakeSite) OwnView(context.Context) *api.SiteStatus { return s.view("paris", "a", "c", "d") }

func (s *fakeSite) Survey(ctx context.Context) survey.Views {
	time.Sleep(500 * time.Millisecond)
	all := survey.Views{"a": s.OwnView(ctx)}
	if s.call(ctx, "Survey") == nil {
		all["c"], all["d"] = s.view("lyon", "c"), s.view("lyon", "d")
	}
	return all
}

func (s *fakeSite) Near(ctx context.Context, node string, _ time.Duration) error {
	if err := s.call(ctx, "Near"); err != nil {
		return err
	}
	return poll(ctx, func() bool { return s.view("lyon", node).Copies[0].State == "follows" })
}

func (s *fakeSite) HandTo(node string) func() (cluster.Position, error) {
	s.handingTo = node
	return func() (cluster.Position, error) {
		if s.handingTo = ""; s.phase != ticket.Leaving || s.received != s.written {
			return cluster.Position{}, errors.New("the replica may be missing the latest writes")
		}
		return cluster.Position{Seq: s.received}, nil
	}
}

// change moves all tickets from one phase to the next.
func (s *fakeSite) change(ctx context.Context, call string, tickets int, from, to ticket.Phase) error {
	if s.phase != from || tickets != len(s.services) {
		s.t.Errorf("%s of %d tickets in phase %v", call, tickets, s.phase)
	}
	err := s.call(ctx, call)
	if err == nil {
		s.phase = to
	}
	return err
}

func (s *fakeSite) Give(ctx context.Context, orders ...tickets.Order) (*tickets.Move, error) {
	if err := s.change(ctx, "Give", len(orders), ticket.Here, ticket.Leaving); err != nil {
		return nil, err
	}
	s.env.update(func(st *state.State) {
		l := &st.Services[0].Lock
		l.Epoch, l.Holder.Node = l.Epoch+1, 0
	})
	if s.running || s.lateWrite {
		if s.written++; !s.lateWrite && s.call(ctx, "last write") == nil {
			s.received = s.written
		}
	}
	return new(tickets.Move), Runtime{}.Sleep(ctx, s.stopTime)
}

func (s *fakeSite) TakeBack(ctx context.Context, _ *tickets.Move, _ tickets.Order) error {
	return s.change(ctx, "TakeBack", len(s.services), ticket.Leaving, ticket.Here)
}

func (s *fakeSite) Release(ctx context.Context, _ *tickets.Move, parts ...tickets.Part) (words []ticket.Word, _ error) {
	if err := s.change(ctx, "Release", len(parts), ticket.Leaving, ticket.Released); err != nil {
		return nil, err
	}
	for _, p := range parts {
		s.env.decide(*p.Decision)
		words = append(words, ticket.Word{Heir: p.Node})
		_, last, lossless := s.env.state.Load().LastRelease(&state.Service{Name: p.Service})
		if lossless != (s.received == s.written) || lossless && last.Seq != s.written || !lossless && !s.request.AcceptLoss {
			s.t.Errorf("%s is released with write %d of %d: %+v", p.Service, s.received, s.written, p.Decision)
		}
	}
	return words, nil
}

func (s *fakeSite) TakeAll(ctx context.Context, parts []tickets.Part) (uint64, error) {
	if err := s.change(ctx, "TakeAll", len(parts), ticket.Released, ticket.Away); err != nil {
		return 0, err
	}
	for _, p := range parts {
		if s.env.decide(*p.Decision); p.Node != p.Basis.Released.Heir {
			s.t.Errorf("%s takes what was released to %s", p.Node, p.Basis.Released.Heir)
		}
	}
	return 1, nil
}

func (s *fakeSite) SurveyHere(context.Context) survey.Views { return nil }

func (s *fakeSite) Call(ctx context.Context, _, _, kind string, request, reply any) (err error) {
	if err := s.call(ctx, "Call"); err != nil {
		return err
	}
	if out := reply.(*RemoteOutcome); kind == "site-take-group" {
		*out, err = s.lyon.mover.TakeGroup(ctx, s.name, request.([]Released))
	} else {
		*out, err = s.lyon.mover.Take(ctx, s.name, *request.(*Released))
	}
	return cmp.Or(err, s.call(ctx, "reply"))
}

// eachUnit runs a test for a service and for a group, both running and stopped.
func eachUnit(t *testing.T, test func(t *testing.T, running bool, services []string)) {
	for _, services := range [][]string{{"db"}, {"db", "files"}} {
		for _, running := range []bool{true, false} {
			t.Run(fmt.Sprint(services, " running=", running), func(t *testing.T) { test(t, running, services) })
		}
	}
}

func TestASiteSwitchoverCompletesOrRollsBackWhicheverCallFails(t *testing.T) {
	eachUnit(t, func(t *testing.T, running bool, services []string) {
		failEachCall(t, func(ctx context.Context, t *testing.T, f *faults) {
			w := newTwoSites(t, f, running, services...)
			out, err := w.move(ctx)
			want, phases := ".* is active .*at lyon, ready after", []ticket.Phase{ticket.Away}
			switch stopping := slices.Contains(f.calls, "Give"); {
			case f.mode == hangsUp && stopping, f.mode == failsOnce && f.anyFailed("Survey"):
			case f.anyFailed("Give"), !stopping && len(f.failed) > 0:
				want, phases[0] = "error: site switchover of .* refused", ticket.Here
			case f.anyFailed("TakeBack"):
				want, phases[0] = "error: .* failed partway through", ticket.Leaving
			case f.anyFailed("last write", "Release"):
				want, phases[0] = "error: .* failed, and paris keeps the service", ticket.Here
			case f.anyFailed("Call", "TakeAll", "reply"):
				want, phases = "error: .* was released to lyon, which has not confirmed", append(phases, ticket.Released)
			case f.anyFailed("UntilService"):
				want = "error: injected failure"
			}
			if wantResult(t, out, err, want); !slices.Contains(phases, w.phase) {
				t.Errorf("the ticket is in phase %v, want %v", w.phase, phases)
			}
			if err == nil && (out.Decision != "db at paris" || out.Lost != nil) {
				t.Errorf("wrong decision or loss: %+v", out)
			}
			outages := len(w.paris.env.commits) + len(w.lyon.env.commits)
			if len(f.failed) == 0 && (running && outages != 2*len(services) || !running && outages != 0) {
				t.Errorf("the sites have recorded %d outages", outages)
			}
			if w.handingTo != "" {
				t.Error("the handover was not ended")
			}
			if w.phase == ticket.Here {
				f.mode = ""
				out, err = w.move(t.Context())
				wantResult(t, out, err, ".* is active .*at lyon")
			}
		})
	})
}

// A stopped service can have run between the choice of its heir and the end of its ticket.
func TestAMissingLastWriteCancelsASiteSwitchoverUnlessItsLossWasAccepted(t *testing.T) {
	eachUnit(t, func(t *testing.T, running bool, services []string) {
		synctest.Test(t, func(t *testing.T) {
			w := newTwoSites(t, new(faults), running, services...)
			w.lateWrite = true
			out, err := w.move(t.Context())
			wantResult(t, out, err, "error: .* paris keeps the service.*missing the latest writes")

			w.request.AcceptLoss, w.adjustView = true, func(k *api.SiteCopy) { k.State = "away" }
			began := time.Now()
			out, err = w.move(t.Context())
			wantResult(t, out, err, ".* is active .*Potential data loss: .*at most the last")
			if waited := time.Since(began) > takerWithin/2; waited != running {
				t.Errorf("waited for the replica to reconnect: %v", waited)
			}
		})
	})
}

func TestASiteSwitchoverWaitsOnlyForReplicasThatAdvance(t *testing.T) {
	const done = ".* is active .*at lyon"
	for name, x := range map[string]struct {
		nodes          string       // whose replicas are
		are            api.SiteCopy // in this state
		lasts          time.Duration
		service, group string // the results; "": not tested
	}{
		"gaining":        {"cd", api.SiteCopy{State: "behind", LineRate: 9, WriteRate: 1}, time.Minute, done, done},
		"after a burst":  {"cd", api.SiteCopy{State: "follows", LagBytes: 30 << 20, LineRate: 2 << 20}, 10 * time.Second, done, done},
		"endless burst":  {"cd", api.SiteCopy{State: "follows", LagBytes: 30 << 20}, time.Minute, "error: .*30 MiB behind", "error: .*not caught up"},
		"losing":         {"cd", api.SiteCopy{State: "behind", LineRate: 1, WriteRate: 9}, time.Minute, "error: .*max_rate", "error: .*max_rate"},
		"long resync":    {"cd", api.SiteCopy{State: "resync", Fed: true, LineRate: 9}, 2 * resyncStall, done, done},
		"stalled resync": {"cd", api.SiteCopy{State: "resync"}, 2 * resyncStall, "error: .*catching up", "error: .*catching up"},
		"held":           {"cd", api.SiteCopy{State: "resync", Fed: true, Held: true}, time.Minute, "error: .*can take over", "error: .*cannot take over"},
		"reconnecting":   {"cd", api.SiteCopy{State: "away"}, 10 * time.Second, done, done},
		"disconnected":   {"cd", api.SiteCopy{State: "away"}, time.Minute, "error: .*not replicating", "error: .*not replicating"},
		"preferred node": {"c", api.SiteCopy{State: "follows", Unable: "starting"}, 2 * time.Second, done, ""},
		"future standby": {"d", api.SiteCopy{State: "resync", Fed: true}, time.Minute, done, ""},
	} {
		for i, want := range []string{x.service, x.group} {
			if want == "" {
				continue
			}
			services := []string{"db", "files"}[:i+1]
			t.Run(fmt.Sprint(name, services), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w, began := newTwoSites(t, new(faults), true, services...), time.Now()
					w.adjustView = func(k *api.SiteCopy) {
						if are := x.are; time.Since(began) < x.lasts && strings.Contains(x.nodes, k.Node) {
							are.Service, are.Node = k.Service, k.Node
							*k = are
						}
					}
					out, err := w.move(t.Context())
					if wantResult(t, out, err, want); err == nil && time.Since(began) < x.lasts {
						t.Error("the move did not wait")
					}
				})
			})
		}
	}
}

func TestAHandoverHasNoTimeLimitWhileItAdvances(t *testing.T) {
	for perSecond, want := range map[int64]string{1024: "db is active", 0: "error: site switchover of db refused"} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newTwoSites(t, new(faults), true, "db"), time.Now()
			w.stopTime, w.left = 5*patience, func() int64 { return 1<<20 - perSecond*int64(time.Since(began).Seconds()) }
			out, err := w.move(t.Context())
			wantResult(t, out, err, want)
		})
	}
}

func TestAGroupThatDoesNotStopIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t, new(faults), true, "db", "files")
		w.stopTime = time.Hour
		second, err := w.prepare(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Minute, func() {
			out, err := second.Run(t.Context(), 0)
			wantResult(t, out, err, "error: .*another command is already moving the group")
		})
		out, err := w.move(t.Context())
		wantResult(t, out, err, "error: .* paris keeps the service")
	})
}

func TestOnlyTheOtherSiteOfAServiceCanReleaseIt(t *testing.T) {
	lyon, db := newTwoSites(t, new(faults), true, "db").lyon.mover, Released{Decision: state.Decision{Service: "db"}}
	_, one := lyon.Take(t.Context(), "rome", db)
	_, group := lyon.TakeGroup(t.Context(), "rome", []Released{db})
	_, empty := lyon.TakeGroup(t.Context(), "paris", nil)
	for _, err := range []error{one, group, empty} {
		if !errors.As(err, new(*site.Refused)) {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}

func TestOnlyAFailedServiceRollsASiteSwitchoverBack(t *testing.T) {
	for _, there := range []string{api.StateStarting, api.StateFailed} {
		synctest.Test(t, func(t *testing.T) {
			w := newTwoSites(t, new(faults), true, "db")
			w.lyon.env.after.State = there
			m, err := w.prepare(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			m.sites = patientCaller{w.paris}
			if _, err = m.Run(t.Context(), 0); err == nil || m.failedThere != (there == api.StateFailed) {
				t.Errorf("%s: rolls back: %v, error: %v", there, m.failedThere, err)
			}
		})
	}
}

// patientCaller receives the reply of a site whose own wait has expired.
type patientCaller struct{ *fakeSite }

func (s patientCaller) Call(ctx context.Context, _, _, _ string, request, reply any) (err error) {
	*reply.(*RemoteOutcome), err = s.lyon.mover.Take(ctx, s.name, *request.(*Released))
	return err
}
