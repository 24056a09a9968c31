package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
)

// compareSites surveys both sites periodically and raises the alarms about their differences.
// Without another site it sleeps until the log changes.
func (n *Node) compareSites(ctx context.Context) error {
	for {
		changed, again := n.sites.Changed(), (<-chan time.Time)(nil)
		if len(n.sites.Visits()) == 0 {
			n.look().clearOthers(alarm.SiteDiffers, alarm.SiteClock, alarm.SpecReverted)
		} else {
			changed, again = nil, time.After(2*time.Second)
			if st := n.operator.Reporter.WatchSites(ctx); st != nil {
				n.raiseDifferences(st)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

func (n *Node) raiseDifferences(st *api.SiteStatus) {
	look := n.look()
	for _, s := range st.Services {
		if len(s.Differences) > 0 {
			look.raise(alarm.SiteDiffers, s.Name, strings.Join(s.Differences, "; "))
		} else if len(s.NotCompared) > 0 {
			look.found[[2]string{alarm.SiteDiffers.Code, s.Name}] = true // an unreachable site does not end the alarm
		}
	}
	for _, l := range st.Links {
		if l.Clock != nil && l.Clock.Significant() {
			look.raise(alarm.SiteClock, l.Site, fmt.Sprintf("%s is %s %s", l.Guest, l.Clock.Text(), st.Node))
		}
	}
	for _, e := range n.reverted.outstanding(n.m.Snapshot().State()) {
		look.raise(alarm.SpecReverted, e.Object, e.Text)
	}
	look.clearOthers(alarm.SiteDiffers, alarm.SiteClock, alarm.SpecReverted)
}
