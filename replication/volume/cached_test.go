package volume_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

// TestWithCachedWriters repeats tests with the open modes and the mount type of kernels before 6.6. mountWith recognizes its name.
func TestWithCachedWriters(t *testing.T) {
	t.Run("forced", func(t *testing.T) {
		if !mount(t, accept(), volume.Active).CachedWriters() {
			t.Fatal("the volume uses direct I/O, so the other subtests prove nothing")
		}
	})
	t.Run("large writes", TestWhereTheKernelSplitsAWrite)
	t.Run("abort", TestAbortEndsEverythingWithEIO)
	t.Run("posix", TestAVolumeBehavesAsExt4Does)
	t.Run("random operations", TestRandomOperationsAgreeWithAModelAndWithTheRecords)
	t.Run("stores", TestStoresThroughAMappingAreRecordedInEitherOrderOfOpening)
	t.Run("write-only descriptors keep D3", TestNothingIsSeenBeforeTheLogHasLetItGo)
	t.Run("direct writer", TestWhoReadsBesideADirectWriterGetsWhatWasWrittenLast)
	t.Run("growing file", TestWhoFollowsAGrowingFileReadsOnlyWhatWasAppended)
	t.Run("size after an append", TestTheKernelHasTheNewSizeBeforeAnAttributeReplyReportsIt)
	t.Run("asynchronous writes", TestManyAsynchronousWritesBesideAReaderEnd)
	t.Run("databases", TestDatabasesThatMapTheirFilesWork)
	t.Run("fenced", TestAFencedVolumeAcknowledgesNoMappedOrCachedWrite)
	t.Run("waiting write", TestAnOpenDuringAWaitingWriteLeavesNoStalePage)
	t.Run("dirty page", TestAWriteIntoADirtyMappedPageIsKept)
}

func TestDatabasesThatMapTheirFilesWork(t *testing.T) {
	for _, c := range []struct{ program, script, want string }{
		{"sqlite3", `sqlite3 $D/db 'pragma journal_mode=wal; create table t(x)'
			for w in 1 2; do seq 20 | sed 's/.*/insert into t values (&);/' | sqlite3 -cmd '.timeout 60000' $D/db & done; wait
			sqlite3 $D/db 'pragma mmap_size=1000000; pragma integrity_check; select count(*), sum(x) from t'`, "wal\n1000000\nok\n40|420\n"},
		{"mdb_load", `mkdir $D/db; seq 400 | mdb_load -T $D/db; mdb_stat $D/db | grep Entries`, "  Entries: 200\n"},
		{"tdbtool", `printf 'create %s\nstore key value\n' $D/db | tdbtool 2>&1 | grep -i mmap; tdbdump -k key $D/db`, "value"},
	} {
		t.Run(c.program, func(t *testing.T) {
			if _, err := exec.LookPath(c.program); err != nil {
				t.Skipf("needs %s", c.program)
			}
			log := voltest.NewWithhold()
			m := mount(t, log, volume.Active)
			if got := sh(t, m.dir, c.script); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			eventually(t, "nothing is open", func() bool { return m.Handles() == 0 })
			sameOnAStandby(t, m, log)
		})
	}
}

func init() {
	// mapper opens the file f with O_RDWR, maps its first page, and answers each command on stdin with one line.
	clients["mapper"] = func(dir string, _ []string) error {
		fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDWR, 0)
		if err != nil {
			return err
		}
		mem, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			var err error
			switch command, text, _ := strings.Cut(in.Text(), " "); command {
			case "store":
				copy(mem, text)
			case "write":
				_, err = unix.Pwrite(fd, []byte(text), 0)
			case "msync":
				err = unix.Msync(mem, unix.MS_SYNC)
			case "load":
				fmt.Println(string(mem[:8]))
				continue
			}
			fmt.Println(err)
		}
		return nil
	}
}

// mapper is a running client of that name.
type mapper struct {
	t     *testing.T
	in    io.Writer
	out   *output
	asked int
}

const noError = "<nil>"

// startMapper creates the file f with the content "--------" and starts a mapper on it.
func startMapper(t *testing.T, m *mounted) *mapper {
	sh(t, m.dir, "printf %s -------- >$D/f")
	c, out := client("mapper", m.dir)
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); c.Wait() })
	p := &mapper{t: t, in: in, out: out}
	p.expect("load", "--------")
	return p
}

func (p *mapper) send(command string) {
	p.asked++
	fmt.Fprintln(p.in, command)
}

func (p *mapper) answered() bool { return strings.Count(p.out.String(), "\n") >= p.asked }

func (p *mapper) expect(command, want string) {
	p.t.Helper()
	p.send(command)
	eventually(p.t, "an answer to "+command, p.answered)
	if got := strings.Split(p.out.String(), "\n")[p.asked-1]; got != want {
		p.t.Fatalf("%s: got %q, want %q", command, got, want)
	}
}

func backing(t *testing.T, m *mounted) string {
	b, err := os.ReadFile(filepath.Join(m.back, "tree", "f"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestAFencedVolumeAcknowledgesNoMappedOrCachedWrite(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	p := startMapper(t, m)
	p.expect("store synced", noError)
	p.expect("msync", noError)
	p.expect("store late", noError)
	m.shut.Store(true)
	p.expect("msync", syscall.EIO.Error())
	p.expect("msync", syscall.EIO.Error()) // also when no page is dirty any more
	p.expect("write later", syscall.EIO.Error())
	if got := backing(t, m); got != "synced--" {
		t.Errorf("the backing file holds %q, want only what was synced", got)
	}
}

func TestAnOpenDuringAWaitingWriteLeavesNoStalePage(t *testing.T) {
	log := voltest.NewWithhold()
	m := mount(t, log, volume.Active)
	p := startMapper(t, m)
	log.Hold()
	defer log.Let(-1)
	p.send("write new")
	log.AwaitWaiting(1)
	// dd stays open until the write has ended, because close(2) waits for the inode lock.
	opens, reads := m.Stats().Opens.Load(), m.Stats().Reads.Load()
	writer := exec.Command("dd", "of="+m.dir+"/f", "conv=notrunc,nocreat")
	hold, err := writer.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := writer.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a write-only open", func() bool { return m.Stats().Opens.Load() > opens })
	reader := exec.Command("cat", m.dir+"/f")
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a read-only open", func() bool { return m.Stats().Opens.Load() > opens+1 })
	for end := time.Now().Add(200 * time.Millisecond); m.Stats().Reads.Load() == reads && time.Now().Before(end); {
		time.Sleep(time.Millisecond) // a correct volume may get no read request at all
	}
	if p.answered() || backing(t, m) != "--------" {
		t.Errorf("the write was acknowledged or applied before the log accepted it")
	}
	log.Let(-1)
	hold.Close()
	writer.Wait()
	reader.Wait()
	p.expect("load", "new-----")
}

func TestAWriteIntoADirtyMappedPageIsKept(t *testing.T) {
	m := mount(t, accept(), volume.Active)
	p := startMapper(t, m)
	p.expect("store map", noError)
	run(t, "write", m.dir, "f", "fd", "6")
	p.expect("load", "map---fd")
	p.expect("msync", noError)
	if got := backing(t, m); got != "map---fd" {
		t.Errorf("the backing file holds %q", got)
	}
}
