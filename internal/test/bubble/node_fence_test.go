package bubble_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// dbSpec is a service on a and b, with more blocks inside it and next to it.
func dbSpec(inside, outside string) string {
	return `cluster { profile = "normal" }
service "db" {
  nodes = ["a", "b"]
  process "main" { start = ["/bin/true"] }
` + inside + "\n}\n" + outside
}

func startDB(w *bubble.World, inside, outside string) (a, b, witness *bubble.Machine) {
	all := w.Site("paris", "a", "b", "w")
	all[0].Apply(dbSpec(inside, outside))
	awaitProtected(w, all[0])
	return all[0], all[1], all[2]
}

func awaitProtected(w *bubble.World, m *bubble.Machine) {
	w.Helper()
	w.Until("db is protected", func() bool { return m.Service("db").Protection == api.Protected })
}

func awaitActive(w *bubble.World, node string) {
	w.Helper()
	w.Until("db runs on "+node, func() bool { return w.RunsOn("db") == node })
}

func hasAlarm(m *bubble.Machine, k *alarm.Kind, text string) bool {
	return slices.ContainsFunc(bubble.Do(m, api.OpStatus, api.StatusQuery{Local: true}).Alarms, func(a api.Alarm) bool {
		return a.Code == k.Code && strings.Contains(a.Text, text)
	})
}

func awaitAlarm(w *bubble.World, m *bubble.Machine, k *alarm.Kind, text string) {
	w.Helper()
	w.Until(m.Name+" raises "+k.Code+": "+text, func() bool { return hasAlarm(m, k, text) })
}

func awaitCleared(w *bubble.World, m *bubble.Machine, kinds ...*alarm.Kind) {
	w.Helper()
	for _, k := range kinds {
		w.Until(m.Name+" clears "+k.Code, func() bool { return !hasAlarm(m, k, "") })
	}
}

const fenceDevice = `fence_device "pdu" {
  agent = "/bin/true"
  nodes = ["a", "b"]
  plugs = ["1", "2"]
  action = "reboot"
}`

// powerSwitch is the fence agent for one machine.
type powerSwitch struct{ broken, fabric, off, onAgain atomic.Bool }

func newPowerSwitch(w *bubble.World, m *bubble.Machine) *powerSwitch {
	p := new(powerSwitch)
	w.OnProgram("/bin/true", func(c bubble.Call) (int, string) {
		switch _, action, _ := strings.Cut(c.Input, "nodename="+m.Name+"\naction="); {
		case c.Input == "action=metadata\n":
			return 0, fmt.Sprintf(`<resource-agent><actions><action name="on" automatic="%v"/></actions></resource-agent>`, p.fabric.Load())
		case action == "":
		case p.broken.Load():
			return 1, "login denied"
		case action == "off\n":
			p.off.Store(true)
			m.PowerOff()
		case action == "on\n":
			p.onAgain.Store(true)
		case p.off.Load():
			return 2, ""
		}
		return 0, ""
	})
	return p
}

// startUnableToCleanUp runs db on a, whose cleanup fails until the returned file is removed.
func startUnableToCleanUp(w *bubble.World, spec string) (a, b *bubble.Machine, ledger string) {
	all := w.Site("paris", "a", "b", "w")
	a, b = all[0], all[1]
	a.Stop()
	ledger = filepath.Join(a.StateDir, "residue", "db.json")
	w.Must(os.MkdirAll(filepath.Dir(ledger), 0o700))
	w.Must(os.WriteFile(ledger, []byte("an unreadable list of mounted disks"), 0o600))
	a.Start()
	awaitAlarm(w, a, alarm.CleanupFailed, "release the resources manually")
	w.Until("a is admitted", func() bool { c := a.Status().Cluster; return c.Quorum && c.NotAdmitted == "" })
	a.Apply(spec)
	if awaitProtected(w, a); w.RunsOn("db") != "a" { // a has only just started
		bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "a"})
	}
	awaitProtected(w, a)
	return a, b, ledger
}

func TestAFailedCleanupKeepsTheServiceFromMoving(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _, ledger := startUnableToCleanUp(w, dbSpec(`fence = "required"`, fenceDevice))
		newPowerSwitch(w, a).broken.Store(true)
		a.Break("db")
		time.Sleep(30 * time.Second) // longer than two attempts to clean up
		if w.RunsOn("db") == "b" {
			w.Fatal("db runs on b, and a has not released its shared resources")
		}
		w.Must(os.Remove(ledger))
		awaitActive(w, "b")
		awaitCleared(w, a, alarm.CleanupFailed)
	})
}

