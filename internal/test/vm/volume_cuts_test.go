package vm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/internal/test/vm/agent"
)

// ledger changes files on one volume, and keeps outside the machines what they must contain.
type ledger struct {
	*store
	port   int // of the agent, which is the process of the service
	random *rand.Rand

	files   map[string][]byte // as of the last acknowledged sync
	growing string            // the file that receives appends
	pending *agent.Change     // sent and not acknowledged

	appends, overwrites, small int // acknowledged writes
	syncs                      atomic.Int64
}

// next returns a change of up to three writes. Small writes are mixed with large ones in the same files, because
// the two can take different paths to the disk, and recovery must keep their order.
func (l *ledger) next() agent.Change {
	r := l.random
	c := agent.Change{Path: l.growing, DataOnly: r.IntN(2) == 0}
	switch {
	case l.growing == "" || len(l.files[l.growing]) > 4<<20:
		c.Path = fmt.Sprint(l.dir(), "/", len(l.files))
		c.Create, l.growing = true, c.Path
	case r.IntN(6) == 0:
		c.Path = fmt.Sprint(l.dir(), "/", len(l.files))
		c.Create, c.Writes = true, []agent.Write{{Size: 1 + r.IntN(16<<10), Seed: r.Uint64()}}
		return c
	case r.IntN(3) == 0:
		c.Path = slices.Sorted(maps.Keys(l.files))[r.IntN(len(l.files))]
	}
	size := len(l.files[c.Path])
	for range 1 + r.IntN(3) {
		w := agent.Write{Offset: size, Size: 128<<10 + r.IntN(896<<10+1), Seed: r.Uint64()}
		if r.IntN(3) == 0 {
			w.Size = 1 + r.IntN(16<<10)
		}
		if c.Path != l.growing || r.IntN(2) == 0 {
			w.Offset = r.IntN(max(size-w.Size, 0) + 1)
		}
		if r.IntN(4) > 0 { // most applications write whole blocks
			w.Offset, w.Size = w.Offset&^4095, (w.Size+4095)&^4095
		}
		size = max(size, w.Offset+w.Size)
		c.Writes = append(c.Writes, w)
	}
	return c
}

// written returns content after a write, which may modify it in place.
func written(content []byte, w agent.Write) []byte {
	content = append(content, make([]byte, max(w.Offset+w.Size-len(content), 0))...)
	copy(content[w.Offset:], w.Data())
	return content
}

// commit sends one change. It repeats an interrupted change first, which makes the content of that file certain again.
func (l *ledger) commit(a agentClient) error {
	if l.pending == nil {
		l.pending = new(l.next())
	}
	if err := a.call("Commit", *l.pending, nil); err != nil {
		return err
	}
	content := l.files[l.pending.Path]
	for _, w := range l.pending.Writes {
		switch {
		case w.Size < 128<<10:
			l.small++
		case w.Offset+w.Size > len(content):
			l.appends++
		default:
			l.overwrites++
		}
		content = written(content, w)
	}
	l.files[l.pending.Path], l.pending = content, nil
	l.syncs.Add(1)
	return nil
}

// checkContent accepts a file in which each byte is the acknowledged one, or comes from an interrupted write.
// A byte beyond the acknowledged size may also be zero.
func checkContent(got, acknowledged []byte, interrupted []agent.Write) error {
	if bytes.Equal(got, acknowledged) {
		return nil
	}
	versions := [][]byte{acknowledged}
	for _, w := range interrupted {
		versions = append(versions, written(slices.Clone(versions[len(versions)-1]), w))
	}
	if most := len(versions[len(versions)-1]); len(got) < len(acknowledged) || len(got) > most {
		return fmt.Errorf("its size is %d, want %d to %d", len(got), len(acknowledged), most)
	}
	var wrong []int
	for i, b := range got {
		if (i < len(acknowledged) || b != 0) && !slices.ContainsFunc(versions, func(v []byte) bool { return i < len(v) && v[i] == b }) {
			wrong = append(wrong, i)
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%d bytes between the offsets %d and %d are wrong (acknowledged size %d, interrupted writes %+v)",
			len(wrong), wrong[0], wrong[len(wrong)-1], len(acknowledged), interrupted)
	}
	return nil
}

func TestCheckContentAcceptsOnlyWhatAPowerCutMayLeave(t *testing.T) {
	old := agent.Write{Size: 8192, Seed: 1}.Data()
	w := agent.Write{Offset: 4096, Size: 8192, Seed: 2}
	complete, zeros := written(slices.Clone(old), w), make([]byte, 4096)
	for name, c := range map[string]struct {
		content []byte
		valid   bool
	}{
		"nothing written":           {old, true},
		"all written":               {complete, true},
		"only the last block":       {slices.Concat(old, complete[8192:]), true},
		"only the size":             {slices.Concat(old, zeros), true},
		"acknowledged tail lost":    {old[:4096], false},
		"acknowledged block zeroed": {slices.Concat(old[:4096], zeros), false},
		"stale data in the tail":    {slices.Concat(old, old[:4096]), false},
		"too long":                  {slices.Concat(complete, zeros), false},
	} {
		if err := checkContent(c.content, old, []agent.Write{w}); (err == nil) != c.valid {
			t.Errorf("%s: got %v, want valid = %t", name, err, c.valid)
		}
	}
}

// connect waits until the service runs on one of the nodes.
func (l *ledger) connect(t *testing.T, c *cluster) (a agentClient) {
	t.Helper()
	Await(t, patience, l.name+" to run", func() (err error) {
		for _, m := range []*Machine{c.a, c.b} {
			if m.Running() {
				if a, err = c.dialAgent(m, l.port); err == nil {
					break
				}
			}
		}
		return err
	})
	return a
}

