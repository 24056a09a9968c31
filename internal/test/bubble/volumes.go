package bubble

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/server"
	"github.com/hanode/hanode/replication/tree"
	"github.com/hanode/hanode/replication/volume"
)

// Path returns where this machine has a path below $DIR. The first machine has it exactly there. On the others, only
// replicas and archives are redirected, so most checks of apply and verify see the directories of the first machine.
func (m *Machine) Path(path string) string {
	path = strings.Replace(path, "$DIR", m.w.Dir, 1)
	if m.Addr.As4()[2] == 1 {
		return path
	}
	return strings.Replace(path, m.w.Dir, m.StateDir+".srv", 1)
}

func (m *Machine) localSpec(s cluster.ServiceSpec) cluster.ServiceSpec {
	s.Volumes = slices.Clone(s.Volumes)
	for i := range s.Volumes {
		v := &s.Volumes[i]
		v.Path, v.Backing = m.Path(v.Path), m.Path(v.Backing)
		v.JournalSize = 16 << 20 // the smallest, because its segments are allocated in advance
	}
	return s
}

func (m *Machine) newReplica(c data.Config) *data.Copy {
	shared := c.Spec
	c.Spec = func() *cluster.ServiceSpec { return new(m.localSpec(*shared())) }
	c.Launch = func(ctx context.Context, cfg server.Config) (*server.Server, server.Ready, error) {
		ours, theirs := m.w.net.socketPair()
		return server.Embed(ctx, cfg, ours, theirs)
	}
	return data.New(c)
}

func (m *Machine) embedRecorder() (net.Conn, <-chan error) {
	ours, theirs := m.w.net.socketPair()
	exited := make(chan error, 1)
	go func() { exited <- recorder.Serve(theirs, m.log) }()
	return ours, exited
}

// mount implements volume.Kernel.
type mount struct {
	fs      fuse.RawFileSystem
	life    context.Context
	unmount context.CancelFunc
	calls   sync.WaitGroup // grows only under w.mu, while it is mounted
	w       *World
}

func (w *World) mount(fs fuse.RawFileSystem, path string, _ *fuse.MountOptions) (volume.Kernel, error) {
	m := &mount{w: w, fs: fs}
	m.life, m.unmount = context.WithCancel(context.Background())
	w.locked(func() { w.mounts[path] = m })
	return m, tree.Mutable(path) // so that the directory can be removed after the test
}

func (m *mount) Serve()                                     { <-m.life.Done(); m.calls.Wait() }
func (m *mount) Unmount() error                             { m.w.locked(m.unmount); return nil }
func (*mount) KernelSettings() *fuse.InitIn                 { return new(fuse.InitIn) }
func (*mount) InodeNotify(uint64, int64, int64) fuse.Status { return fuse.OK }

// WriteFile creates or replaces a file in the top directory of a volume, and syncs it.
func (m *Machine) WriteFile(path, content string) error {
	return m.withFile(path, syscall.O_WRONLY|syscall.O_TRUNC, func(fs fuse.RawFileSystem, h fuse.InHeader, fh uint64) fuse.Status {
		if _, st := fs.Write(nil, &fuse.WriteIn{InHeader: h, Fh: fh, Size: uint32(len(content))}, []byte(content)); !st.Ok() {
			return st
		}
		return fs.Fsync(nil, &fuse.FsyncIn{InHeader: h, Fh: fh})
	})
}

// ReadFile reads a small file in the top directory of a volume or a snapshot.
func (m *Machine) ReadFile(path string) (content string, err error) {
	err = m.withFile(path, syscall.O_RDONLY, func(fs fuse.RawFileSystem, h fuse.InHeader, fh uint64) fuse.Status {
		buf := make([]byte, 4096)
		result, st := fs.Read(nil, &fuse.ReadIn{InHeader: h, Fh: fh, Size: uint32(len(buf))}, buf)
		if st.Ok() {
			buf, st = result.Bytes(buf)
			content = string(buf)
			result.Done()
		}
		return st
	})
	return content, err
}

func (m *Machine) withFile(path string, flags uint32, use func(fuse.RawFileSystem, fuse.InHeader, uint64) fuse.Status) error {
	var at *mount
	m.w.locked(func() {
		if found := m.w.mounts[filepath.Dir(m.Path(path))]; found != nil && found.life.Err() == nil {
			at = found
			at.calls.Add(1)
		}
	})
	if at == nil {
		return fmt.Errorf("%s on %s: %w", path, m.Name, volume.ErrNotMounted)
	}
	defer at.calls.Done()
	root, name := fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID}, filepath.Base(path)
	var file fuse.CreateOut
	st := at.fs.Lookup(nil, &root, name, &file.EntryOut)
	switch {
	case file.NodeId != 0:
		st = at.fs.Open(nil, &fuse.OpenIn{InHeader: fuse.InHeader{NodeId: file.NodeId}, Flags: flags}, &file.OpenOut)
	case flags != syscall.O_RDONLY:
		st = at.fs.Create(nil, &fuse.CreateIn{InHeader: root, Flags: flags, Mode: 0o600}, name, &file)
	case st.Ok(): // a negative entry for the kernel's cache
		st = fuse.ENOENT
	}
	if h := (fuse.InHeader{NodeId: file.NodeId}); st.Ok() {
		st = use(at.fs, h, file.Fh)
		at.fs.Release(nil, &fuse.ReleaseIn{InHeader: h, Fh: file.Fh})
	}
	if !st.Ok() {
		return fmt.Errorf("%s on %s: %w", path, m.Name, syscall.Errno(st))
	}
	return nil
}
