package agent

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Turn is one run of a workload.
type Turn struct {
	Workload string
	Dir      string
	Scale    float64       // multiplies the amount of work
	Duration time.Duration // after which no more work is started; write_seq ignores it
}

// Result is the outcome of a Turn. Operations of write_seq are bytes.
type Result struct {
	Operations int
	Took       time.Duration // until everything was durable
}

type turn struct {
	Turn
	run     func() (operations int, err error)
	cleanup func() error
	commits bool // each operation is durable, so the turn needs no final sync
}

// workloads have the names and the operations of those in volbench. Each does what is not measured, and sets t.run.
var workloads = map[string]func(t *turn) error{
	"create_4k":     create,
	"untar":         untar,
	"write_seq":     writeSequentially,
	"fdatasync_4k":  fdatasync,
	"sqlite_wal":    func(t *turn) error { return sqlite(t, "WAL") },
	"sqlite_delete": func(t *turn) error { return sqlite(t, "DELETE") },
}

// Prepare creates the files and starts the programs that a turn needs.
func (a *Agent) Prepare(request Turn, _ *struct{}) error {
	prepare := workloads[request.Workload]
	if prepare == nil {
		return fmt.Errorf("unknown workload %q", request.Workload)
	}
	a.turn = &turn{Turn: request, cleanup: func() error { return nil }}
	return prepare(a.turn)
}

// Run measures the prepared turn.
func (a *Agent) Run(_ struct{}, r *Result) (err error) {
	began := time.Now()
	if r.Operations, err = a.turn.run(); err == nil && !a.turn.commits {
		err = syncAll(a.turn.Dir)
	}
	r.Took = time.Since(began)
	return errors.Join(err, a.turn.cleanup())
}

func (t *turn) scaled(n int) int { return max(1, int(float64(n)*t.Scale)) }

// repeat calls step for the duration of the turn, up to a limit, and returns the number of calls.
func (t *turn) repeat(limit int, step func(i int) error) (n int, err error) {
	for end := time.Now().Add(t.Duration); err == nil && n < limit && (n == 0 || time.Now().Before(end)); n++ {
		err = step(n)
	}
	return n, err
}

// newDir returns an empty directory. Earlier ones stay, because ext4 is slow to reuse inodes that were deleted recently.
func (t *turn) newDir() (string, error) { return os.MkdirTemp(t.Dir, t.Workload) }

// raw makes a system call as a C program would. Go's scheduler adds timers and context switches to a call that blocks,
// which would slow down the systems that block more often.
func raw(call, a, b, c, d uintptr) error {
	if _, _, errno := unix.RawSyscall6(call, a, b, c, d, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

func pwrite(fd uintptr, data []byte, offset int) error {
	n, _, errno := unix.RawSyscall6(unix.SYS_PWRITE64, fd, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)), uintptr(offset), 0, 0)
	if errno != 0 {
		return errno
	}
	if int(n) != len(data) {
		return io.ErrShortWrite
	}
	return nil
}

// createFile writes a new file that consists of count copies of data.
func createFile(path string, data []byte, count int) (err error) {
	name := append([]byte(path), 0) // absolute, so the directory descriptor is ignored
	fd, _, errno := unix.RawSyscall6(unix.SYS_OPENAT, 0, uintptr(unsafe.Pointer(&name[0])), unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, 0o644, 0, 0)
	if errno != 0 {
		return fmt.Errorf("cannot create %s: %w", path, errno)
	}
	for i := 0; i < count && err == nil; i++ {
		err = pwrite(fd, data, i*len(data))
	}
	return errors.Join(err, raw(unix.SYS_CLOSE, fd, 0, 0, 0))
}

// create writes up to 1,000 files of 4 KiB.
func create(t *turn) error {
	dir, err := t.newDir()
	data := Write{Size: 4096}.Data()
	t.run = func() (int, error) {
		return t.repeat(t.scaled(1000), func(i int) error { return createFile(fmt.Sprint(dir, "/f", i), data, 1) })
	}
	return err
}

