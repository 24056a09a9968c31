package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
)

// Config describes the image of one volume.
type Config struct {
	Path      string // where the replicated directory is mounted
	Size      int64  // of a new image
	Suid, Dev bool   // leave out nosuid and nodev
}

// Mounted is the result of a mount.
type Mounted struct {
	Size    int64  // of the file system
	Created bool   // the image is new
	Checked string // the result of e2fsck, if the file system had errors

	Unlimited error `json:"-"` // why the kernel's cache of the image has no limit of its own
}

// Usage is the space in a mounted image.
type Usage struct {
	SizeBytes  int64 `json:"size_bytes"` // including the tables and the journal of ext4
	UsedBytes  int64 `json:"used_bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	UsedInodes int64 `json:"used_inodes"`
	FreeInodes int64 `json:"free_inodes"`
}

// Image is the volume server's handle of an image. It serves one tenure, and the process must exit after Abort.
// Its methods may be called by any goroutine.
type Image struct {
	config  Config
	command []string

	aborted  context.Context
	abort    context.CancelFunc
	mounting chan struct{} // contains a token while Mount runs

	mu      sync.Mutex
	volume  *os.File // the replicated directory; not nil from the first Mount on
	root    *os.File // the file system; nil until it is mounted
	mount   mounts.Mount
	size    int64
	errors  string        // errorCount at the time of the mount
	freezer *helper       // not nil from Freeze to the end of Thaw
	thawed  chan struct{} // not nil during Thaw
}

// New mounts nothing. command, followed by one more argument, must start a process that passes that argument to Helper.
func New(config Config, command ...string) *Image {
	m := &Image{config: config, command: command, mounting: make(chan struct{}, 1)}
	m.aborted, m.abort = context.WithCancel(context.Background())
	return m
}

var errNotMounted = errors.New("the image is not mounted")

// Mount creates the image if the volume has none, and mounts it on top of the volume, which must be writable. After an error it can be called again.
func (m *Image) Mount() (Mounted, error) {
	m.mounting <- struct{}{}
	defer func() { <-m.mounting }()
	var err error
	m.mu.Lock()
	mounted, size := m.root != nil, m.size
	if m.volume == nil {
		m.volume, err = openPath(m.config.Path)
	}
	m.mu.Unlock()
	if mounted || err != nil {
		return Mounted{Size: size}, err
	}
	result, err := m.run(request{Action: actionMount, Config: m.config})
	if err != nil {
		return result, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.size = result.Size
	if err = m.holdLocked(); err == nil {
		result.Unlimited = limitDirtyPages(m.mount.Dev)
	}
	return result, err
}

// holdLocked opens the image that is mounted on the path.
func (m *Image) holdLocked() error {
	top, err := topMount(m.config.Path)
	if err != nil {
		return err
	}
	if !IsMount(top) {
		return errNotMounted
	}
	m.mount, m.errors = top, errorCount(top.Source)
	m.root, err = openPath(m.config.Path)
	return err
}

// Check returns why a mounted image can no longer be used. covers reports whether the image hides the volume's own mount, or is about to.
func (m *Image) Check() (covers bool, err error) {
	m.mu.Lock()
	covers, mounted, ours, errorsAtMount := m.volume != nil, m.root != nil, m.mount, m.errors
	m.mu.Unlock()
	if !mounted || m.aborted.Err() != nil {
		return covers, nil
	}
	switch top, err := topMount(m.config.Path); {
	case err != nil:
		return true, err
	case top.ID != ours.ID:
		return true, fmt.Errorf("another process unmounted the image on %s, or mounted something on top of it", m.config.Path)
	}
	if now := errorCount(ours.Source); now != errorsAtMount && now != "" {
		m.awaitErrorFlag()
		return true, fmt.Errorf("the file system in the image on %s has errors; see the kernel log", m.config.Path)
	}
	return true, nil
}

// errorFlagWait bounds how long a failover is delayed for the error flag.
const errorFlagWait = 10 * time.Second

// awaitErrorFlag lets the kernel finish recording an error. It counts the error before it writes the superblock, and if the tenure ended in between,
// the next promotion would not run e2fsck. The tenure must end whatever the outcome.
func (m *Image) awaitErrorFlag() {
	m.mu.Lock()
	h, err := m.startLocked(request{Action: actionSyncError, Config: m.config})
	m.mu.Unlock()
	if err != nil {
		return
	}
	select {
	case <-h.replied:
	case <-m.aborted.Done():
	case <-time.After(errorFlagWait):
	}
}

// Usage returns nil if the image is not mounted. It performs no I/O.
func (m *Image) Usage() *Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	var fs unix.Statfs_t
	if m.root == nil || unix.Fstatfs(int(m.root.Fd()), &fs) != nil {
		return nil
	}
	return &Usage{SizeBytes: m.size, UsedBytes: int64(fs.Blocks-fs.Bfree) * blockSize, FreeBytes: int64(fs.Bavail) * blockSize,
		UsedInodes: int64(fs.Files - fs.Ffree), FreeInodes: int64(fs.Ffree)}
}

// Grow enlarges the mounted file system. It never shrinks it.
func (m *Image) Grow(size int64) error {
	m.mu.Lock()
	mounted, current, device := m.root != nil, m.size, m.mount.Source
	m.mu.Unlock()
	if !mounted {
		return errNotMounted
	}
	if !NeedsGrowth(current, size) {
		return nil
	}
	if _, err := m.run(request{Action: actionGrow, Config: Config{Size: size}, Device: device}); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.size = max(m.size, size)
	return nil
}

// Freeze writes all cached changes to the volume, and blocks new ones until Thaw or Abort. It does nothing if the image is not mounted.
func (m *Image) Freeze(ctx context.Context) (err error) {
	m.mu.Lock()
	for m.thawed != nil {
		thawed := m.thawed
		m.mu.Unlock()
		select {
		case <-thawed:
		case <-ctx.Done():
			return ctx.Err()
		}
		m.mu.Lock()
	}
	if m.root != nil && m.freezer == nil && m.aborted.Err() == nil && ctx.Err() == nil {
		m.freezer, err = m.startLocked(request{Action: actionFreeze})
	}
	h := m.freezer
	m.mu.Unlock()
	if h == nil {
		return errors.Join(err, ctx.Err())
	}
	select {
	case <-h.replied:
		return h.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Thaw ends a freeze in the background, also one that is still in progress. The volume must accept writes again.
func (m *Image) Thaw(failed func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.freezer
	if h == nil || m.thawed != nil {
		return
	}
	m.thawed = make(chan struct{})
	go func() {
		_, _ = h.stdin.Write([]byte{0}) // if the helper has exited, its status says how
		<-h.exited
		if state := h.process.ProcessState; !state.Exited() || h.err == nil && !state.Success() {
			if _, err := m.run(request{Action: actionThaw}); err != nil && m.aborted.Err() == nil {
				failed(err)
			}
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		close(m.thawed)
		m.freezer, m.thawed = nil, nil
	}()
}

// helperWait bounds how long Abort waits for a helper, whose requests fail at once unless the disk hangs.
const helperWait = time.Second

// Abort ends the tenure without flushing anything. The volume must already reject all requests. abortVolume is called when the path leads to the volume's
// own mount again, and must abort its connection. The returned mount, if it has an ID, stays valid until this process exits.
func (m *Image) Abort(abortVolume func()) (mounts.Mount, error) {
	m.abort()
	limit, cancel := context.WithTimeout(context.Background(), helperWait)
	defer cancel()
	select {
	case m.mounting <- struct{}{}:
		defer func() { <-m.mounting }()
	case <-limit.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.freezer != nil { // first, because only a mounted file system can be found and thawed if this process is killed
		m.freezer.stdin.Close()
		select {
		case <-m.freezer.exited:
		case <-limit.Done():
		}
	}
	if m.root == nil && (m.volume == nil || m.holdLocked() != nil) {
		abortVolume()
		return mounts.Mount{}, nil
	}
	restoreDirtyPages(m.mount.Dev)
	top, err := topMount(m.config.Path)
	if top.ID == m.mount.ID {
		err = os.NewSyscallError("umount", unix.Unmount(m.config.Path, unix.MNT_DETACH)) // no I/O, because root stays open
	}
	abortVolume()
	root, openErr := reopen(int(m.root.Fd()))
	if openErr != nil {
		return m.mount, errors.Join(err, openErr)
	}
	defer unix.Close(root)
	return m.mount, errors.Join(err, shutDown(root))
}

// helper is a running helper process.
type helper struct {
	process *exec.Cmd
	stdin   io.WriteCloser
	replied chan struct{} // closed when result and err are set
	exited  chan struct{}
	result  Mounted
	err     error
}

func (m *Image) startLocked(r request) (*helper, error) {
	argument, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	ctx, volume, attr := m.aborted, m.volume, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if r.Action == actionFreeze { // it must outlive this process and the volume's mount, to end the freeze
		ctx, volume, attr = context.Background(), nil, nil
	}
	h := &helper{replied: make(chan struct{}), exited: make(chan struct{})}
	h.process = exec.CommandContext(ctx, m.command[0], append(slices.Clone(m.command[1:]), string(argument))...)
	h.process.Stderr, h.process.ExtraFiles, h.process.SysProcAttr = os.Stderr, []*os.File{volume, m.root}, attr
	if h.stdin, err = h.process.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := h.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := h.process.Start(); err != nil {
		return nil, fmt.Errorf("cannot start the helper process: %w", err)
	}
	go func() {
		defer close(h.exited)
		var out reply
		if err := json.NewDecoder(stdout).Decode(&out); err != nil {
			out.Err = "the helper process exited without a result"
		}
		if h.result = out.Mounted; out.Err != "" {
			h.err = errors.New(out.Err)
		}
		close(h.replied)
		_ = h.process.Wait() // Thaw inspects the exit status, and the reply has everything else
	}()
	return h, nil
}

func (m *Image) run(r request) (Mounted, error) {
	m.mu.Lock()
	h, err := m.startLocked(r)
	m.mu.Unlock()
	if err != nil {
		return Mounted{}, err
	}
	<-h.replied
	return h.result, h.err
}
