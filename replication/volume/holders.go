package volume

import "github.com/hanode/hanode/internal/base/mounts"

// KillHolders kills the processes that still use a mount, as Abort does for the volume itself. The caller must keep a descriptor of the mount open, so
// that its ID and device are not reused.
func KillHolders(mount mounts.Mount) []Holder {
	m := &mountInfo{id: mount.ID, dev: mount.Dev, source: mount.Source}
	holders := findHolders(m)
	for i := range holders {
		holders[i].Gone = m.killHolder(holders[i].PID)
	}
	return holders
}
