package server

import (
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/internal/test/seed"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

var repairLosses = flag.Int("repair-losses", tier.Size(1, 2), "how often TestTheSourceIsLostDuringARepair loses the source, for a resync and for an undo each")

// script changes a volume one system call at a time, and remembers every state that it went through.
type script struct {
	t     *testing.T
	r     *rand.Rand
	files map[string]scriptFile
	past  []pastState
}

type scriptFile struct {
	mode fs.FileMode
	data []byte
}

type pastState struct {
	text  string
	acked cluster.Instant
	pos   cluster.Position // read after the step
}

func (f scriptFile) line(name string) string {
	return fmt.Sprintf("%s %v %d %x\n", name, f.mode, len(f.data), crc32.ChecksumIEEE(f.data))
}

func filesText(files map[string]scriptFile) (text string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text += files[name].line(name)
	}
	return text
}

func mountText(t *testing.T, n *crashNode) string {
	files, root := map[string]scriptFile{}, n.base+"/mnt/"
	noErr(t, filepath.Walk(root, func(path string, fi fs.FileInfo, err error) error {
		if err != nil || fi.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[strings.TrimPrefix(path, root)] = scriptFile{fi.Mode(), data}
		return err
	}))
	return filesText(files)
}

func noErr(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fork continues from the present state, on another site.
func (s *script) fork() *script {
	return &script{t: s.t, r: s.r, files: maps.Clone(s.files), past: slices.Clone(s.past)}
}

func (s *script) run(w *crashWorld, n *crashNode, steps int) {
	for range steps {
		s.step(n.base + "/mnt/")
		s.past = append(s.past, pastState{filesText(s.files), boottime(), w.statusOf(n).Pos})
	}
}

func (s *script) step(root string) {
	pick := func() string { return fmt.Sprintf("%s/f%d", []string{"x", "y"}[s.r.IntN(2)], s.r.IntN(5)) }
	name := pick()
	f, exists := s.files[name]
	resize := func(n int) []byte { return append(slices.Clone(f.data), make([]byte, max(0, n-len(f.data)))...)[:n] }
	switch k := s.r.IntN(24); {
	case !exists:
		noErr(s.t, os.MkdirAll(filepath.Dir(root+name), 0o700))
		noErr(s.t, os.WriteFile(root+name, nil, 0o600))
		f.mode = 0o600
	case k == 0:
		noErr(s.t, os.Remove(root+name))
		delete(s.files, name)
		return
	case k == 1:
		from := name
		name = pick()
		if name == from { // that would be no operation
			name = "x/renamed"
		}
		noErr(s.t, os.MkdirAll(filepath.Dir(root+name), 0o700))
		noErr(s.t, os.Rename(root+from, root+name))
		delete(s.files, from)
	case k == 2:
		f.mode ^= 0o040
		noErr(s.t, os.Chmod(root+name, f.mode))
	case k < 5:
		f.data = resize(s.r.IntN(len(f.data) + 1))
		noErr(s.t, os.Truncate(root+name, int64(len(f.data))))
	default:
		off, data := s.r.IntN(50)*4096, make([]byte, 1+s.r.IntN(60_000))
		rand.NewChaCha8([32]byte{byte(s.r.Uint32()), byte(s.r.Uint32()), byte(s.r.Uint32())}).Read(data)
		file, err := os.OpenFile(root+name, os.O_WRONLY, 0)
		noErr(s.t, err)
		_, err = file.WriteAt(data, int64(off))
		noErr(s.t, cmp.Or(err, file.Close()))
		f.data = resize(max(len(f.data), off+len(data)))
		copy(f.data[off:], data)
	}
	s.files[name] = f
}

// find returns the last step after which the files were as text says, if that fits the position.
func (s *script) find(text string, pos cluster.Position) int {
	for k := len(s.past) - 1; k >= 0; k-- {
		if s.past[k].text == text && (k == 0 || s.past[k-1].pos.Compare(pos) < 0) && (k+1 == len(s.past) || pos.Compare(s.past[k+1].pos) < 0) {
			return k
		}
	}
	return -1
}

// repairRig is a source, and a replica at the other site whose disk can lose power or fill up.
type repairRig struct {
	t               *testing.T
	r               *rand.Rand
	serving, spare  *crashWorld
	source, replica *crashNode
	line            *crashLine
	disk            *faultfs.Ext4
	script          *script // the source's history
	tail            *script // the replica's own history, after a fork; nil: there is none
}

// newRepairRig returns two sites of one node each. For an undo the first site, which has the disk,
// has lost the service with a tail. In both cases the replica is behind, and the link is down.
func newRepairRig(t *testing.T, seed uint64, undo bool) *repairRig {
	disk := faultfs.NewExt4(t, 128<<20)
	paris, lyon, line := newSites(t, seed)
	g := &repairRig{t: t, r: rand.New(rand.NewPCG(seed, 11)), serving: paris, spare: lyon, line: line, disk: disk}
	if undo {
		g.serving, g.spare = lyon, paris
	}
	g.source, g.replica = g.serving.nodes[1], g.spare.nodes[1]
	for _, w := range []*crashWorld{paris, lyon} {
		w.idle = true
		w.kill(w.nodes[2])
		w.site.guests[1].Far = &cluster.Far{MaxRate: 3 << 20}
	}
	g.spare.kill(g.replica)
	g.spare.terms = func(v *cluster.VolumeSpec) { v.Backing = disk.Dir + "/back" }
	g.spare.start(g.replica)
	a, c := paris.nodes[1], lyon.nodes[1]
	paris.promote(a, false)
	g.script = &script{t: t, r: g.r, files: map[string]scriptFile{}}
	g.script.run(paris, a, 60)
	within(t, "the second site has everything, and knows its age", func() bool {
		st := lyon.statusOf(c)
		_, err := os.Stat(st.Volumes[0].Backing + "/" + completeFile)
		return st.Inconsistent == "" && st.Pos == paris.statusOf(a).Pos && err == nil
	})
	line.down.Store(true)
	if undo {
		g.tail = g.script.fork()
		g.tail.run(paris, a, 60)
		paris.kill(a)
		lyon.take(c)
		paris.start(a)
	}
	g.script.run(g.serving, g.source, 60)
	return g
}

// orderResync does what "hanode volume resync" does.
func (g *repairRig) orderResync() {
	_, err := g.replica.srv.Order(g.t.Context(), Order{What: "distrust"})
	noErr(g.t, err)
	g.spare.kill(g.replica)
	g.spare.start(g.replica)
}

// status is the replica's, which must be promotable at all times.
func (g *repairRig) status() Status {
	g.t.Helper()
	st := g.spare.statusOf(g.replica)
	if !st.Promotable {
		g.t.Fatalf("the replica cannot be promoted: %+v\n%s", st, &g.replica.log)
	}
	return st
}

// crash kills the replica's server, and in a repair perhaps cuts the power too. At other times a
// power cut may legitimately lose what the journal had not synced.
func (g *repairRig) crash() {
	g.spare.kill(g.replica)
	st, err := journal.LoadState(disk.OS{}, g.disk.Dir+"/back", g.spare.ca)
	noErr(g.t, err)
	if st.Inconsistent && g.r.IntN(3) > 0 {
		g.disk.Cut(func(path string) bool { return !strings.HasSuffix(path, "/blocks") && g.r.IntN(4) > 0 }, g.r.IntN(2) == 0)
		g.disk.Reboot()
		g.replica.boot++
	}
	g.spare.start(g.replica)
}

// advance lets the repair run to a random moment, while the source writes.
func (g *repairRig) advance() {
	g.line.down.Store(false)
	until, inRedo := g.line.bytes.Load()+g.r.Int64N(1<<20), g.r.IntN(3) == 0
	var began *Status
	for end, steps := boottime().Add(sitesWait), 0; ; steps++ {
		st := g.status()
		if began == nil && st.Preserved != nil && st.Own.Resync != nil {
			began = &st
		}
		switch {
		case st.Inconsistent == "" && !st.Unverified && st.Pos == g.serving.statusOf(g.source).Pos:
			return // it is complete
		case began != nil && (inRedo && st.Own.Resync == nil || !inRedo && g.line.bytes.Load() >= until):
			return
		case boottime() > end:
			g.t.Fatalf("the repair does not advance: %+v\n%s", st, &g.replica.log)
		case began != nil && steps%4 == 0 && len(g.script.past) < 250:
			g.script.run(g.serving, g.source, 1)
		}
	}
}

// failOver loses the source, promotes the replica and checks what it serves against what it stated.
func (g *repairRig) failOver(interrupt bool) (rolledBack bool) {
	g.serving.kill(g.source)
	g.line.down.Store(true)
	within(g.t, "the replica is disconnected", func() bool { return g.status().Own.State == "standby" })
	asked := boottime()
	st := g.status()
	complete := asked.Add(-time.Duration(st.Own.AgeMs+1) * time.Millisecond)
	pos := *cmp.Or(st.Preserved, &st.Pos)
	g.spare.takeTicket(g.replica)
	if interrupt && st.Preserved != nil {
		g.spare.promote(g.replica, true)
		g.crash()
	}
	g.spare.promote(g.replica, false)
	text := mountText(g.t, g.replica)
	k := g.script.find(text, pos)
	if k < 0 && g.tail != nil && g.tail.find(text, pos) == len(g.tail.past)-1 {
		k = slices.IndexFunc(g.script.past, func(p pastState) bool { return p.pos.Epoch > pos.Epoch }) - 1 // the fork
	}
	if k < 0 {
		g.t.Fatalf("the replica stated position %v, and serves a state that the history does not have there:\n%s\n%s", pos, text, &g.replica.log)
	}
	if missing := g.script.past[k+1:]; len(missing) > 0 && st.Own.AgeMs >= 0 && missing[0].acked < complete {
		g.t.Errorf("the stated age of %d ms is %v too small", st.Own.AgeMs, complete.Sub(missing[0].acked))
	}
	if g.tail == nil && g.replica.boot == 0 && st.Own.AgeMs < 0 {
		g.t.Error("the replica has forgotten its age")
	}
	if _, err := os.Stat(g.disk.Dir + "/back/limbo/preserved"); err == nil {
		g.t.Error("the snapshot was not deleted")
	}
	g.spare.scribble(g.replica, "new", 0, 100)
	return st.Preserved != nil
}

// The source is lost at a random moment of a resync or an undo. Before that the connection breaks
// and the replica crashes, and it may crash again during its promotion.
func TestTheSourceIsLostDuringARepair(t *testing.T) {
	mostlyWaits(t)
	first := seed.Choose(t, *crashSeed)
	for _, kind := range []string{"resync", "undo"} {
		runs, rollbacks := 0, 0
		for seed := first; seed < first+uint64(*repairLosses); seed++ {
			t.Run(fmt.Sprintf("%s/%d", kind, seed), func(t *testing.T) {
				runs++
				g := newRepairRig(t, seed, kind == "undo")
				if kind == "resync" {
					g.orderResync()
				}
				g.advance()
				for range g.r.IntN(3) {
					if g.r.IntN(2) == 0 {
						g.line.breakAt.Store(g.line.bytes.Load() + 1)
					} else {
						g.crash()
					}
					g.advance()
				}
				if g.failOver(g.r.IntN(2) == 0) {
					rollbacks++
				}
			})
		}
		t.Logf("%s: %d of %d promotions rolled back", kind, rollbacks, runs)
		if rollbacks == 0 && runs >= 10 {
			t.Error("every repair was complete before its source was lost: the test shows nothing")
		}
	}
}
