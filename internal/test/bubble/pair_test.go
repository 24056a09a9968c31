package bubble_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// startPair runs db on b, which has no vote.
func startPair(w *bubble.World, keys string) (a, b *bubble.Machine) {
	all := w.Site("paris", "a", "b")
	a, b = all[0], all[1]
	a.Apply(dbSpec("volume \"data\" { path = \"$DIR/db\" }\n"+keys, ""))
	awaitBothInSync(a)
	bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
	awaitBothInSync(b)
	return a, b
}

func awaitBothInSync(m *bubble.Machine) {
	time.Sleep(3 * time.Second)
	bubble.Do(m, api.OpWait, api.WaitRequest{Service: "db", For: api.WaitInSync})
}

func wantFile(w *bubble.World, m *bubble.Machine, want string) {
	w.Helper()
	awaitActive(w, m.Name)
	if got, err := m.ReadFile("$DIR/db/f"); got != want {
		w.Errorf("%s has %q, want %q: %v", m.Name, got, want, err)
	}
}

func TestAPairServesWithoutItsVoter(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		epoch := b.Service("db").Epoch
		for _, c := range []struct {
			name          string
			fault, repair func()
		}{
			{"power loss", func() { w.Kill(a) }, a.Start},
			{"partition", func() { w.Isolate(a) }, w.Heal},
			{"shutdown", a.Stop, a.Start},
		} {
			c.fault()
			began := time.Now()
			w.Must(b.WriteFile("$DIR/db/f", c.name))
			if took := time.Since(began); took > time.Second {
				w.Errorf("%s: a write took %s", c.name, took)
			}
			time.Sleep(5 * time.Second)
			wantFile(w, b, c.name)
			if state := b.Service("db").StandbyState; state == "all" || state == "in-sync" {
				w.Errorf("%s: the standby is shown as %q", c.name, state)
			}
			c.repair()
			awaitBothInSync(b)
			if db := b.Service("db"); db.Epoch != epoch || db.PinnedTo != "b" || !slices.Equal(db.ProtectionReasons, []string{api.ReasonOneVote}) {
				w.Fatalf("%s: %+v", c.name, db)
			}
		}
		b.Stop()
		wantFile(w, a, "shutdown")
	})
}

func TestAPairRestartsAProgramWithoutItsVoter(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		w.Kill(a)
		for range 5 { // more than the restart limit
			time.Sleep(2 * time.Second)
			b.Crash("db")
			time.Sleep(time.Second)
			awaitActive(w, "b")
		}
		w.Must(b.WriteFile("$DIR/db/f", "alone"))
	})
}

func TestTheVoterOfAPairHandsOverAtShutdown(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "failback = \"automatic\"\nfailback_after = \"30s\"")
		awaitActive(w, "a")
		awaitBothInSync(a)
		a.Stop()
		time.Sleep(5 * time.Second)
		w.Must(b.WriteFile("$DIR/db/f", "alone"))
		wantFile(w, b, "alone")
	})
}

func TestARestartedNodeOfAPairWaitsForTheVoter(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		w.Must(b.WriteFile("$DIR/db/f", "replicated"))
		w.Kill(b)
		time.Sleep(10 * time.Second)
		if db := a.Service("db"); w.RunsOn("db") != "" || db.Remedy == nil || !db.Remedy.Is(api.OpForce.Operation) || slices.Contains(db.ProtectionReasons, api.ReasonWitnessLost) {
			w.Errorf("after the death of b: %+v", db)
		}
		bubble.Do(a, api.OpForce, api.ForceRequest{Service: "db", To: "a", AcceptLoss: true, VerifiedOff: []string{"b"}})
		w.Isolate(b)
		b.Start()
		time.Sleep(10 * time.Second)
		if wantFile(w, a, "replicated"); b.WriteFile("$DIR/db/f", "split brain") == nil {
			w.Error("b accepts writes")
		}
		w.Heal()
		awaitBothInSync(a)
	})
}

