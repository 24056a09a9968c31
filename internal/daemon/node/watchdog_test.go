package node

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
)

type fakeWatchdog struct{ *machine }

func (w fakeWatchdog) Feed() error { return w.call("watchdog.Feed") }
func (w fakeWatchdog) Stop() error { return w.call("watchdog.Stop") }

func (m *machine) openWatchdog(path string, timeout time.Duration) (watchdogDevice, time.Duration, error) {
	if err := m.call("open " + path); err != nil {
		return nil, 0, err
	}
	return fakeWatchdog{m}, timeout, nil
}

func TestWatchdogOfThePreviousRunIsFedUntilTheSpecIsKnown(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		file := filepath.Join(n.dir.Path, "watchdog.json")
		saved, err := json.Marshal(cluster.NodeSpec{Watchdog: "fake"})
		r.must(err)
		r.write(file, string(saved))
		n.openWatchdog = r.openWatchdog
		r.start(n.reconcile, n.feedWatchdog)
		for _, call := range []string{"open fake", "watchdog.Feed"} {
			r.fail(call)
			pass(time.Second)
			r.wantAlarm(alarm.WatchdogFailed, call)
		}
		r.fail()
		pass(3 * time.Second)
		r.wantNoAlarm(alarm.WatchdogFailed)
		r.equal("attempts to open", r.took("open fake"), 2)
		r.equal("attempts to feed", r.took("watchdog.Feed"), 4)

		r.fail("watchdog.Stop")
		r.applySpec("")
		r.until("the watchdog is stopped", func() bool { return r.took("watchdog.Stop") > 0 })
		r.wantAlarm(alarm.WatchdogFailed, "watchdog.Stop")
		if now, err := os.ReadFile(file); err != nil || bytes.Equal(now, saved) {
			r.Errorf("the next run would start the watchdog again: %s, %v", now, err)
		}
	})
}

func TestAFailureToStopTheReplacedWatchdogIsReported(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		n.openWatchdog = r.openWatchdog
		var w watchdog
		r.must(n.tendWatchdog(&w, cluster.NodeSpec{Watchdog: "old"}))
		r.fail("watchdog.Stop")
		if n.tendWatchdog(&w, cluster.NodeSpec{Watchdog: "new"}) == nil {
			r.Errorf("the old device is still running, but there is no error")
		}
		r.must(n.tendWatchdog(&w, cluster.NodeSpec{Watchdog: "new"}))
		r.equal("attempts to open", r.took("open new"), 1)
	})
}

func TestWatchdogMustBeADevice(t *testing.T) {
	if device, _, err := openWatchdog(t.TempDir(), time.Minute); device != nil || err == nil {
		t.Errorf("got %v, %v", device, err)
	}
}
