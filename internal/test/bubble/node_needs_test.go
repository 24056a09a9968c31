package bubble_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// reasonWithin15s waits until the local status of each node has, or no longer has, a reason against the protection of db.
func reasonWithin15s(w *bubble.World, reason string, want bool, nodes ...*bubble.Machine) {
	w.Helper()
	const step = 500 * time.Millisecond
	left := 15 * time.Second
	for _, m := range nodes {
		for ; ; time.Sleep(step) {
			db := bubble.Do(m, api.OpStatus, api.StatusQuery{Local: true}).Service("db")
			if slices.Contains(db.ProtectionReasons, reason) == want && (db.Protection != api.Protected) == want {
				break
			} else if left -= step; left < 0 {
				w.Fatalf("%s shows %s %v; want %s: %v", m.Name, db.Protection, db.ProtectionReasons, reason, want)
			}
		}
	}
}

func TestBlockedConnectionsInAnyDirectionEndProtection(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		for _, pair := range [][2]*bubble.Machine{{a, b}, {b, a}, {a, witness}, {witness, a}, {b, witness}, {witness, b}} {
			unblock := w.BlockConnections(pair[0], pair[1])
			reasonWithin15s(w, api.ReasonQuorumAtRisk, true, a, b)
			awaitAlarm(w, a, alarm.ConnectionFailed, fmt.Sprintf("from %s to %s (%s:", pair[0].Name, pair[1].Name, pair[1].Addr))
			unblock()
			reasonWithin15s(w, api.ReasonQuorumAtRisk, false, a, b)
		}
	})
}

func TestAWitnessWithAStalledLogEndsProtection(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		witness.DelayLog(3 * time.Second)
		reasonWithin15s(w, api.ReasonQuorumAtRisk, true, a, b)
		awaitAlarm(w, b, alarm.CannotVote, "w cannot write")
		witness.DelayLog(0)
		reasonWithin15s(w, api.ReasonQuorumAtRisk, false, a, b)
	})
}

func TestOutagesOfAMemberAreNoFailedConnections(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, witness := startDB(w, "", "")
		for _, change := range []func(){func() { w.Isolate(witness) }, w.Heal, witness.Stop, witness.Start, func() { w.Kill(witness) }, witness.Start} {
			change()
			for range 12 {
				if time.Sleep(time.Second); hasAlarm(a, alarm.ConnectionFailed, "") || hasAlarm(a, alarm.CannotVote, "") {
					w.Fatalf("false alarm: %+v", a.Status().Alarms)
				}
			}
		}
	})
}

func TestAStandbyIsVerifiedAtApplyAndWhenItsFilesChange(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var licensed atomic.Bool
		w.OnProgram("license", func(c bubble.Call) (int, string) {
			if c.Node == "b" && !licensed.Load() {
				return 1, "no license"
			}
			return 0, ""
		})
		app := filepath.Join(w.TempDir(), "app")
		w.Must(os.WriteFile(app, []byte("#!/bin/sh\n"), 0o755))
		nodes := w.Site("paris", "a", "b", "w")[:2]
		process := fmt.Sprintf("process \"app\" { start = [%q] }\n", app)
		out := nodes[0].Apply(dbSpec(process+`verify "license" { exec = ["/bin/true", "license"] }`, ""))
		if db := nodes[0].Service("db"); !strings.Contains(out.Text, "no license") || db.Protection == api.Protected {
			w.Fatalf("apply says %q, and db is %s", out.Text, db.Protection)
		}
		licensed.Store(true)
		reasonWithin15s(w, api.ReasonVerifyFailed, false, nodes...)

		runs := len(w.Calls("license"))
		nodes[0].Apply(dbSpec(process+`verify "license" { exec = ["/bin/true", "license"] }`, `service "other" { nodes = ["a", "b"] }`))
		if time.Sleep(20 * time.Second); len(w.Calls("license")) != runs {
			w.Error("the checks ran again although nothing has changed")
		}
		licensed.Store(false)
		w.Must(os.WriteFile(app, []byte("#!/bin/sh\n# upgraded\n"), 0o755))
		reasonWithin15s(w, api.ReasonVerifyFailed, true, nodes...)
		awaitAlarm(w, nodes[0], alarm.VerifyFailed, "db on b")
		nodes[0].Apply(dbSpec(process, `service "other" { nodes = ["a", "b"] }`))
		reasonWithin15s(w, api.ReasonVerifyFailed, false, nodes...)
	})
}

