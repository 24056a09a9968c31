package moves

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// transcript is what the operator sees: the progress, and then the outcome as JSON or the error.
type transcript struct{ strings.Builder }

func (x *transcript) step(s api.Step) { x.WriteString(s.Text + "\n") }

func (x *transcript) end(out any, err error) {
	if err != nil {
		out = APIError(err)
	}
	_ = json.NewEncoder(x).Encode(out) // a missing text fails the test
}

// want checks that the phrases appear in this sequence. One that begins with "!" must not appear at all.
func (x *transcript) want(t *testing.T, phrases ...string) {
	t.Helper()
	rest := x.String()
	for _, phrase := range phrases {
		var ok bool
		if unwanted, negated := strings.CutPrefix(phrase, "!"); negated {
			ok = !strings.Contains(x.String(), unwanted)
		} else {
			_, rest, ok = strings.Cut(rest, phrase)
		}
		if !ok {
			t.Fatalf("want %q in:\n%s", phrase, x)
		}
	}
}

// lagging puts the replicas on some nodes into a state, for a while.
func (w *twoSites) lagging(nodes string, lasts time.Duration, are api.SiteCopy) {
	began := time.Now()
	w.adjustView = func(k *api.SiteCopy) {
		if time.Since(began) < lasts && strings.Contains(nodes, k.Node) {
			k.State, k.Fed, k.LineRate = are.State, are.Fed, are.LineRate
		}
	}
}

// laterShared changes what the log says, once the command has read it for the first time.
func (w *twoSites) laterShared(change func(*snapshot.Shared)) {
	began := time.Now()
	w.adjustShared = func(s *snapshot.Shared) {
		if time.Since(began) > 0 {
			change(s)
		}
	}
}

func TestASiteSwitchoverExplainsEachStepAndRefusal(t *testing.T) {
	group, resync := []string{"db", "files"}, api.SiteCopy{State: "resync", Fed: true}
	left := func(s *snapshot.Shared) { s.State = api.SiteAway }
	for name, x := range map[string]struct {
		given func(*twoSites)
		want  []string
	}{
		"service": {func(w *twoSites) { w.stopTime, w.left = 3*time.Second, func() int64 { return 4096 } },
			[]string{"replica of db on c to catch up", "stopping db at paris", "last writes to c, 4 KiB left", "lyon is starting it on c",
				"db is active on c at lyon", "after c had received every write", "released to lyon", "taken over by lyon"}},
		"group": {func(w *twoSites) { w.services = group },
			[]string{"in reverse order", "group shop is released", "files at paris", "group shop (db, files) is active at lyon"}},
		"slow link": {func(w *twoSites) { w.lagging("cd", 20*time.Second, api.SiteCopy{State: "behind", LineRate: 9}) },
			[]string{"to catch up", "deadline exceeded", "db is active"}},
		"future standby": {func(w *twoSites) { w.lagging("d", 1200*time.Millisecond, resync) },
			[]string{"waiting for the replica on d, so that db has a standby", "db is active"}},
		"failover meanwhile": {func(w *twoSites) {
			w.lagging("d", time.Minute, resync)
			w.laterShared(func(s *snapshot.Shared) { s.Active = "b" })
		}, []string{"moved away from a", "!stopping"}},
		"service has left": {func(w *twoSites) { w.running = false; w.laterShared(left) }, []string{"the service has left this site"}},
		"group has left":   {func(w *twoSites) { w.services = group; w.laterShared(left) }, []string{"the group has left this site"}},
		"pinned": {func(w *twoSites) {
			w.running = false
			w.laterShared(func(s *snapshot.Shared) { s.Lock.Sticky, s.Lock.LastActive = true, "b" })
		}, []string{"b is unreachable and may still be running", "member remove b"}},
		"stopped and behind": {func(w *twoSites) {
			w.running, w.received = false, 5
			w.laterShared(func(s *snapshot.Shared) { s.Lock.Resting = true })
		}, []string{"may be missing the latest writes", "hanode service start db", "--accept-loss", "!stopping"}},
		"stopped group is behind": {func(w *twoSites) { w.services, w.running, w.received = group, false, 5 },
			[]string{"may be missing the latest writes", "!service start", "!stopping"}},
		"accepted loss": {func(w *twoSites) { w.running, w.received, w.request.AcceptLoss = false, 5, true },
			[]string{"on a at paris has newer writes", "Potential data loss", "accepted that c may be missing"}},
		"failed start": {func(w *twoSites) { w.lyon.env.after.State = api.StateFailed },
			[]string{"db has moved to lyon but is not running there", "exit status 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, seen := newTwoSites(t, new(faults), true, "db"), new(transcript)
				x.given(w)
				m, err := w.paris.mover.Prepare(t.Context(), "switchover", w.request, &w.paris.SharedNow()[0], seen.step)
				if seen.end(nil, err); err == nil {
					seen.end(m.Heirs[0].Warnings, nil)
					seen.end(m.Run(t.Context(), 0))
					seen.end(w.lyon.env.state.Load().Decisions, nil)
				}
				seen.want(t, x.want...)
			})
		})
	}
}

