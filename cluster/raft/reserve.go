package raft

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxHeadroom is how much the log can grow on a full file system. Snapshots let it reuse its pages after that.
	maxHeadroom  = 8 << 20
	reserveEvery = 30 * time.Second
)

// reserve allocates space inside the log and the snapshots, where no other writer can take it.
func (g *Group) reserve() error {
	headroom := min(g.cfg.Ballast, maxHeadroom)
	if headroom <= 0 {
		return nil
	}
	if err := errors.Join(g.snaps.reserve(headroom/8), allocate(g.store.path, headroom)); err != nil {
		return fmt.Errorf("cannot reserve disk space for the Raft log: %w; without it, a full disk can stop this member", err)
	}
	return nil
}

// keepReserves replenishes the reserves until the store is closed. The member reports low disk space separately.
func (g *Group) keepReserves() {
	tick := time.NewTicker(reserveEvery)
	defer tick.Stop()
	for {
		select {
		case <-g.store.closed:
			return
		case <-tick.C:
		}
		if err := errors.Join(g.reserve(), g.store.ballast.fill(true)); err != nil {
			g.cfg.Log.Debug("cannot replenish the disk space reserve", "err", err)
		}
	}
}

// allocate gives a file blocks for its holes and for headroom bytes after its end, unless half of that is left.
// It creates a missing file, and changes neither size nor content.
func allocate(path string, headroom int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err == nil && st.Blocks*512 < st.Size+headroom/2 {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, st.Size+headroom)
		}
	}
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) { // such a file system has only the ballast
		return &os.PathError{Op: "fallocate", Path: path, Err: err}
	}
	return nil
}
