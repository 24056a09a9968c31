package node

import (
	"context"
	"fmt"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/data"
)

// maxDeadMounts is how many dead mounts one alarm names.
const maxDeadMounts = 5

// watchDeadMounts raises an alarm while a container holds a mount of a volume that no server answers any more.
func (n *Node) watchDeadMounts(ctx context.Context) error {
	finder := data.NewDeadMounts(n.dir.Path)
	rt.Every(ctx, service.LookAgain, func() {
		services := map[string]string{}
		for _, s := range n.list() {
			for _, v := range s.Spec().Volumes {
				services[v.Path] = s.Name
			}
		}
		dead, err := finder.Find(services)
		if err != nil {
			n.log.Warn("cannot check for dead mounts in containers", "err", err)
			return
		}
		look := n.look()
		for name, found := range dead {
			var holders []string
			for _, m := range found[:min(len(found), maxDeadMounts)] {
				holders = append(holders, fmt.Sprintf("%q (PID %d) at %q", m.Process, m.PID, m.Point))
			}
			if more := len(found) - maxDeadMounts; more > 0 {
				holders = append(holders, fmt.Sprintf("and %d more", more))
			}
			if n.byName(name) != nil {
				look.raise(alarm.DeadMount, name, n.dir.Identity.Name, strings.Join(holders, ", "))
			}
		}
		look.clearOthers(alarm.DeadMount)
	})
	return nil
}
