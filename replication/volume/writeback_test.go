package volume_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

// withWriteback reports whether the volumes of a test have the write-back cache.
func withWriteback(t *testing.T) bool { return strings.Contains(t.Name(), "Writeback") }

var blockCount = regexp.MustCompile(` blocks \d+`)

// differsWithWriteback recognizes the differences from ext4 that the manual lists. POSIX allows them, or allows the error to be reported late.
func differsWithWriteback(ext4, volume string) bool {
	for _, step := range []string{"data from ", "hole from ", "at the same size, mtime", "write far out"} {
		if strings.HasPrefix(ext4, step) && strings.HasPrefix(volume, step) {
			return true
		}
	}
	afterWriteFarOut := strings.Contains(volume, fmt.Sprint(" size ", 1<<60+1, " "))
	return afterWriteFarOut || blockCount.ReplaceAllString(ext4, "") == blockCount.ReplaceAllString(volume, "")
}

func flusher() *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", "")
	cmd.Env = append(os.Environ(), clientEnv+"=flusher")
	return cmd
}

func init() {
	clients["flusher"] = func(string, []string) error { return volume.RunFlusher(os.Stdin, os.Stdout) }
}

func TestWithTheWritebackCache(t *testing.T) {
	t.Run("enabled", func(t *testing.T) {
		if on, why := mount(t, accept(), volume.Active).Writeback(); !on {
			t.Fatalf("the cache is off, so the other subtests prove nothing: %s", why)
		}
	})
	t.Run("posix", TestAVolumeBehavesAsExt4Does)
	t.Run("random operations", TestRandomOperationsAgreeWithAModelAndWithTheRecords)
	t.Run("asynchronous writes", TestManyAsynchronousWritesBesideAReaderEnd)
	t.Run("databases", TestDatabasesThatMapTheirFilesWork)
	t.Run("dirty page", TestAWriteIntoADirtyMappedPageIsKept)
	t.Run("dates", TestADateIsKeptOrRefused)
}

func TestWritebackAcknowledgesAWriteBeforeTheLogButNotASync(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	p := startMapper(t, m)
	log.Hold()
	defer log.Let(-1)
	p.expect("write cached", noError)
	p.send("msync")
	log.AwaitWaiting(1)
	if p.answered() || backing(t, m) != "--------" {
		t.Error("the write was synced or applied before the log accepted it")
	}
	log.Let(-1)
	p.expect("load", "cached--")
}

func TestWritebackPagesReachTheLogWithoutASync(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	p := startMapper(t, m)
	p.expect("write first", noError)
	if err := m.FlushCache(t.Context()); err != nil || backing(t, m) != "first---" {
		t.Errorf("after a flush, the backing file has %q: %v", backing(t, m), err)
	}
	p.expect("write second", noError)
	deadline := time.Now().Add(20 * time.Second) // the kernel itself waits for 30 s
	eventually(t, "the periodic flush", func() bool { return backing(t, m) == "second--" || time.Now().After(deadline) })
	if backing(t, m) != "second--" {
		t.Error("a dirty page was not flushed periodically")
	}
}

func TestWritebackPagesAreRefusedAfterTheLease(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	p := startMapper(t, m)
	p.expect("write synced", noError)
	p.expect("msync", noError)
	m.shut.Store(true)
	records := log.Submitted()
	p.send("write late") // the kernel may accept it
	p.expect("msync", syscall.EIO.Error())
	p.expect("msync", syscall.EIO.Error()) // also when no page is dirty any more
	if err := m.FlushCache(t.Context()); err == nil {
		t.Error("a flush succeeded after the lease")
	}
	if got := backing(t, m); got != "synced--" || log.Submitted() != records {
		t.Errorf("the backing file has %q, and the log has %d more records", got, log.Submitted()-records)
	}
}

func TestWritebackHoldsWritesDuringAMove(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	p := startMapper(t, m)
	p.expect("write before", noError)
	if err := m.HoldWrites(t.Context()); err != nil || backing(t, m) != "before--" {
		t.Fatalf("the backing file has %q: %v", backing(t, m), err)
	}
	sh(t, m.dir, "stat $D/f") // must not let the writer pass
	p.send("write during")
	time.Sleep(100 * time.Millisecond) // nothing shows that it waits
	if p.answered() {
		t.Error("a write returned after the flush, so the move would lose it")
	}
	m.ReleaseWrites()
	p.expect("load", "during--")

	if err := m.HoldWrites(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.shut.Store(true)
	p.expect("write fenced", syscall.EIO.Error())
}

func TestAWritebackFlushThatCannotFinishEndsWithItsContextAndWithAnAbort(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	p := startMapper(t, m)
	log.Hold()
	defer log.Refuse()
	p.expect("write stuck", noError)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { log.AwaitWaiting(1); cancel() }()
	if err := m.FlushCache(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("a flush returned %v while the log had not accepted the write", err)
	}
	holders, err := m.Shut(true)
	if err != nil || len(holders) == 0 {
		t.Fatalf("%v, %v", holders, err)
	}
	for _, h := range holders {
		if !h.Gone {
			eventually(t, h.Name+" exits although it has dirty pages", func() bool {
				stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.PID))
				return err != nil || strings.Contains(string(stat), ") Z ")
			})
		}
	}
}

