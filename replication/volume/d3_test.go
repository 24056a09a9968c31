package volume_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

func init() {
	// write FILE TEXT OFFSET
	clients["write"] = func(dir string, a []string) error {
		f, err := os.OpenFile(filepath.Join(dir, a[0]), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		var off int64
		fmt.Sscan(a[2], &off)
		_, err = f.WriteAt([]byte(a[1]), off)
		return err
	}
	clients["create"] = func(dir string, a []string) error { return os.WriteFile(filepath.Join(dir, a[0]), nil, 0o644) }
	clients["rename"] = func(dir string, a []string) error {
		return os.Rename(filepath.Join(dir, a[0]), filepath.Join(dir, a[1]))
	}
	clients["exists"] = func(dir string, a []string) error { _, err := os.Lstat(filepath.Join(dir, a[0])); return err }
	// reader FILE: for each line on stdin it reads the file anew by a descriptor that it keeps, and by a mapping, and prints both.
	clients["reader"] = func(dir string, a []string) error {
		f, err := os.Open(filepath.Join(dir, a[0]))
		if err != nil {
			return err
		}
		m, err := syscall.Mmap(int(f.Fd()), 0, 4096, syscall.PROT_READ, syscall.MAP_SHARED)
		if err != nil {
			return err
		}
		for {
			var one [1]byte
			if n, _ := os.Stdin.Read(one[:]); n == 0 {
				return nil
			}
			var b [16]byte
			n, err := f.ReadAt(b[:], 0)
			if n == 0 {
				return err
			}
			fmt.Printf("%s/%s\n", strings.TrimRight(string(b[:n]), "\x00"), strings.TrimRight(string(m[:16]), "\x00"))
		}
	}
}

// In mode sync no reader may see bytes or names that the standby has not accepted (D3), whether it reads or maps the file.
func TestNothingIsSeenBeforeTheLogHasLetItGo(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	sh(t, m.dir, "printf 'old-old-old-old-' >$D/f")
	reader, out := client("reader", m.dir, "f")
	in, err := reader.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	lines := 0
	read := func() string {
		in.Write([]byte{'\n'})
		lines++
		eventually(t, "the reader answers", func() bool { return strings.Count(out.String(), "\n") == lines })
		l := strings.Split(out.String(), "\n")
		return l[lines-1]
	}
	if got := read(); got != "old-old-old-old-/old-old-old-old-" {
		t.Fatalf("before anything was written: %s", got)
	}
	log.Hold()
	w, wout := client("write", m.dir, "f", "new", "0")
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	log.AwaitWaiting(1)
	if got := read(); got != "old-old-old-old-/old-old-old-old-" {
		t.Errorf("a reader sees what was not accepted: %s", got)
	}
	log.Let(1)
	if err := w.Wait(); err != nil {
		t.Fatalf("%v: %s", err, wout)
	}
	if got := read(); got != "new-old-old-old-/new-old-old-old-" {
		t.Errorf("after the write was acknowledged a reader sees %s", got)
	}
	c, cout := client("create", m.dir, "g")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	log.AwaitWaiting(1)
	// The kernel holds the directory's lock until the answer, so looks at it wait. They must not show the name before.
	looks := []string{"ls -U $D | cat", "find $D -mindepth 1 -printf '%f\n'", "test -e $D/g && echo g || true"}
	seen := make(chan string, len(looks))
	for _, look := range looks {
		go func() { seen <- look + ": " + sh(t, m.dir, look) }()
	}
	select {
	case got := <-seen:
		if strings.Contains(got, "g\n") {
			t.Errorf("a name is seen that was not accepted: %q", got)
		}
		seen <- got
	case <-time.After(50 * time.Millisecond):
	}
	log.Let(1)
	if err := c.Wait(); err != nil {
		t.Fatalf("%v: %s", err, cout)
	}
	for range looks {
		<-seen
	}
	if got := sh(t, m.dir, "ls $D"); got != "f\ng\n" {
		t.Errorf("after the create was acknowledged: %q", got)
	}
	in.Close()
	log.Let(-1)
	if err := reader.Wait(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// INTERRUPT never cancels an operation that has a record (D13): a signal makes the caller wait for the answer all the same.
func TestASignalDoesNotCancelAnOperationInFlight(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	sh(t, m.dir, ": >$D/f")
	log.Hold()
	w, out := client("write", m.dir, "f", "text", "0")
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	log.AwaitWaiting(1)
	for range 50 {
		w.Process.Signal(syscall.SIGUSR1 + 13) // a signal that Go ignores when nobody asks for it: SIGURG's neighbour
		w.Process.Signal(syscall.SIGURG)
	}
	done := make(chan error, 1)
	go func() { done <- w.Wait() }()
	select {
	case err := <-done:
		t.Fatalf("the write ended before the log let it go: %v %s", err, out)
	case <-time.After(100 * time.Millisecond):
	}
	log.Let(-1)
	if err := <-done; err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got := sh(t, m.dir, "cat $D/f"); got != "text" {
		t.Errorf("the file holds %q", got)
	}
}

// Deposition: what waits ends with EIO and is never applied; the mount goes; whoever holds a file is named, or killed.
func TestAbortEndsEverythingWithEIO(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	sh(t, m.dir, "printf old >$D/f; printf x >$D/g")
	opens := m.Stats().Opens.Load()
	hold, _ := client("reader", m.dir, "g")
	in, err := hold.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := hold.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the reader has opened its file", func() bool { return m.Stats().Opens.Load() > opens })
	log.Hold()
	w, out := client("write", m.dir, "f", "new", "0")
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	log.AwaitWaiting(1)
	m.shut.Store(true)
	log.Refuse()
	if err := w.Wait(); err == nil || !strings.Contains(out.String(), syscall.EIO.Error()) {
		t.Errorf("the write in flight ended with %v %q, not with EIO", err, out)
	}
	if _, applied := log.Snapshot(); len(applied) != len(must(log.Snapshot()))-1 {
		t.Errorf("%d operations were applied of %d submitted, one of which was refused", len(applied), len(must(log.Snapshot())))
	}
	c, cout := client("exists", m.dir, "f")
	c.Run()
	if !strings.Contains(cout.String(), syscall.EIO.Error()) {
		t.Logf("with the gate shut a look at a name that the kernel has cached gives %q", cout)
	}
	holders, err := m.Abort(true)
	if err != nil {
		t.Fatal(err)
	}
	if len(holders) != 1 || holders[0].PID != hold.Process.Pid || !holders[0].Gone {
		t.Errorf("holders: %+v; the reader is process %d", holders, hold.Process.Pid)
	}
	hold.Wait()
	if got := sh(t, m.dir, "ls $D"); got != "" {
		t.Errorf("the mount point shows %q after the abort", got)
	}
	if b, err := os.ReadFile(filepath.Join(m.back, "tree", "f")); err != nil || string(b) != "old" {
		t.Errorf("the backing file holds %q (%v), want what was there before the refused write", b, err)
	}
	if err := os.WriteFile(filepath.Join(m.dir, "stray"), nil, 0o644); !errors.Is(err, syscall.EPERM) {
		t.Errorf("something can be written to the mount point of a volume that is not mounted: %v", err)
	}
}

// A program that outlives its volume by a moment must not tell its clients that there are no files.
func TestAShutVolumeIsNotTakenForAnEmptyOne(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	sh(t, m.dir, "echo x >$D/f")
	if _, err := m.Shut(true); err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadDir(m.dir); err == nil {
		t.Errorf("the shut volume shows %d files", len(names))
	}
	if _, err := os.Stat(filepath.Join(m.dir, "f")); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file of the shut volume is looked for: %v", err)
	}
	if _, err := m.Abort(true); err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadDir(m.dir); err != nil || len(names) > 0 {
		t.Errorf("the mount point holds %d files after the abort: %v", len(names), err)
	}
}

func must[T, U any](v T, _ U) T { return v }

// The kernel gives the number and the device of a mount that is gone to the next one at once: whoever uses that one has nothing to do with the volume.
func TestAbortSparesWhoeverUsesWhatWasMountedMeanwhile(t *testing.T) {
	needFuse(t)
	other, out := client("mounter", t.TempDir())
	in, err := other.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	for range tier.Size(15, 50) {
		m := mount(t, accept(), volume.Active)
		if holders, err := m.Abort(true); err != nil || len(holders) > 0 {
			t.Errorf("nobody holds anything of the volume, but %+v was found: %v", holders, err)
			break
		}
	}
	in.Close()
	if err := other.Wait(); err != nil {
		t.Errorf("a process that only used other mounts: %v %s", err, out)
	}
}

func init() {
	// mounter mounts something else again and again, and uses it, until the end of stdin.
	clients["mounter"] = func(dir string, _ []string) error {
		ended := make(chan struct{})
		go func() { _, _ = io.Copy(io.Discard, os.Stdin); close(ended) }()
		for {
			if err := unix.Mount("hanode-test", dir, "tmpfs", 0, "size=64k"); err != nil {
				return err
			}
			f, err := os.Create(filepath.Join(dir, "f"))
			if err == nil {
				time.Sleep(time.Millisecond) // of use
				err = f.Close()
			}
			if err := errors.Join(err, nstest.Unmount(dir)); err != nil {
				return err
			}
			select {
			case <-ended:
				return nil
			default:
			}
		}
	}
}

func init() {
	// mapstore FILE: opens for reading and writing, stores through a shared mapping at each line on stdin, and says so.
	clients["mapstore"] = func(dir string, a []string) error {
		f, err := os.OpenFile(filepath.Join(dir, a[0]), os.O_RDWR, 0)
		if err != nil {
			return err
		}
		m, err := syscall.Mmap(int(f.Fd()), 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
		if err != nil {
			return err
		}
		f.Close()
		fmt.Println("mapped")
		for i := byte('1'); ; i++ {
			var one [1]byte
			if n, _ := os.Stdin.Read(one[:]); n == 0 {
				return nil
			}
			copy(m, bytes.Repeat([]byte{i}, 16))
			fmt.Println("stored", string(i))
		}
	}
}

// An fsync, as msync, has in the log what was stored through a mapping before it, whoever opened the file first.
func TestStoresThroughAMappingAreRecordedInEitherOrderOfOpening(t *testing.T) {
	for _, first := range []string{"reader", "writer"} {
		t.Run(first+" first", func(t *testing.T) {
			log := voltest.NewWithhold()
			m := mount(t, log, volume.Active)
			sh(t, m.dir, "printf 'old-old-old-old-' >$D/f; head -c 300000 /dev/zero >>$D/f")
			start := func(name string) (*output, func(), func()) {
				c, out := client(name, m.dir, "f")
				in, err := c.StdinPipe()
				if err != nil {
					t.Fatal(err)
				}
				if err := c.Start(); err != nil {
					t.Fatal(err)
				}
				return out, func() { in.Write([]byte{'\n'}) }, func() { in.Close(); c.Wait() }
			}
			begin := func(name string) (*output, func(), func()) {
				opens := m.Stats().Opens.Load()
				out, step, end := start(name)
				eventually(t, name+" has opened the file", func() bool { return m.Stats().Opens.Load() > opens })
				return out, step, end
			}
			var rout, wout *output
			var read, store, rend, wend func()
			if first == "reader" {
				rout, read, rend = begin("reader")
				wout, store, wend = begin("mapstore")
			} else {
				wout, store, wend = begin("mapstore")
				eventually(t, "the writer has mapped the file", func() bool { return wout.String() == "mapped\n" })
				rout, read, rend = begin("reader")
			}
			for i := byte('1'); i < '4'; i++ {
				store()
				want := strings.Repeat(string(i), 16)
				eventually(t, "the writer has stored", func() bool { return strings.Contains(wout.String(), "stored "+string(i)) })
				sh(t, m.dir, "sync $D/f") // fsync(2)
				if ops, _ := log.Snapshot(); !slices.ContainsFunc(ops, func(op replication.Op) bool {
					return op.Kind == replication.Write && op.Off == 0 && strings.HasPrefix(string(op.Data), want)
				}) {
					t.Errorf("after the fsync no record has %q", want)
				}
				n := strings.Count(rout.String(), "\n")
				read()
				eventually(t, "the reader answers", func() bool { return strings.Count(rout.String(), "\n") > n })
				if got := strings.Split(rout.String(), "\n")[n]; got != want+"/"+want {
					t.Errorf("the reader sees %q, want %q", got, want)
				}
			}
			wend()
			rend()
			eventually(t, "nothing is open", func() bool { return m.Handles() == 0 })
			sameOnAStandby(t, m, log)
		})
	}
}

// gated is a log whose Submit can be made to wait, as it does before a planned move and near the end of a lease.
type gated struct {
	*voltest.Withhold
	shut     atomic.Bool
	in, open chan struct{}
}

func (g *gated) Submit(op *replication.Op) (volume.Ticket, error) {
	if g.shut.Load() {
		g.in <- struct{}{}
		<-g.open
	}
	return g.Withhold.Submit(op)
}

// startWrite runs a client that writes to the file f, and tells when it has ended.
func startWrite(t *testing.T, m *mounted, text, off string) chan error {
	c, _ := client("write", m.dir, "f", text, off)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- c.Wait() }()
	return done
}

func soon(t *testing.T, what string, done chan error) {
	t.Helper()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	case <-time.After(tier.Hang):
		t.Errorf("%s has not ended", what)
	}
}

// What was submitted is applied although the next write to the same file is not let in: a planned move waits for the one, and holds the other back.
func TestAWriteEndsWhileTheNextOneIsHeldBack(t *testing.T) {
	log := &gated{Withhold: voltest.NewWithhold(), in: make(chan struct{}), open: make(chan struct{})}
	m := mount(t, log, volume.Active)
	run(t, "create", m.dir, "f")
	run(t, "write", m.dir, "f", "0123456789", "0")
	log.Hold()
	first := startWrite(t, m, "a", "0")
	log.AwaitWaiting(1)
	log.shut.Store(true)
	second := startWrite(t, m, "b", "5")
	<-log.in
	log.Let(-1)
	soon(t, "the first write", first)
	log.shut.Store(false)
	close(log.open)
	soon(t, "the second write", second)
}

// While a writer is slowed, others may fill the disk. What he writes is refused then, and not replicated first: that would cost this copy its place.
func TestAWriterThatWasSlowedIsToldThatTheDiskIsFull(t *testing.T) {
	needFuse(t)
	disk := t.TempDir()
	if err := unix.Mount("hanode-test", disk, "tmpfs", 0, "size=80m,mode=0700"); err != nil {
		t.Skipf("tmpfs: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(disk, unix.MNT_DETACH) })
	m := mountOn(t, disk, accept(), volume.Active, func(c *volume.Config) {
		c.Slow = func(bytes int) {
			if bytes < 4096 {
				return
			}
			f, err := os.Create(disk + "/others")
			if err != nil {
				t.Error(err)
				return
			}
			defer f.Close()
			for b := make([]byte, 1<<20); err == nil; {
				_, err = f.Write(b)
			}
			time.Sleep(20 * time.Millisecond) // for so long an answer of the file system counts, twice
		}
	})
	run(t, "create", m.dir, "f")
	c, out := client("write", m.dir, "f", strings.Repeat("x", 4096), "0")
	if err := c.Run(); err == nil || !strings.Contains(out.String(), "no space left") {
		t.Errorf("a write to a full disk: %v, %s", err, out)
	}
	if n := m.Stats().Failed.Load(); n > 0 {
		t.Errorf("%d operations were replicated and could not be applied", n)
	}
}
