package server

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// manyFiles is how many files the tests here make; HANODE_FILES=1000000 measures a million.
func manyFiles(usual int) int {
	if n, err := strconv.Atoi(os.Getenv("HANODE_FILES")); err == nil && n > 0 {
		return n
	}
	return usual
}

// fill makes files on the mount of an active, in directories of a thousand. One in ten has content.
func fill(t *testing.T, mnt string, files int) {
	t.Helper()
	const workers = 8
	var all sync.WaitGroup
	for k := range workers {
		all.Go(func() {
			for d := k; d*1000 < files; d += workers {
				dir := fmt.Sprintf("%s/d%d", mnt, d)
				if err := os.MkdirAll(dir, 0o755); err != nil {
					t.Error(err)
					return
				}
				for f := range min(1000, files-d*1000) {
					var content []byte
					if f%10 == 0 {
						content = fmt.Appendf(nil, "content of file %d\n", f)
					}
					if err := os.WriteFile(fmt.Sprintf("%s/%d", dir, f), content, 0o600); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	all.Wait()
}

// pairOf is a service whose active changes.
type pairOf struct {
	*crashWorld
	active, standby *crashNode
	took            []time.Duration
	applied         []uint64
}

// turn makes files, has the active die right after that, and the other one promoted.
func (p *pairOf) turn(files int) {
	fill(p.t, fmt.Sprintf("%s/mnt/turn%d", p.active.base, len(p.took)), files)
	p.kill(p.active)
	began := time.Now()
	p.promote(p.standby, false)
	p.took, p.applied = append(p.took, time.Since(began)), append(p.applied, p.led.Applied)
	p.start(p.active)
	p.awaitInSync()
	p.active, p.standby = p.standby, p.active
}

// A promotion looks at no file: with very many it takes no longer than with ten.
func TestAPromotionDoesNotDependOnTheNumberOfFiles(t *testing.T) {
	tier.Timing(t)
	n := manyFiles(6000)
	var few, many pairOf
	for _, p := range []*pairOf{&few, &many} {
		p.crashWorld, p.active, p.standby = quietWorld(t)
		p.wait = time.Hour
	}
	fill(t, many.active.base+"/mnt", n)
	slower := func() bool { return slices.Min(many.took) > 4*slices.Min(few.took) }
	// In turn: both meet what else the machine does. That only adds time, and a slow fsync adds twenty promotions' worth: the best of each counts.
	for i := 0; i < 4 || i < 30 && slower(); i++ {
		few.turn(10)
		many.turn(10)
	}
	t.Logf("with few files promoted in %v, with %d in %v; operations to apply %v and %v", few.took, n, many.took, few.applied, many.applied)
	if slower() {
		t.Errorf("with %d files a promotion takes %v, with a few %v", n, slices.Min(many.took), slices.Min(few.took))
	}
}

// memoryOf is what the kernel says of the memory of a volume server (proc_pid_status(5)), in KiB.
func memoryOf(t *testing.T, n *crashNode) map[string]int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.srv.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	kb := map[string]int{}
	for l := range strings.Lines(string(b)) {
		if w := strings.Fields(l); len(w) == 3 && w[2] == "kB" {
			kb[w[0]], _ = strconv.Atoi(w[1])
		}
	}
	return kb
}

// footprint says what the process of a volume server takes, in MB.
func footprint(t *testing.T, n *crashNode) string {
	if n.srv == nil {
		return "-"
	}
	st, err := n.srv.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	kb := memoryOf(t, n)
	return fmt.Sprintf("resident %d, at most %d, Go heap %d", kb["VmRSS:"]/1000, kb["VmHWM:"]/1000, st.HeapBytes/1e6)
}

// TestManyFiles is `make bench-files`: what becomes of time and memory with a million files.
func TestManyFiles(t *testing.T) {
	if os.Getenv("HANODE_FILES") == "" {
		t.Skip("make bench-files")
	}
	w, a, b := quietWorld(t)
	w.wait = 2 * time.Hour
	began := time.Now()
	stage := func(what string) {
		t.Helper()
		took := time.Since(began)
		t.Logf("%-58s %12v   a: %s   b: %s", what, took.Round(100*time.Microsecond), footprint(t, a), footprint(t, b))
		began = time.Now()
	}
	stage("begun")
	n := manyFiles(0)
	fill(t, a.base+"/mnt", n)
	stage(fmt.Sprintf("%d files made through the mount of a", n))

	w.kill(b)
	w.degrade(b.no)
	if err := os.Rename(b.base+"/back", b.base+"/old"); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	w.start(b)
	w.awaitInSync()
	stage("resync of b, which was empty")
	go os.RemoveAll(filepath.Join(b.base, "old"))

	out, err := b.srv.Order(t.Context(), Order{What: OrderVerify, Volume: "data"})
	var v Verified
	if err == nil {
		err = json.Unmarshal(out, &v)
	}
	if err != nil || len(v.Differences) > 0 || v.Files < int64(n) {
		t.Fatalf("%+v, %v", v, err)
	}
	stage(fmt.Sprintf("verify of b, %d inodes", v.Files))

	w.kill(a)
	began = time.Now()
	w.promote(b, false)
	stage("promotion of b")
	if err := os.WriteFile(b.base+"/mnt/first", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	stage("the first file that is made on b")
	w.start(a)
	stage("start of a's server")
	w.awaitInSync()
	stage("a is in sync")

	if err := b.srv.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	stage("switchover: drained")
	w.mu.Lock()
	srv := b.srv
	b.srv = nil // it hears nothing of the log any more
	w.mu.Unlock()
	if err := srv.Fence(t.Context(), "a switchover"); err != nil {
		t.Fatal(err)
	}
	stage("switchover: b serves no more")
	w.promote(a, false)
	stage("switchover: promotion of a")
	srv.Wait()
	w.unmountLeft(b)
	stage("the process of b has ended")
	w.start(b)
	w.awaitInSync()
	stage("b is in sync")
}