// The move needs no fencing while the old node is reachable and within its cleanup time, so the broken device is irrelevant.
func TestASwitchoverKeepsItsTargetWhileTheOldNodeCleansUp(t *testing.T) {
	const fenced = `fence = "required"
hook "extends-the-cleanup-time" {
  at = "after-stop"
  exec = ["/bin/true", "hook"]
  timeout = "60s"
}`
	device := strings.Replace(fenceDevice, "}", "test_every = \"5s\"\n}\n", 1)
	bubble.Run(t, func(w *bubble.World) {
		a, b, ledger := startUnableToCleanUp(w, dbSpec(fenced, device))
		a.Apply(dbSpec(fenced, device+plainService("x", "nodes = [\"b\"]\napart = [\"db\"]")))
		bubble.Do(a, api.OpService, api.ServiceRequest{Service: "x", Action: api.ActionStop})
		newPowerSwitch(w, a).broken.Store(true)
		awaitAlarm(w, b, alarm.FenceTestFailed, "login denied")

		go bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		awaitActive(w, "")
		time.Sleep(time.Second)
		go bubble.Try(a, api.OpService, api.ServiceRequest{Service: "x", Action: api.ActionStart})
		time.Sleep(3 * time.Second)
		if db, x := w.RunsOn("db"), w.RunsOn("x"); db+x != "" {
			w.Fatalf("db runs on %q and x on %q, want b to stay reserved for db", db, x)
		}
		w.Must(os.Remove(ledger))
		awaitActive(w, "b")
	})
}

func TestAFailoverWaitsUntilTheFenceDeviceWorks(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `fence = "required"`, fenceDevice)
		power := newPowerSwitch(w, a)
		power.broken.Store(true)
		w.Isolate(a)
		awaitAlarm(w, b, alarm.FenceFailed, "login denied")
		if awaitAlarm(w, b, alarm.Down, "could not be powered off"); w.RunsOn("db") != "" {
			w.Fatal("db runs although a is not powered off")
		}
		power.broken.Store(false)
		awaitActive(w, "b")
		w.Until("a is powered off and on", func() bool { return power.off.Load() && power.onAgain.Load() })
		awaitCleared(w, b, alarm.FenceFailed, alarm.Down)
	})
}

func TestADisabledPortIsNotEnabledAgain(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `fence = "required"`, fenceDevice)
		power := newPowerSwitch(w, a)
		power.fabric.Store(true)
		w.Isolate(a)
		awaitActive(w, "b")
		w.Until("an event says that a stays fenced", func() (found bool) {
			w.Must(api.OpEvents.Call(w.Context(), b.ClientAs(0), api.EventQuery{}, func(e api.Event) error {
				found = found || e.Kind == "fence-left-off"
				return nil
			}))
			return found
		})
		if power.onAgain.Load() {
			w.Fatal("the port was enabled")
		}
	})
}

func TestAFenceDeviceThatControlsAnotherMachineIsReported(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `fence = "required"`, fenceDevice)
		power := newPowerSwitch(w, a)
		power.off.Store(true)
		b.Stop()
		b.Start()
		awaitAlarm(w, b, alarm.FenceTestFailed, "the address or plug is wrong")
		power.off.Store(false)
		awaitCleared(w, b, alarm.FenceTestFailed)
	})
}

func TestANodeThatShutsDownWithoutAStandbyNeedsNoFencing(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `fence = "required"`, fenceDevice)
		power := newPowerSwitch(w, a)
		b.Stop()
		awaitAlarm(w, a, alarm.NodeSilent, "b")
		a.Stop()
		b.Start()
		if awaitActive(w, "b"); power.off.Load() {
			w.Error("a was powered off after a graceful shutdown")
		}
	})
}

func TestAFenceDeviceIsTestedAtItsIntervalAndNeverTwiceAtOnce(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		every := func(interval string) string {
			return strings.Replace(fenceDevice, "}", `test_every = "`+interval+"\"\n}", 1)
		}
		a, b, _ := startDB(w, `fence = "required"`, every("5s"))
		var tests, running, seconds, code atomic.Int32
		w.OnProgram("/bin/true", func(c bubble.Call) (int, string) {
			if !strings.Contains(c.Input, "nodename=a\n") {
				return 0, ""
			}
			if tests.Add(1); running.Add(1) > 1 {
				w.Error("two tests of one plug overlap")
			}
			defer running.Add(-1)
			time.Sleep(time.Duration(seconds.Load()) * time.Second)
			return int(code.Load()), "login denied"
		})
		if time.Sleep(25 * time.Second); tests.Load() < 4 || tests.Load() > 6 {
			w.Errorf("%d tests in 25 s", tests.Load())
		}
		seconds.Store(7)
		time.Sleep(13 * time.Second)
		seconds.Store(0)
		code.Store(1)
		awaitAlarm(w, b, alarm.FenceTestFailed, "login denied")
		for _, x := range bubble.Do(a, api.OpAlarms, api.None{}) {
			if x.Code == alarm.FenceTestFailed.Code && x.Severity != alarm.Crit {
				w.Errorf("a failover depends on the device, but the alarm is %+v", x)
			}
		}
	})
}

func TestAFailedAttemptAtOptionalFencingIsReported(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, `fence = "try"`, fenceDevice)
		newPowerSwitch(w, a).broken.Store(true)
		w.Kill(a)
		awaitActive(w, "b")
		awaitAlarm(w, b, alarm.FenceTryFailed, "login denied")
	})
}