// untar has tar(1) unpack up to 40 directories, each with 10 files of up to 16 KiB.
func untar(t *turn) error {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	sizes, data := rand.New(rand.NewPCG(1, 2)), Write{Size: 16 << 10}.Data()
	ends := []int{0} // of the directories in the archive
	for i := range t.scaled(40) * 11 {
		h := tar.Header{Name: fmt.Sprintf("d%d/", i/11), Typeflag: tar.TypeDir, Mode: 0o755, ModTime: time.Unix(1.6e9, 0)}
		if i%11 > 0 {
			h.Name, h.Typeflag, h.Mode, h.Size = fmt.Sprint(h.Name, "f", i), tar.TypeReg, 0o644, sizes.Int64N(int64(len(data)))
		}
		if err := w.WriteHeader(&h); err != nil {
			return err
		}
		if _, err := w.Write(data[:h.Size]); err != nil {
			return err
		}
		if i%11 == 10 {
			w.Flush() // reports no error that Close does not
			ends = append(ends, archive.Len())
		}
	}
	dir, err := t.newDir()
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	cmd := exec.Command("tar", "xBf", "-", "-C", dir)
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	t.run = func() (int, error) {
		n, err := t.repeat(len(ends)-1, func(i int) error {
			_, err := input.Write(archive.Bytes()[ends[i]:ends[i+1]])
			return err
		})
		_, endErr := input.Write(archive.Bytes()[ends[len(ends)-1]:])
		return n * 11, errors.Join(err, endErr, input.Close(), cmd.Wait())
	}
	return cmd.Start()
}

// writeSequentially writes a new file of 32 MiB in blocks of 1 MiB.
func writeSequentially(t *turn) error {
	path, data := filepath.Join(t.Dir, "sequential"), Write{Size: 1 << 20}.Data()
	t.run = func() (int, error) { return t.scaled(32) * len(data), createFile(path, data, t.scaled(32)) }
	return os.RemoveAll(path)
}

// fdatasync overwrites random blocks of a file of 16 MiB, and syncs after each.
func fdatasync(t *turn) error {
	const blocks = 4096
	path, data := filepath.Join(t.Dir, "random"), Write{Size: 4096}.Data()
	if err := createFile(path, bytes.Repeat(data, 16), blocks/16); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	fd := f.Fd()
	t.commits, t.cleanup = true, f.Close
	t.run = func() (int, error) {
		return t.repeat(math.MaxInt, func(int) error {
			return errors.Join(pwrite(fd, data, rand.N(blocks)*len(data)), raw(unix.SYS_FDATASYNC, fd, 0, 0, 0))
		})
	}
	return nil
}

// sqlite has sqlite3(1) insert rows into a new database, each in its own transaction.
func sqlite(t *turn, journalMode string) error {
	dir, err := t.newDir()
	if err != nil {
		return err
	}
	cmd := exec.Command("sqlite3", "-batch", "-bail", filepath.Join(dir, "db"))
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		return err
	}
	lines := bufio.NewScanner(output)
	// ask sends statements that print one line.
	ask := func(sql, want string) error {
		if _, err := fmt.Fprintln(input, sql); err != nil {
			return err
		}
		if !lines.Scan() || lines.Text() != want {
			return fmt.Errorf("sqlite3 printed %q instead of %q: see the journal of the machine", lines.Text(), want)
		}
		return nil
	}
	const batch = 5
	inserts := strings.Repeat("INSERT INTO t(b) VALUES('"+strings.Repeat("x", 100)+"');", batch) + "SELECT 1;"
	t.commits, t.cleanup = true, func() error { return errors.Join(input.Close(), cmd.Wait()) }
	t.run = func() (int, error) {
		n, err := t.repeat(math.MaxInt, func(int) error { return ask(inserts, "1") })
		return n * batch, err
	}
	return errors.Join(ask("PRAGMA journal_mode="+journalMode+";", strings.ToLower(journalMode)),
		ask("PRAGMA synchronous=FULL; CREATE TABLE t(a INTEGER PRIMARY KEY, b TEXT); SELECT 1;", "1"))
}
