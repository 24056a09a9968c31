package tree

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// FAN_CLOSE_WRITE would also reveal stores through a mapping, but it reports the last process to close a file, which can be a child of this process.
	changeEvents = unix.FAN_MODIFY | unix.FAN_ATTRIB | unix.FAN_CREATE | unix.FAN_DELETE | unix.FAN_MOVE | unix.FAN_MOVE_SELF
	// ramPerDirectory limits the number of watched directories, because each keeps about 1 KiB of kernel memory in use.
	ramPerDirectory = 32 << 10
	// maxWalks bounds the search for directories in a volume where they are constantly being renamed.
	maxWalks = 5
	// quietAfter is the number of writes to a file whose events cost about as much as opening it again in the private mount.
	quietAfter = 8
)

// Watcher detects changes that other processes make to open trees in spite of the write protection (D26). It has a fanotify mark on
// each directory, so it does not matter through which mount they come. A nil Watcher detects nothing.
type Watcher struct {
	fd     int
	pid    uint32
	trees  []*Tree
	stop   func(reason string)
	warn   func(error)
	warned sync.Once

	limit   int64
	marked  atomic.Int64
	renamed atomic.Bool // a directory, which a walk may therefore have missed
	closed  atomic.Bool
	walked  chan struct{}

	mu    sync.Mutex
	buf   []byte
	found error
}

// Watch starts to watch the trees of one replica, which must not be in use yet. The caller must call Check regularly, because the
// kernel also queues the events of this process. stop is called at the first change, before that is synced to disk.
// warn is called once if some directories cannot be watched.
func Watch(trees []*Tree, stop func(reason string), warn func(error)) (*Watcher, error) {
	var host unix.Sysinfo_t
	if err := unix.Sysinfo(&host); err != nil {
		return nil, err
	}
	return watch(trees, int64(host.Totalram)*int64(host.Unit)/ramPerDirectory, stop, warn)
}

func watch(trees []*Tree, limit int64, stop func(string), warn func(error)) (*Watcher, error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_NONBLOCK|unix.FAN_REPORT_DFID_NAME|unix.FAN_UNLIMITED_QUEUE|unix.FAN_UNLIMITED_MARKS, unix.O_RDONLY)
	if errors.Is(err, unix.EMFILE) {
		return nil, errors.New("too many programs use fanotify; raise the sysctl fs.fanotify.max_user_groups")
	} else if err != nil {
		return nil, fmt.Errorf("fanotify is not available: %w", err)
	}
	w := &Watcher{fd: fd, pid: uint32(os.Getpid()), trees: trees, stop: stop, warn: warn, limit: limit, walked: make(chan struct{}), buf: make([]byte, 32<<10)}
	for _, t := range trees {
		t.watcher, t.quietfd = w, w.quietMount(t.rootfd)
	}
	go func() {
		defer close(w.walked)
		for range maxWalks {
			if w.walk(); w.Check() != nil || !w.renamed.Swap(false) {
				return
			}
		}
		w.succeeded(errors.New("directories that were being renamed may have been missed"))
	}()
	return w, nil
}

// quietMount returns Tree.quietfd. It only saves time, so a failure is not reported.
func (w *Watcher) quietMount(dirfd int) int {
	clone, err := unix.OpenTree(dirfd, "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return -1
	}
	defer unix.Close(clone)
	if unix.FanotifyMark(w.fd, unix.FAN_MARK_ADD|unix.FAN_MARK_MOUNT|unix.FAN_MARK_IGNORED_MASK|unix.FAN_MARK_IGNORED_SURV_MODIFY, unix.FAN_MODIFY, clone, ".") != nil {
		return -1
	}
	fd, _ := unix.Openat(clone, ".", openDir, 0) // -1 if it fails
	return fd
}

// Walked is closed when the directories that existed at the start are being watched.
func (w *Watcher) Walked() <-chan struct{} { return w.walked }

// walk marks the directories breadth first, so that a recursive job is noticed even if there are too many.
func (w *Watcher) walk() {
	type directory struct {
		tree   *Tree
		handle handle
	}
	var queue []directory
	add := func(t *Tree, fd int, name string) {
		if h, _, err := handleAt(fd, name); w.succeeded(err) && int64(len(queue)) <= w.limit {
			queue = append(queue, directory{t, h})
		}
	}
	for _, t := range w.trees {
		add(t, t.rootfd, "")
		add(t, t.limbofd, "")
	}
	w.marked.Store(0)
	for buf := make([]byte, 64<<10); len(queue) > 0 && !w.closed.Load(); queue = queue[1:] {
		d := queue[0]
		fd, err := d.handle.open(d.tree.rootfd, openDir|unix.O_NOATIME)
		if !w.succeeded(err) {
			continue
		}
		if w.mark(fd, ".") {
			w.succeeded(eachName(fd, buf, func(name string, typ uint32, _ uint64) error {
				if w.closed.Load() {
					return os.ErrClosed
				} else if typ == unix.S_IFDIR {
					add(d.tree, fd, name)
				}
				return nil
			}))
		}
		unix.Close(fd)
	}
}