func TestAPairGainsAndLosesAWitness(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		w.Join("w", bubble.Do(a, api.OpTokenCreate, api.TokenRequest{Role: "witness"}).Token)
		awaitProtected(w, a)
		w.Kill(b)
		awaitActive(w, "a")
		b.Start()
		awaitProtected(w, a)
		bubble.Do(a, api.OpMemberRemove, api.MemberRequest{Name: "w"})
		time.Sleep(10 * time.Second)
		w.Kill(b)
		time.Sleep(5 * time.Second)
		w.Must(a.WriteFile("$DIR/db/f", "alone"))
	})
}

func TestAPinnedNodeThatMayNotResumeLetsTheStandbyTakeOver(t *testing.T) {
	for name, exclude := range map[string]func(a *bubble.Machine){
		"avoided": func(a *bubble.Machine) {
			bubble.Try(a, api.OpService, api.ServiceRequest{Action: api.ActionAvoid, Service: "db", Node: "b"}) // its wait for the move times out
		},
		"unlisted": func(a *bubble.Machine) { a.Apply(strings.Replace(dbSpec("", ""), `"a", "b"`, `"a"`, 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, b := startPairWithoutData(w)
				w.Kill(b)
				time.Sleep(3 * time.Second)
				exclude(a)
				b.Start()
				awaitActive(w, "a")
			})
		})
	}
}

func startPairWithoutData(w *bubble.World) (a, b *bubble.Machine) {
	all := w.Site("paris", "a", "b")
	a, b = all[0], all[1]
	a.Apply(dbSpec("", ""))
	time.Sleep(3 * time.Second)
	bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
	w.Until("db is pinned", func() bool { return b.Service("db").PinnedTo == "b" })
	awaitBothInSync(a)
	return a, b
}

func TestAnUnreachablePinnedNodeIsRemovedOnlyIfItIsOff(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		early := bubble.Do(a, api.OpTokenCreate, api.TokenRequest{Role: "node", Replace: "b"}).Token
		w.Isolate(b)
		time.Sleep(5 * time.Second)
		mentions(w, health.Of(a.Status(), a.Service("db")).State, "unknown")
		mentions(w, bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "b"}).Text, "b may still be running db")
		_, stop := bubble.Try(a, api.OpService, api.ServiceRequest{Action: api.ActionStop, Service: "db"})
		mentions(w, stop, "db may still be running")
		mentions(w, a.Service("db").State, api.StateStopping)
		mentions(w, w.RunsOn("db"), "b")
		request := api.MemberRequest{Name: "b"}
		_, remove := bubble.Try(a, api.OpMemberRemove, request)
		_, replace := bubble.Try(a, api.OpMemberReplace, request)
		_, token := bubble.Try(a, api.OpTokenCreate, api.TokenRequest{Role: "node", Replace: "b"})
		for _, err := range []error{remove, replace, token} {
			mentions(w, err, "may still be running db", "--i-have-verified-off=b")
		}
		_, join := w.TryJoin("b", early)
		mentions(w, join, "may still be running db")
		w.Kill(b)
		request.VerifiedOff = bubble.Do(a, api.OpMemberRemove, api.MemberRequest{Order: api.Order{Plan: true}, Name: "b"}).Plan.VerifiedOff
		bubble.Do(a, api.OpMemberRemove, request)
		mentions(w, a.Service("db").State, api.StateStopped)
	})
}

func TestAStoppedServiceIsUnpinnedWhenItsNodeReturns(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		w.Kill(b)
		time.Sleep(3 * time.Second)
		bubble.Try(a, api.OpService, api.ServiceRequest{Action: api.ActionStop, Service: "db"})
		b.Start()
		time.Sleep(5 * time.Second)
		w.Kill(b)
		bubble.Do(a, api.OpService, api.ServiceRequest{Action: api.ActionStart, Service: "db"})
	})
}

func TestANodeThatShutsDownWithoutAHandoverEndsItsPin(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		bubble.Do(a, api.OpDrain, api.MemberRequest{Name: "a"})
		b.Stop()
		bubble.Do(a, api.OpUndrain, api.MemberRequest{Name: "a"})
		awaitActive(w, "a")
	})
}

