package node

import (
	"cmp"
	"context"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/power"
	"github.com/hanode/hanode/internal/base/rt"
)

// watchdog is the node's watchdog and the settings with which it was opened.
type watchdog struct {
	device *power.Watchdog
	spec   cluster.NodeSpec
}

// feedWatchdog feeds the watchdog each second in which the event loop responds. It stops the watchdog when the daemon exits gracefully.
func (n *Node) feedWatchdog(ctx context.Context) error {
	var w watchdog
	name := n.dir.Identity.Name
	rt.Every(ctx, time.Second, func() {
		var want cluster.NodeSpec
		if n.m.On(func(c *decide.Core) {
			if s := c.State().Compiled(); s != nil {
				want = cluster.NodeSpec{Watchdog: s.Nodes[name].Watchdog, WatchdogTimeout: s.Nodes[name].WatchdogTimeout}
			}
		}) != nil {
			return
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
		err, w.device = w.device.Stop(), nil
		n.log.Info("watchdog stopped", "device", w.spec.Watchdog)
	}
	if w.spec = want; want.Watchdog == "" {
		return err
	}
	if w.device == nil {
		if w.device, err = power.OpenWatchdog(want.Watchdog, cmp.Or(want.WatchdogTimeout, cluster.DefaultWatchdogTimeout)); err != nil {
			return err
		}
		n.log.Info("watchdog started", "device", want.Watchdog, "timeout", w.device.Timeout)
	}
	return w.device.Feed()
}
