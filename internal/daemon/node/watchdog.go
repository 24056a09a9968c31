package node

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/power"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// watchdog is the node's watchdog and the settings with which it was opened.
type watchdog struct {
	device watchdogDevice
	spec   cluster.NodeSpec
}

// watchdogDevice is what a node uses of a power.Watchdog.
type watchdogDevice interface {
	Feed() error
	Stop() error
}

func openWatchdog(path string, timeout time.Duration) (watchdogDevice, time.Duration, error) {
	w, err := power.OpenWatchdog(path, timeout)
	if err != nil {
		return nil, 0, err
	}
	return w, w.Timeout, nil
}

// feedWatchdog feeds the watchdog each second in which the event loop responds. It stops the watchdog when the daemon exits gracefully.
//
// A daemon knows the current spec only after it has joined, which needs a quorum. Until then it uses the settings of its previous run, because
// the device is still running if that run has crashed.
func (n *Node) feedWatchdog(ctx context.Context) error {
	var w watchdog
	name := n.dir.Identity.Name
	file := filepath.Join(n.dir.Path, "watchdog.json")
	var want cluster.NodeSpec
	if text, err := os.ReadFile(file); err == nil && json.Unmarshal(text, &want) != nil {
		want = cluster.NodeSpec{}
	}
	rt.Every(ctx, time.Second, func() {
		before := want
		if n.m.On(func(c *decide.Core) {
			if s := c.State().Compiled(); s != nil && c.Joined() {
				want = cluster.NodeSpec{Watchdog: s.Nodes[name].Watchdog, WatchdogTimeout: s.Nodes[name].WatchdogTimeout}
			}
		}) != nil {
			return
		}
		if want != before {
			text, _ := json.Marshal(want) // a compiled spec always encodes
			if err := smallfile.Replace(file, text, 0o600); err != nil {
				n.log.Warn("cannot save the settings of the watchdog", "err", err)
			}
		}
		if err := n.tendWatchdog(&w, want); err != nil {
			n.raise(alarm.WatchdogFailed, name, oneLine(err))
		} else {
			n.clear(alarm.WatchdogFailed, name)
		}
	})
	if err := n.tendWatchdog(&w, cluster.NodeSpec{}); err != nil {
		n.log.Error("cannot stop the watchdog, so it will reset this node", "err", err)
	}
	return nil
}

func (n *Node) tendWatchdog(w *watchdog, want cluster.NodeSpec) (err error) {
	if w.device != nil && w.spec != want {
		if err, w.device = w.device.Stop(), nil; err != nil {
			return err // the next call opens the new device
		}
		n.log.Info("watchdog stopped", "device", w.spec.Watchdog)
	}
	if w.spec = want; want.Watchdog == "" {
		return nil
	}
	if w.device == nil {
		timeout := cmp.Or(want.WatchdogTimeout, cluster.DefaultWatchdogTimeout)
		if w.device, timeout, err = n.openWatchdog(want.Watchdog, timeout); err != nil {
			return err
		}
		n.log.Info("watchdog started", "device", want.Watchdog, "timeout", timeout)
	}
	return w.device.Feed()
}