func TestTheSecondSiteIsVerified(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var licensed atomic.Bool
		failWhen(w, "license", func(c bubble.Call) bool { return c.Node == "c" && !licensed.Load() })
		key := filepath.Join(w.TempDir(), "key")
		s := startTwoSites(w, "c")
		becomes := func(want string) {
			began := time.Now()
			w.Until(want, func() bool {
				return s.on["a"].Service("db").Remote.State == want && s.on["c"].Service("db").Remote.State == want
			})
			if took := time.Since(began); took > 15*time.Second {
				w.Errorf("%s took %v", want, took)
			}
		}
		applyAndSettle(s.on["a"], twoSiteSpec(w, fmt.Sprintf(`verify "license" { exec = ["/bin/true", %q, "license"] }`, key), ""))
		becomes(api.ReasonRemoteDiffers)
		awaitAlarm(w, s.on["a"], alarm.SiteDiffers, "c failed the check")
		licensed.Store(true)
		becomes(api.RemoteInSync)

		runs := len(w.Calls("license"))
		if time.Sleep(time.Minute); len(w.Calls("license")) != runs {
			w.Error("the checks ran again although nothing has changed")
		}
		licensed.Store(false)
		w.Must(os.WriteFile(key, nil, 0o600))
		becomes(api.ReasonRemoteDiffers)
		if _, err := loseParis(s, api.SiteMoveRequest{Service: "db"}); err != nil {
			w.Errorf("the failure prevented a site failover: %v", err)
		}
	})
}

func TestAFindingThatTheActiveNodeSharesDoesNotDegradeTheSecondSite(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		app := filepath.Join(w.TempDir(), "app")
		w.Must(os.WriteFile(app, []byte("#!/bin/missing\n"), 0o755))
		s := startTwoSites(w, "c")
		s.on["a"].Apply(strings.ReplaceAll(twoSiteSpec(w, "", ""), "/bin/true", app))
		if time.Sleep(30 * time.Second); s.on["a"].Service("db").Remote.State != api.RemoteInSync {
			w.Errorf("%+v", s.on["a"].Service("db").Remote)
		}
	})
}

func TestANewFaultOnBothNodesEndsProtection(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		app := filepath.Join(w.TempDir(), "app")
		w.Must(os.WriteFile(app, []byte("#!/bin/sh\n"), 0o755))
		a, b, _ := startDB(w, fmt.Sprintf(`process "app" { start = [%q] }`, app), "")
		time.Sleep(10 * time.Second)
		w.Must(os.WriteFile(app, []byte("#!/bin/missing\n"), 0o755))
		reasonWithin15s(w, api.ReasonVerifyFailed, true, a, b)
		if bubble.Do(a, api.OpVerify, api.VerifyRequest{}); a.Service("db").Protection == api.Protected {
			w.Error("a manual verification restored protection")
		}
		w.Must(os.WriteFile(app, []byte("#!/bin/sh\n"), 0o755))
		reasonWithin15s(w, api.ReasonVerifyFailed, false, a, b)
	})
}

func TestStandbysRepeatACheckThatDidNotFinishAndAllReportIt(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var status atomic.Int32
		status.Store(-1) // killed
		w.OnProgram("license", func(bubble.Call) (int, string) { return int(status.Load()), "" })
		a := w.Site("paris", "a", "b", "c")[0]
		a.Apply(strings.Replace(dbSpec(`verify "license" { exec = ["/bin/true", "license"] }`, ""), `"b"]`, `"b", "c"]`, 1))
		time.Sleep(7 * time.Second)
		status.Store(1)
		awaitAlarm(w, a, alarm.VerifyFailed, "db on b")
		awaitAlarm(w, a, alarm.VerifyFailed, "db on c")
	})
}