// mark starts to watch a directory and the files in it.
func (w *Watcher) mark(dirfd int, name string) bool {
	if w == nil || w.closed.Load() {
		return false
	}
	if w.marked.Load() >= w.limit {
		return w.succeeded(fmt.Errorf("the memory of this node is only enough to watch %d directories", w.limit))
	}
	err := unix.FanotifyMark(w.fd, unix.FAN_MARK_ADD|unix.FAN_MARK_DONT_FOLLOW, changeEvents|unix.FAN_DELETE_SELF|unix.FAN_ONDIR|unix.FAN_EVENT_ON_CHILD, dirfd, name)
	if err != nil {
		return w.succeeded(fmt.Errorf("fanotify cannot watch %s: %w", pathOf(dirfd, name), err))
	}
	w.marked.Add(1)
	return true
}

// succeeded reports whether err is nil. It warns of an error unless the directory no longer exists.
func (w *Watcher) succeeded(err error) bool {
	if err != nil && !w.closed.Load() && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) && !errors.Is(err, unix.ENOTDIR) {
		w.warned.Do(func() { w.warn(err) })
	}
	return err == nil
}

// Check returns an error from the moment that another process has changed a tree. All trees have then been rejected, so the next
// Inspect reports the change. Otherwise it does not use the disk.
func (w *Watcher) Check() error {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.found == nil && w.buf != nil {
		n, err := unix.Read(w.fd, w.buf)
		if err == unix.EINTR {
			continue
		} else if err == unix.EAGAIN || !w.succeeded(err) {
			break
		}
		if reason := w.foreignChange(w.buf[:n]); reason != "" {
			w.found = w.reject(reason)
		}
		if n < len(w.buf)/2 { // the queue was empty
			break
		}
	}
	return w.found
}

// reject rejects all trees, because the job may be going on in the others.
func (w *Watcher) reject(reason string) error {
	errs := []error{errors.New(reason)}
	for _, t := range w.trees {
		errs = append(errs, t.reject(reason))
	}
	w.stop(reason)
	for _, t := range w.trees {
		errs = append(errs, syncAll(t.dir))
	}
	return errors.Join(errs...)
}

// foreignChange describes the first change by another process in a series of fanotify_event_metadata, or returns "".
func (w *Watcher) foreignChange(events []byte) string {
	for order := binary.NativeEndian; len(events) > 0; events = events[order.Uint32(events):] {
		mask, pid := order.Uint64(events[8:]), order.Uint32(events[20:])
		if mask&changeEvents != 0 && pid != w.pid {
			return fmt.Sprintf("%s changed %s without going through the volume", programName(pid), w.fileName(events[order.Uint16(events[6:]):order.Uint32(events)]))
		}
		if mask&unix.FAN_DELETE_SELF != 0 {
			w.marked.Add(-1)
		}
		if mask&unix.FAN_MOVED_TO != 0 && mask&unix.FAN_ONDIR != 0 {
			w.renamed.Store(true)
		}
	}
	return ""
}

func programName(pid uint32) string {
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err == nil {
		return fmt.Sprintf("another program (%q, PID %d)", bytes.TrimSpace(name), pid)
	}
	return "another program"
}

// fileName describes the file in a fanotify_event_info_fid, which has a header, an fsid, the handle of a directory, and a name.
func (w *Watcher) fileName(info []byte) string {
	const start = 20 // of the handle's bytes
	if len(info) < start {
		return "a backing directory"
	}
	end := start + binary.NativeEndian.Uint32(info[12:])
	h, name := handle{typ: uint8(binary.NativeEndian.Uint32(info[16:]))}, unix.ByteSliceToString(info[end:])
	h.n = uint8(copy(h.b[:], info[start:end]))
	for _, t := range w.trees {
		if fd, err := h.open(t.rootfd, unix.O_PATH); err == nil {
			defer unix.Close(fd)
			if path, err := filepath.Rel(pathOf(t.rootfd, ".."), pathOf(fd, name)); err == nil && filepath.IsLocal(path) {
				return fmt.Sprintf("%q", filepath.Join(t.opt.Path, strings.Replace(path, " (deleted)", "", 1)))
			}
		}
	}
	return fmt.Sprintf("%q in a backing directory", name)
}

// Close checks for the last time. The trees must still be open.
func (w *Watcher) Close() {
	if w == nil || w.closed.Swap(true) {
		return
	}
	<-w.walked
	_ = w.Check() // the next Inspect reports it
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = nil
	unix.Close(w.fd)
}
