package server

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

// pair of volume servers without clients.
func quietWorld(t *testing.T) (w *crashWorld, a, b *crashNode) { return quietWorldOf(t, "sync") }

func quietWorldOf(t *testing.T, mode string) (w *crashWorld, a, b *crashNode) {
	w = newCrashWorld(t, 1, mode)
	w.idle = true
	w.promote(w.nodes[1], false)
	w.awaitInSync()
	return w, w.nodes[1], w.nodes[2]
}

// An NFS client goes on after a takeover: what it holds of a file is the handle that the old active's kernel gave it, and the new active's
// kernel opens the same file by it, under the same inode number (D12).
func TestFileHandlesAreGoodOnTheNewActive(t *testing.T) {
	w, a, b := quietWorld(t)
	paths := []string{"d", "d/e", "d/e/deep", "top"}
	mnt := a.base + "/mnt/"
	for _, err := range []error{os.MkdirAll(mnt+"d/e", 0o755), os.WriteFile(mnt+"d/e/deep", []byte("deep"), 0o600), os.WriteFile(mnt+"top", []byte("top"), 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	type kept struct {
		handle unix.FileHandle
		ino    uint64
	}
	var had []kept
	for _, p := range paths {
		h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, mnt+p, 0)
		if err != nil {
			t.Fatal(err)
		}
		var st unix.Stat_t
		if err := unix.Stat(mnt+p, &st); err != nil {
			t.Fatal(err)
		}
		had = append(had, kept{h, st.Ino})
	}
	if err := os.Rename(mnt+"d/e/deep", mnt+"d/moved"); err != nil {
		t.Fatal(err)
	}
	w.kill(a)
	w.promote(b, false)
	at, err := unix.Open(b.base+"/mnt", unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(at)
	for i, k := range had {
		fd, err := unix.OpenByHandleAt(at, k.handle, unix.O_RDONLY) // before the kernel knows any name of this mount
		if err != nil {
			t.Errorf("%s by the handle that it had on the old active: %v", paths[i], err)
			continue
		}
		var st unix.Stat_t
		b := make([]byte, 10)
		if err := unix.Fstat(fd, &st); err != nil || st.Ino != k.ino {
			t.Errorf("%s has inode number %d, and had %d: %v", paths[i], st.Ino, k.ino, err)
		}
		if n, _ := unix.Read(fd, b); st.Mode&unix.S_IFMT == unix.S_IFREG && string(b[:n]) != filepath.Base(paths[i]) {
			t.Errorf("%s holds %q", paths[i], b[:n])
		}
		unix.Close(fd)
	}
}

// What msync has acknowledged is there after a takeover, also where somebody else had the file open for reading long before it was first mapped for writing: whoever maps what is
// passed through to the backing file stores past the stream, and his msync never comes by the server.
func TestWhatMsyncHasAcknowledgedIsThereAfterATakeover(t *testing.T) {
	for _, mode := range []string{"sync", "sync-on-fsync"} {
		t.Run(mode, func(t *testing.T) {
			w, a, b := quietWorldOf(t, mode)
			if err := os.WriteFile(a.base+"/mnt/f", make([]byte, 8192), 0o600); err != nil {
				t.Fatal(err)
			}
			reader, err := os.Open(a.base + "/mnt/f")
			if err != nil {
				t.Fatal(err)
			}
			defer reader.Close()
			f, err := os.OpenFile(a.base+"/mnt/f", os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			m, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			if err != nil {
				t.Fatal(err)
			}
			copy(m[4096:], "stored")
			if err := unix.Msync(m, unix.MS_SYNC); err != nil {
				t.Fatal(err)
			}
			w.kill(a)
			unix.Munmap(m)
			w.promote(b, false)
			got, err := os.ReadFile(b.base + "/mnt/f")
			if err != nil || len(got) != 8192 || string(got[4096:4102]) != "stored" {
				t.Errorf("the new active has %d bytes, %q where it was stored: %v", len(got), got[min(4096, len(got)):min(4102, len(got))], err)
			}
		})
	}
}

// A copy is compared with the active's while both go on; what somebody has changed past the volume is found, and left as it is.
func TestVerifyFindsWhatWasChangedPastTheVolume(t *testing.T) {
	w, a, b := quietWorld(t)
	for i := range 200 {
		if err := os.WriteFile(fmt.Sprintf("%s/mnt/f%d", a.base, i), []byte(strings.Repeat("x", i*100)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	verify := func(n *crashNode) (v Verified, err error) {
		out, err := n.srv.Order(t.Context(), Order{What: OrderVerify, Volume: "data"})
		if err == nil {
			err = json.Unmarshal(out, &v)
		}
		return v, err
	}
	for round := range 3 { // one after the other over the same connection
		if v, err := verify(b); err != nil || len(v.Differences) > 0 || v.Files != 201 {
			t.Fatalf("round %d: %+v, %v", round, v, err)
		}
	}
	if _, err := verify(a); err == nil || !strings.Contains(err.Error(), "this is the active replica") {
		t.Errorf("the active's own copy: %v", err)
	}
	past := filepath.Join(b.base, "back", "tree")
	if err := os.WriteFile(past+"/f150", []byte(strings.Repeat("x", 14999)+"y"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(past+"/f7", 0o644); err != nil {
		t.Fatal(err)
	}
	v, err := verify(b)
	if err != nil || len(v.Differences) != 2 {
		t.Fatalf("%+v, %v", v, err)
	}
	for _, d := range v.Differences {
		if d.Path != "f150" && d.Path != "f7" {
			t.Errorf("%+v", d)
		}
	}
	if b, err := os.ReadFile(past + "/f150"); err != nil || !strings.HasSuffix(string(b), "y") {
		t.Errorf("it was repaired unasked: %v", err)
	}
	// The stream is as it was: what is written now is there at once.
	if err := os.WriteFile(a.base+"/mnt/after", []byte("after"), 0o600); err != nil {
		t.Fatal(err)
	}
	within(t, "the standby has what came after", func() bool { b, _ := os.ReadFile(past + "/after"); return string(b) == "after" })
	if w.svc.InSync != cluster.SetOf(1, 2) {
		t.Errorf("in sync are %v", w.svc.InSync.List())
	}
}

// The spec's word on compression reaches a stream that is at work, and the status says what it saves.
func TestCompressionBeginsAndEndsWhileTheServiceRuns(t *testing.T) {
	w, a, b := quietWorld(t)
	write := func(name string, compress bool) (sent, wire uint64) {
		w.mu.Lock()
		f := w.facts()
		w.mu.Unlock()
		f.Compress = compress
		a.srv.SetFacts(f)
		before, err := a.srv.Status(t.Context()) // what was told before is done by then
		if err == nil {
			err = os.WriteFile(a.base+"/mnt/"+name, []byte(strings.Repeat("a line as in any log\n", 20000)), 0o600)
		}
		after, e := a.srv.Status(t.Context())
		if err != nil || e != nil {
			t.Fatal(err, e)
		}
		return after.SentBytes - before.SentBytes, after.WireBytes - before.WireBytes
	}
	for i, on := range []bool{false, true, false} {
		sent, wire := write(fmt.Sprint("f", i), on)
		if sent < 420000 || on != (wire < sent/5) {
			t.Errorf("compress = %v: %d bytes went out as %d", on, sent, wire)
		}
	}
	w.kill(a)
	w.promote(b, false)
	for i := range 3 {
		if got, err := os.ReadFile(fmt.Sprintf("%s/mnt/f%d", b.base, i)); err != nil || len(got) != 420000 {
			t.Errorf("f%d has %d bytes on the new active: %v", i, len(got), err)
		}
	}
}

// A volume is mounted nosuid and nodev, unless its spec says otherwise.
func TestSuidAndDevAreAsTheSpecSays(t *testing.T) {
	mostlyWaits(t)
	w, _, b := quietWorld(t)
	for _, c := range []cluster.VolumeSpec{{}, {Suid: true}, {Dev: true}, {Suid: true, Dev: true}} {
		w.kill(b)
		w.terms = func(v *cluster.VolumeSpec) { v.Suid, v.Dev = c.Suid, c.Dev }
		w.start(b)
		var st unix.Statfs_t
		if err := unix.Statfs(b.base+"/mnt", &st); err != nil {
			t.Fatal(err)
		}
		if suid, dev := st.Flags&unix.ST_NOSUID == 0, st.Flags&unix.ST_NODEV == 0; suid != c.Suid || dev != c.Dev {
			t.Errorf("with suid = %v and dev = %v, programs with set-user-ID count: %v, and devices: %v", c.Suid, c.Dev, suid, dev)
		}
	}
}

// A planned move of a hot service drains its volumes while its processes write, also several at once to one file.
func TestVolumesAreDrainedWhileManyWriteToOneFile(t *testing.T) {
	_, a, _ := quietWorld(t)
	f, err := os.Create(a.base + "/mnt/f")
	if err == nil {
		err = f.Truncate(1 << 20)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var wg sync.WaitGroup
	var wrote atomic.Int64
	var stop atomic.Bool
	defer func() { stop.Store(true); a.srv.Undrain(); wg.Wait() }()
	for w := range 8 {
		wg.Go(func() {
			b := make([]byte, 4096)
			for !stop.Load() {
				if _, err := f.WriteAt(b, int64(w)*4096); err != nil {
					t.Error(err)
					return
				}
				wrote.Add(1)
			}
		})
	}
	for round := range 5 {
		from := wrote.Load()
		within(t, "all write", func() bool { return wrote.Load() > from+100 })
		ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(5*time.Second))
		err := a.srv.Drain(ctx)
		cancel()
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		a.srv.Undrain()
	}
}
