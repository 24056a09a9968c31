package postgres

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// This file controls archive recovery: when a server may use its restore_command, and what recovery.signal means (N5).

// noArchive disables restore_command. A restored segment would replace the replica's own, which is the evidence of a divergence. The line
// follows any value of the user, which therefore applies again when the line is removed. ALTER SYSTEM keeps both, in this form.
const noArchive = "restore_command = ''\n"

// withArchive returns the content of postgresql.auto.conf with restore_command allowed or disabled.
func withArchive(file string, allowed bool) string {
	var out strings.Builder
	var last string
	for line := range strings.Lines(file) {
		if sets(line, "restore_command") {
			last = line
		}
		if line != noArchive {
			out.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	switch {
	case allowed:
		return out.String()
	case last == noArchive:
		return file
	}
	return out.String() + noArchive
}

// allowArchive takes effect when the server starts or reloads its settings.
func (d *Driver) allowArchive(allowed bool) error {
	return d.editSettings(func(file string) string { return withArchive(file, allowed) })
}

// prepareRecovery allows restore_command on a stopped standby only if that is a backup which is being restored. A primary uses it only then.
func (d *Driver) prepareRecovery(primary bool) error {
	var restoring bool
	if err := d.asUser(func() error {
		if target, _ := os.Readlink(d.recoverySignal()); target == guardTarget {
			return os.Remove(d.recoverySignal())
		}
		restoring = exists(d.recoverySignal())
		return nil
	}); err != nil {
		return err
	}
	return d.allowArchive(primary || restoring)
}

// endRestore removes recovery.signal, which PostgreSQL keeps if there is also a standby.signal. A primary gets its restore_command back, for
// the backups that copy its settings.
func (d *Driver) endRestore(primary bool) error {
	if err := d.asUser(func() error { return os.Remove(d.recoverySignal()) }); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return d.allowArchive(primary)
}

func (d *Driver) recoverySignal() string { return filepath.Join(d.dataDir(), "recovery.signal") }

// guardTarget distinguishes hanode's recovery.signal from that of a restore. It is a symbolic link to a file that always exists, because a
// link is created atomically and needs no free block.
const guardTarget = "PG_VERSION"

// guardPromotion creates recovery.signal. PostgreSQL removes standby.signal before it records the new timeline, and a restart in between
// would continue the old one. With this file and no restore_command, that restart fails, and the next one follows Prepare. The file need
// not be durable, because Inspect and Prepare precede the start after a reboot.
func (d *Driver) guardPromotion() error {
	if err := d.asUser(func() error { return os.Symlink(guardTarget, d.recoverySignal()) }); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("cannot create %s: %w", d.recoverySignal(), err)
	}
	return nil
}