// fullLog refuses writes as a full disk does.
type fullLog struct {
	voltest.Accept
	full atomic.Bool
}

func (l *fullLog) Submit(op *replication.Op) (volume.Ticket, error) {
	if op.Kind == replication.Write && l.full.Load() {
		return 0, syscall.ENOSPC
	}
	return l.Accept.Submit(op)
}

func TestWritebackPagesThatFoundNoSpaceAreReportedAndNotReadAgain(t *testing.T) {
	log := new(fullLog)
	m := mount(t, log, volume.Active)
	p := startMapper(t, m)
	log.full.Store(true)
	p.expect("write 0123456789", noError)
	m.FlushCache(t.Context()) // must leave the error to the application
	p.expect("msync", syscall.ENOSPC.Error())
	log.full.Store(false)
	const stored = "--------\x00\x00"
	if got := sh(t, m.dir, "cat $D/f"); got != stored || backing(t, m) != stored {
		t.Errorf("a new reader gets %q, and the backing file has %q", got, backing(t, m))
	}
}

func TestWritebackTrustsNoSizeFromBeforeThePromotion(t *testing.T) {
	m := mount(t, accept(), volume.Standby)
	id := m.tree.NextID()
	apply := func(op replication.Op) {
		op.ID, op.Volume, op.Time = id, 1, time.Now().UnixNano()
		if _, err := m.tree.Apply(&op); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(script, want string) {
		t.Helper()
		if got := sh(t, m.dir, script); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	apply(replication.Op{Kind: replication.Create, Parent: replication.RootID, Name: "f", Mode: syscall.S_IFREG | 0o644})
	apply(replication.Op{Kind: replication.Write, Data: []byte("a long text")})
	expect("ls -l $D >/dev/null; stat -c '%s %i' $D/f", fmt.Sprintf("11 %d\n", id))

	reader := exec.Command("sh", "-c", `exec 3<"$0"; read line; cat <&3`, filepath.Join(m.dir, "f")) // keeps the inode in the kernel
	said := new(output)
	reader.Stdout, reader.Stderr = said, said
	proceed, err := reader.StdinPipe()
	if err = errors.Join(err, reader.Start()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the reader has opened the file", func() bool { return m.Handles() == 1 })
	apply(replication.Op{Kind: replication.SetAttr, Valid: replication.ValidSize, Len: 6})
	expect("stat -c %s $D/f; cat $D/f", "6\na long")
	apply(replication.Op{Kind: replication.SetAttr, Valid: replication.ValidSize, Len: 2}) // as a rewind does
	if err := m.SetRole(volume.Active, 1); err != nil {
		t.Fatal(err)
	}
	expect("printf b >>$D/f; stat -c '%s %i' $D/f; cat $D/f", fmt.Sprintf("3 %d\na b", id))
	if got := backing(t, m); got != "a b" {
		t.Errorf("the backing file has %q", got)
	}
	proceed.Close()
	if err := reader.Wait(); err == nil {
		t.Errorf("a descriptor from before the promotion, which does not see dirty pages, read %q", said)
	}
}

func TestWritebackSyncfsSucceedsAfterAFileWasDeleted(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	sh(t, m.dir, "echo x >$D/f")
	eventually(t, "the file is closed", func() bool { return m.Handles() == 0 })
	if got := sh(t, m.dir, "rm $D/f; sync -f $D && echo synced"); got != "synced\n" {
		t.Errorf("got %q", got)
	}
}

// A resync takes files with the same size and mtime to be equal.
func TestWritebackGivesEachContentItsOwnMtime(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	run(t, "rewrite-quickly", m.dir)
	ops, _ := log.Snapshot()
	content, of := 0, map[int64]int{}
	for _, op := range ops {
		if op.Kind == replication.Write {
			content++
		} else if op.Valid&replication.ValidMtime == 0 {
			continue
		}
		if earlier, ok := of[op.Time]; ok && earlier != content {
			t.Fatalf("the contents after %d and after %d writes have the same mtime", earlier, content)
		}
		of[op.Time] = content
	}
	if content == 0 {
		t.Error("nothing was written")
	}
}

func init() {
	clients["rewrite-quickly"] = func(dir string, _ []string) error {
		names := [2]string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
		for i := range 50 {
			f, err := os.OpenFile(names[i%2], os.O_WRONLY|os.O_CREATE, 0o644)
			if err != nil {
				return err
			}
			_, err = f.Write([]byte{byte(i)})
			if err = errors.Join(err, f.Close(), os.Rename(names[i%2], names[1-i%2])); err != nil {
				return err
			}
		}
		return nil
	}
}