func TestAPinnedServiceStaysStoppedWithoutTheServiceThatItRequires(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		a.Apply(dbSpec(`requires = ["base"]`, `service "base" {
			nodes = ["a", "b"]
			run = "everywhere"
			on_partition = "stop"
			process "main" { start = ["/bin/true"] }
		}`))
		wantActiveWithin(w, "b", 20*time.Second)
		w.Isolate(b)
		time.Sleep(20 * time.Second)
		for range 10 {
			wantActiveWithin(w, "", 2*time.Second)
		}
		w.Heal()
		w.Until("db runs", func() bool { return w.RunsOn("db") != "" })
	})
}

func TestAStandbyThatOnlyHeartbeatsReachIsNotShownInSync(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		unblockA, unblockB := w.BlockConnections(a, b), w.BlockConnections(b, a)
		w.Isolate(b) // until the existing connections have ended
		w.Must(b.WriteFile("$DIR/db/f", "alone"))
		time.Sleep(2 * time.Minute)
		w.Heal()
		time.Sleep(10 * time.Second)
		for _, m := range w.Machines() {
			mentions(w, m.Service("db").InSync, "!a")
		}
		unblockA()
		unblockB()
		awaitBothInSync(b)
	})
}

// breakLog makes all further writes to a machine's Raft log fail.
func breakLog(w *bubble.World, m *bubble.Machine) {
	readOnly, err := os.Open(m.StateDir + "/raft/raft.db")
	w.Must(err)
	defer readOnly.Close()
	log, err := readOnly.Stat()
	w.Must(err)
	open, err := filepath.Glob("/proc/self/fd/*")
	w.Must(err)
	for _, link := range open {
		fd, _ := strconv.Atoi(filepath.Base(link))
		if target, err := os.Stat(link); err == nil && os.SameFile(target, log) && fd != int(readOnly.Fd()) {
			w.Must(syscall.Dup3(int(readOnly.Fd()), fd, syscall.O_CLOEXEC))
		}
	}
}

func TestAPinnedServiceFailsOverWhenTheLogOfItsNodeFails(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		w.Must(b.WriteFile("$DIR/db/f", "replicated"))
		breakLog(w, b)
		bubble.Do(a, api.OpService, api.ServiceRequest{Action: api.ActionClear, Service: "db"})
		mentions(w, b.AwaitExit(), "cannot write")
		wantActiveWithin(w, "a", 2*time.Second)
		wantFile(w, a, "replicated")
	})
}

func TestAPinnedNodeThatIsOffCanBeRemovedWithItsServices(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		w.Kill(b)
		time.Sleep(5 * time.Second)
		bubble.Do(a, api.OpMemberRemove, api.MemberRequest{Name: "b", VerifiedOff: []string{"b"}})
		command, _ := a.Service("db").Remedy.Operation()
		bubble.Do(a, api.OpForce, command.Request.(api.ForceRequest))
		awaitActive(w, "a")
	})
}

func TestAServiceOnAnUnreachablePinnedNodeKeepsItsAddress(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPairWithoutData(w)
		a.Apply(dbSpec(withVIP, ""))
		awaitBothInSync(a)
		w.Isolate(b)
		time.Sleep(3 * time.Second)
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: strings.Replace(dbSpec("", ""), `"a", "b"`, `"a"`, 1)})
		mentions(w, err, "may still be running it with the old spec")
	})
}

func TestThePinnedNodeOfAServiceIsUnlistedAfterASwitchover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := startPair(w, "")
		w.Must(b.WriteFile("$DIR/db/f", "written on b"))
		awaitBothInSync(b)
		onlyA := strings.Replace(dbSpec(withVolume, ""), `["a", "b"]`, `["a"]`, 1)
		_, err := bubble.Try(a, api.OpApply, api.ApplyRequest{Text: w.Spec(onlyA)})
		mentions(w, err, "db is pinned to b")
		if do := api.AsError(err).Do; !strings.Contains(do, "hanode switchover db") {
			w.Errorf("the remedy is %q", do)
		}
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db"})
		a.Apply(onlyA)
		wantFile(w, a, "written on b")
	})
}
