package postgres

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// guardTarget distinguishes hanode's recovery.signal from that of a restore. It is a symbolic link to a file that always exists, because a
// link is created atomically and needs no free block.
const guardTarget = "PG_VERSION"

func (d *Driver) guardFile() string { return filepath.Join(d.dataDir(), "recovery.signal") }

// guardPromotion creates recovery.signal (N5). PostgreSQL removes standby.signal before it records the new timeline, and a restart in
// between would continue the old one. With this file, that restart creates a timeline, or fails if there is no restore_command. The file need
// not be durable, because Inspect and Prepare precede the start after a reboot.
func (d *Driver) guardPromotion() error {
	if err := d.asUser(func() error { return os.Symlink(guardTarget, d.guardFile()) }); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("cannot create %s: %w", d.guardFile(), err)
	}
	return nil
}

func (d *Driver) removeGuard() error {
	return d.asUser(func() error {
		if target, _ := os.Readlink(d.guardFile()); target == guardTarget {
			return os.Remove(d.guardFile())
		}
		return nil
	})
}
