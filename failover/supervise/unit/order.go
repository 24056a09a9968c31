package unit

import (
	"context"
	"slices"
	"strings"
)

// daemonUnit is the unit of hanode itself.
const daemonUnit = "hanode.service"

var (
	// lateUnits are the daemon and the targets that systemd orders after it.
	lateUnits = []string{daemonUnit, "multi-user.target", "graphical.target"}
	// earlyUnits precede the daemon, so nothing that they are ordered after can follow it.
	earlyUnits = []string{"sysinit.target", "basic.target", "local-fs.target", "network.target", "network-online.target", "time-sync.target"}
)

// startsAfterDaemon reports whether a unit is ordered after the daemon, directly or through other units. Ordering such a unit before the daemon would
// close a cycle, which systemd breaks at shutdown by deleting an arbitrary stop job. Without that ordering, systemd stops the unit first and the daemon next.
func startsAfterDaemon(ctx context.Context, name string) (bool, error) {
	found := map[string]bool{name: true}
	for next := []string{name}; len(next) > 0; next = next[1:] {
		after, err := property[[]string](ctx, next[0], "After")
		if err != nil {
			return false, err
		}
		for _, other := range after {
			if slices.Contains(lateUnits, other) {
				return true, nil
			}
			if !found[other] && !slices.Contains(earlyUnits, other) && !strings.HasSuffix(other, ".slice") {
				found[other] = true
				next = append(next, other)
			}
		}
	}
	return false, nil
}

// daemonIsStopping reports whether systemd has a job to stop or restart the daemon, as it has during a shutdown.
func daemonIsStopping(ctx context.Context) bool {
	s, err := Look(ctx, daemonUnit)
	return err == nil && s.Job != 0 && (s.Active == "active" || s.Active == "deactivating")
}
