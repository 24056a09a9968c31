package recorder

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/volume"
)

// MaxMounts is how many snapshots of a service can be mounted on a node.
const MaxMounts = 16

// mounted is a snapshot with one mount for each volume. Closing the snapshot removes the mounts.
type mounted struct {
	MountInfo
	snapshot *archive.Snapshot
	gone     chan struct{}
}

func (m *mounted) close() {
	m.snapshot.Close()
	<-m.gone
}

func (p *process) mount(ctx context.Context, r MountRequest) (*mounted, error) {
	select {
	case p.slots <- struct{}{}:
	default:
		return nil, Refusal(fmt.Sprintf("%d snapshots are already mounted on this node, which is the limit", MaxMounts))
	}
	s, err := p.archive.Open(ctx, r.When)
	if err != nil {
		<-p.slots
		return nil, err
	}
	cfg := p.config()
	m := &mounted{snapshot: s, gone: make(chan struct{}), MountInfo: MountInfo{ID: s.Point.Time.Format("20060102-150405-") + strings.ToLower(rand.Text()[:4]),
		Point: s.Point, Paths: map[string]string{}, Purpose: r.Purpose, Writable: r.Writable}}
	dir := cmp.Or(r.Dir, filepath.Join(cfg.Mounts, m.ID))
	if r.For > 0 {
		m.Until = time.Now().Add(r.For)
	}
	served, err := p.serveVolumes(m, dir, cfg)
	if err != nil {
		s.Close()
	}
	p.mu.Lock()
	p.mounts = append(p.mounts, m)
	p.mu.Unlock()
	p.wg.Go(func() {
		if r.For > 0 {
			defer time.AfterFunc(r.For, s.Close).Stop()
		}
		select {
		case <-s.Done():
		case <-p.ctx.Done():
		}
		for _, fs := range served {
			if _, err := fs.Abort(false); err != nil {
				p.log.Warn("cannot unmount a snapshot", "id", m.ID, "err", err)
			}
		}
		for _, path := range m.Paths {
			os.Remove(path)
		}
		if r.Dir == "" {
			os.Remove(dir)
		}
		p.mu.Lock()
		p.mounts = slices.DeleteFunc(p.mounts, func(o *mounted) bool { return o == m })
		p.mu.Unlock()
		<-p.slots
		close(m.gone)
	})
	return m, err
}

func (p *process) serveVolumes(m *mounted, dir string, cfg Config) (served []*volume.FS, err error) {
	f := &files{state: m.snapshot, statfs: func() (st unix.Statfs_t, err error) {
		if err = unix.Statfs(cfg.Dir, &st); err == nil {
			st.Bavail = uint64(p.archive.Available()) / uint64(st.Frsize)
			st.Bfree = st.Bavail
		}
		return st, err
	}}
	if m.Writable {
		if f.scratch, err = m.snapshot.Scratch(); err != nil {
			return nil, err
		}
		f.state = f.scratch
	}
	for i, v := range cfg.Volumes {
		path := filepath.Join(dir, v.Name)
		m.Paths[v.Name] = path
		if err := os.MkdirAll(path, 0o700); err != nil {
			return served, err
		}
		fs, err := volume.New(volume.Config{Service: cfg.Service, Volume: v.Name, Index: uint8(i + 1), Mount: path, Snapshot: snapshotTree{f, uint8(i + 1)}, ReadOnly: !m.Writable,
			LabelPath: v.Path, Suid: m.Writable && v.Suid, Dev: m.Writable && v.Dev, Log: noLog{}, Gate: func() error { return nil }, Logger: p.log})
		if err != nil {
			return served, err
		}
		served = append(served, fs)
		err = fs.SetRole(volume.Active, 1) // nothing else changes the snapshot, so the kernel may cache it
		go fs.Serve()
		if err != nil {
			return served, err
		}
	}
	return served, nil
}

func (p *process) unmount(id string) (closed []MountInfo, err error) {
	p.mu.Lock()
	all := slices.Clone(p.mounts)
	p.mu.Unlock()
	for _, m := range all {
		if id == m.ID && m.Until.IsZero() {
			return nil, Refusal(fmt.Sprintf("snapshot %s is in use by %s, and is closed when that ends", id, m.Purpose))
		}
		if (id == "" || id == m.ID) && !m.Until.IsZero() {
			m.close()
			closed = append(closed, m.MountInfo)
		}
	}
	return closed, nil
}

// RemoveMounts unmounts the snapshots below a directory, which a recorder that was killed has left. It then removes their mount points.
func RemoveMounts(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil // nothing was ever mounted there
	}
	all, err := mounts.List()
	errs := []error{err}
	for _, m := range all {
		if m.Type == "fuse."+volume.SnapshotType && strings.HasPrefix(m.Point, dir+"/") {
			if err := unix.Unmount(m.Point, unix.MNT_DETACH|unix.MNT_FORCE); err != nil {
				errs = append(errs, fmt.Errorf("cannot unmount the stale snapshot %s: %w", m.Point, err))
			}
			os.Remove(m.Point)
			os.Remove(filepath.Dir(m.Point))
		}
	}
	return errors.Join(errs...)
}