func TestANewStandbyIsVerifiedWithinASecond(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var unlicensed atomic.Value
		unlicensed.Store("")
		w.OnProgram("license", func(c bubble.Call) (int, string) {
			if c.Node == unlicensed.Load() {
				return 1, "no license"
			}
			return 0, ""
		})
		a, b, _ := startDB(w, `verify "license" { exec = ["/bin/true", "license"] }`, "")
		for _, from := range []*bubble.Machine{a, b, a} {
			unlicensed.Store(from.Name)
			bubble.Do(from, api.OpSwitchover, api.MoveRequest{Service: "db"})
			if time.Sleep(time.Second); a.Service("db").Protection == api.Protected {
				w.Fatalf("db is protected by %s", from.Name)
			}
			unlicensed.Store("")
			reasonWithin15s(w, api.ReasonVerifyFailed, false, a, b)
		}
	})
}

func TestAStandbyProtectsNothingUntilItIsVerified(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var status atomic.Int32
		status.Store(1)
		w.OnProgram("license", func(c bubble.Call) (int, string) {
			if c.Node == "a" {
				return 0, ""
			}
			time.Sleep(2 * time.Second)
			return int(status.Load()), ""
		})
		nodes := w.Site("paris", "a", "b", "w")[:2]
		a, both := nodes[0], dbSpec(`verify "license" { exec = ["/bin/true", "license"] }`, "")
		addStandby := func() {
			a.Apply(strings.Replace(both, `, "b"]`, "]", 1))
			time.Sleep(6 * time.Second)
			applied := make(chan struct{})
			go func() { defer close(applied); a.Apply(both) }()
			defer func() { <-applied }()
			for range 100 {
				time.Sleep(100 * time.Millisecond)
				for _, m := range nodes {
					if m.Service("db").Protection == api.Protected {
						w.Fatalf("%s shows db as protected, and its check has the status %d", m.Name, status.Load())
					}
				}
			}
		}
		addStandby()
		status.Store(-1) // killed, so there is no result
		addStandby()
		reasonWithin15s(w, api.ReasonVerifyPending, true, nodes...)
		w.Kill(a)
		w.Until("the unverified standby takes over", func() bool { return nodes[1].Service("db").Active == "b" })
	})
}

func TestAManualVerificationRepeatsAnUnfinishedCheck(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var status atomic.Int32
		status.Store(-1)
		w.OnProgram("license", func(bubble.Call) (int, string) { return int(status.Load()), "" })
		a := w.Site("paris", "a", "b", "w")[0]
		a.Apply(dbSpec(`verify "license" { exec = ["/bin/true", "license"] }`, ""))
		time.Sleep(35 * time.Second)
		reasonWithin15s(w, api.ReasonVerifyPending, true, a)
		status.Store(0)
		bubble.Do(a, api.OpVerify, api.VerifyRequest{})
		reasonWithin15s(w, api.ReasonVerifyPending, false, a)
	})
}

// makeLogReadOnly replaces the daemon's descriptor of its Raft log with one that cannot write.
func makeLogReadOnly(w *bubble.World, m *bubble.Machine) {
	path, err := filepath.EvalSymlinks(m.StateDir + "/raft/raft.db")
	w.Must(err)
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); target == path {
			fd, _ := strconv.Atoi(filepath.Base(link))
			f, err := os.Open(path)
			w.Must(err)
			defer f.Close()
			w.Must(unix.Dup3(int(f.Fd()), fd, unix.O_CLOEXEC))
			return
		}
	}
	w.Fatalf("%s has no open Raft log", m.Name)
}

func TestTheOtherNodesNameAStateDiskThatBecameReadOnly(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, witness := startDB(w, "", "")
		for _, pair := range [][2]*bubble.Machine{{witness, a}, {b, a}, {a, b}} {
			broken, observer := pair[0], pair[1]
			time.Sleep(10 * time.Second)
			makeLogReadOnly(w, broken)
			if time.Sleep(15 * time.Second); broken.Up() || !hasAlarm(observer, alarm.CannotVote, broken.Name+" cannot write") {
				w.Fatalf("the log of %s is read-only, and the alarms are %+v", broken.Name, observer.Status().Alarms)
			}
			broken.Start()
			time.Sleep(5 * time.Second)
			reasonWithin15s(w, api.ReasonQuorumAtRisk, false, a, b)
		}
		w.Kill(witness)
		if time.Sleep(10 * time.Second); hasAlarm(b, alarm.CannotVote, "") {
			w.Error("a later outage is blamed on the disk")
		}
	})
}