// verify reads every acknowledged file from the active node.
func (l *ledger) verify(t *testing.T, c *cluster) {
	t.Helper()
	a := l.connect(t, c)
	defer a.Close()
	total := 0
	for path, want := range l.files {
		var got []byte
		var interrupted []agent.Write
		if l.pending != nil && l.pending.Path == path {
			interrupted = l.pending.Writes
		}
		err := a.call("ReadFile", path, &got)
		if err == nil {
			err = checkContent(got, want, interrupted)
		}
		if err != nil {
			t.Errorf("%s has lost acknowledged data: %v", path, err)
		}
		total += len(want)
	}
	t.Logf("%s: checked %d files with %d MiB after %d syncs (%d large appends, %d large overwrites, %d small writes); its disks have lost %d unflushed blocks",
		l.name, len(l.files), total>>20, l.syncs.Load(), l.appends, l.overwrites, l.small, l.disks[0].Counts().LostBlocks+l.disks[1].Counts().LostBlocks)
}

// cutUnderLoad cuts the power of the victims while all ledgers are writing.
func cutUnderLoad(t *testing.T, c *cluster, ledgers []*ledger, victims []*Machine) {
	var writers sync.WaitGroup
	defer writers.Wait()
	var cut atomic.Bool
	defer cut.Store(true)
	goals := map[*ledger]int64{}
	for _, l := range ledgers {
		a := l.connect(t, c)
		defer a.Close() // a machine without power does not close its connections
		goals[l] = l.syncs.Load() + 25
		writers.Go(func() {
			var err error
			for err == nil {
				err = l.commit(a)
			}
			if !cut.Load() {
				t.Errorf("a write to %s failed before the power cut: %v", l.name, err)
			}
		})
	}
	Await(t, patience, "writes to every volume", func() error {
		for l, goal := range goals {
			if l.syncs.Load() < goal && !t.Failed() {
				return fmt.Errorf("%s has completed %d syncs, want %d", l.name, l.syncs.Load(), goal)
			}
		}
		return nil
	})
	time.Sleep(rand.N(time.Second)) // vary the instant of the cut
	cut.Store(true)
	PowerOff(victims...)
}

// TestVolumePowerCuts cuts the power of the active node and of all machines in turn, with one volume for each setting.
// The disks lose a part of what was not flushed. Every acknowledged sync must survive, and the replicas must be equal afterward.
func TestVolumePowerCuts(t *testing.T) {
	if !selected(t, "volume-power-cuts") {
		t.Skip(tier.NotSelected)
	}
	cuts, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_CUTS"), "4"))
	must(t, err)
	began := time.Now()
	c, ledgers := bootLedgers(t)
	t.Logf("PROTECTED after %.0f s", time.Since(began).Seconds())
	for i := range cuts {
		active := c.gather(t)
		who, victims := "the active node", []*Machine{active}
		if i%2 == 1 {
			who, victims = "all machines", c.machines
		}
		began = time.Now()
		cutUnderLoad(t, c, ledgers, victims)
		t.Logf("cut %d of %d: %s, after %.0f s of writes", i+1, cuts, who, time.Since(began).Seconds())
		if len(victims) > 1 {
			Boot(t, victims...)
		}
		for _, l := range ledgers {
			l.verify(t, c) // after a cut of the active node, without its help
		}
		if len(victims) == 1 {
			Boot(t, active)
		}
		c.awaitProtected(t)
		for _, l := range ledgers {
			c.a.Run(t, "hanode volume verify --yes "+l.name+"/data")
		}
		if t.Failed() {
			return
		}
		t.Logf("cut %d of %d: PROTECTED with equal replicas after %.0f s", i+1, cuts, time.Since(began).Seconds())
	}
}

func bootLedgers(t *testing.T) (c *cluster, ledgers []*ledger) {
	names := chosen(t, "HANODE_VMS_SYSTEMS", settingNames)
	n := New(t, Config{Files: programs(t), Slowdown: slowdown(t)})
	c = &cluster{Network: n, a: n.Add("a", 1536), b: n.Add("b", 1536), w: n.Add("w", 384), client: &client{net: n}}
	stores := c.addStores(t, names)
	spec, seed := c.slowCluster(), rand.Uint64()
	t.Logf("the seed of the writes is %d", seed)
	for i, s := range stores {
		s.disks[0].UseVolatileCache()
		s.disks[1].UseVolatileCache()
		l := &ledger{store: s, port: 7001 + i, random: rand.New(rand.NewPCG(seed, uint64(i))), files: map[string][]byte{}}
		spec += s.service(fmt.Sprintf("process \"agent\" {\nstart = [\"/mnt/agent\", \"agent\", \":%d\"]\n}\n", l.port))
		ledgers = append(ledgers, l)
	}
	Boot(t, c.machines...)
	t.Cleanup(func() { c.logStatus(t) })
	c.mountStores(t, stores)
	c.initSlow(t, c.a.Address)
	c.join(t, c.b, "hanode", "node", c.b.Address)
	c.join(t, c.w, "witness", "witness", c.w.Address)
	c.applySpec(t, spec)
	onEach(t, "sync", c.machines...)
	c.awaitProtected(t)
	return c, ledgers
}

// gather moves all services to one node, so that one cut affects them all, and returns that node.
func (c *cluster) gather(t *testing.T) *Machine {
	services := c.awaitProtected(t).Services
	active := map[string]*Machine{"a": c.a, "b": c.b}[services[0].Active]
	for _, s := range services {
		if s.Active != active.Name {
			active.Run(t, "hanode switchover --yes --skip-verify --timeout 4m "+s.Name)
			c.awaitProtected(t)
		}
	}
	return active
}