func TestASlowSwitchoverReportsItsProgress(t *testing.T) {
	for n, want := range map[int]string{1: "db has moved to b; waiting", 2: "2 services have moved; waiting"} {
		synctest.Test(t, func(t *testing.T) {
			e, s, seen := newEnv(t, new(faults), "a"), switchoverOfDB(), new(transcript)
			e.startsIn = 10 * time.Second
			timed := func(s api.Step) {
				if seen.step(s); s.AtMs.D() < BriefStart {
					t.Errorf("%+v does not count from the beginning of the move", s)
				}
			}
			seen.end(e.mover.ConfirmMoves(t.Context(), s.Kind, s.Request, timed, func() ([]*api.Outcome, error) {
				out, err := e.mover.Switchover(t.Context(), s, "b", seen.step)
				seen.end(out, err)
				return []*api.Outcome{out, out}[:n], err
			}))
			seen.want(t, "moving db from a to b", "still starting", want, "db is active on b")
		})
	}
}

func TestAMoveThatEndsElsewhereNamesTheDecision(t *testing.T) {
	for name, x := range map[string]struct {
		to    string
		after api.Service
		want  []string
	}{
		"moved back": {"b", api.Service{State: api.StateActive, Active: "a"}, []string{"is now on a", "b gave it up", "D-1"}},
		"held":       {"", api.Service{State: api.StateHeld}, []string{"failover limit", "service clear db", "D-1"}},
		"vacant":     {"", api.Service{State: api.StateStarting}, []string{"it has no active node", "!failover limit"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, seen, began := newEnv(t, new(faults), "a"), new(transcript), time.Now()
				e.after = x.after
				e.state.Load().Compiled().Service("db").ColdStartWait = time.Hour // applies only to an unreachable holder
				e.update(func(st *state.State) { st.LastDecision, st.Decisions = 0, nil })
				e.decide(state.Decision{To: "a", Sentence: "b gave it up", OutageMs: 1})
				seen.end(e.mover.AwaitArrival(t.Context(), Arrival{Service: "db", To: x.to, Before: 1, Began: began}, nil))
				seen.want(t, x.want...)
			})
		})
	}
}

func TestAMoveWaitsForItsTimesToReachTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv(t, new(faults), "a")
		e.grant("b")
		time.AfterFunc(time.Second, func() {
			e.update(func(st *state.State) { st.Decision(st.LastDecision).ReadyMs = 90 })
		})
		out, err := e.mover.AwaitArrival(t.Context(), Arrival{Service: "db", Before: 1}, nil)
		if err != nil || out.ReadyMs.D() != 90*time.Millisecond {
			t.Errorf("got %+v, %v", out, err)
		}
	})
}

func TestARewindReportsItsProgressOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, seen := newEnv(t, new(faults), "a"), new(transcript)
		e.rewind, e.replica = cluster.Rewound, func() cluster.Position { return cluster.Position{} }
		plan := &api.RewindPlan{Number: 4, Point: api.RestorePoint{Node: "b"}}
		seen.end(e.mover.Rewind(t.Context(), Rewind{Service: "db", Point: "noon", Plan: plan}, seen.step))
		seen.want(t, "rewinding db to noon on b\nwaiting until the rewind has reached a\n{")

		seen.end(e.mover.rewindResult(t.Context(), "db", 3))
		seen.want(t, "deleted or rewound again")
	})
}
