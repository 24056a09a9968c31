package lab

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/faultfs"
)

// faultyDB injects random faults. Each node has its database on an ext4 image, so that a power cut drops what was not synced.
type faultyDB struct {
	*dbBed
	random *rand.Rand
	off    map[string]bool
}

func (f *faultyDB) image(node string) string {
	return filepath.Join(f.bed.world.Host(f.host(node)).Dir(), "disk.img")
}

func (f *faultyDB) cutPower(node string) {
	if f.off[node] {
		return
	}
	h := f.bed.world.Host(f.host(node))
	must(f.T, h.Unplug(f.ctx))
	if f.member(node).node {
		disk, err := os.Open(fmt.Sprintf("/proc/%d/root/plain", h.PID()))
		must(f.T, err)
		must(f.T, faultfs.Shutdown(disk))
		disk.Close()
	}
	f.kill(node)
	f.off[node] = true
}

// restorePower mounts a copy of the image, because the failed file system can outlive its host.
func (f *faultyDB) restorePower(node string) {
	if !f.off[node] {
		return
	}
	h := f.bed.world.Host(f.host(node))
	must(f.T, h.Start(f.ctx))
	if f.member(node).node {
		f.on(node, fmt.Sprintf(`test -e %[1]s || mkfs.ext4 -q -d %[2]s/plain %[1]s 1G; cp --sparse=always %[1]s %[1]s.new; mv %[1]s.new %[1]s
mount -o loop,discard %[1]s %[2]s/plain`, f.image(node), h.Dir()))
	}
	must(f.T, f.boot(f.ctx, f.member(node)))
	must(f.T, f.run(f.ctx, f.member(node)))
	delete(f.off, node)
}

func (f *faultyDB) pause(most time.Duration) {
	must(f.T, sleep(f.ctx, time.Duration(f.random.Int64N(int64(most)))))
}

func (f *faultyDB) faults(primary, standby string) map[string]func() {
	w := f.bed.world
	return map[string]func(){
		"the primary loses power": func() { f.cutPower(primary) },
		"a standby loses power":   func() { f.cutPower(standby) },
		"all nodes lose power": func() {
			for _, i := range f.random.Perm(len(f.nodes)) {
				f.cutPower(f.nodes[i])
			}
		},
		"the primary is isolated": func() { must(f.T, w.Isolate(f.ctx, f.host(primary), client)) },
		"a standby is isolated":   func() { must(f.T, w.Isolate(f.ctx, f.host(standby))) },
		"the nodes are separated": func() { must(f.T, w.Cut(f.ctx, f.host(primary), f.host(standby))) },
		"PostgreSQL is killed":    func() { f.signalDB(primary, "KILL", "postgres") },
		"the primary is frozen": func() {
			must(f.T, w.Host(f.host(primary)).Freeze(f.ctx))
			f.pause(2 * time.Second)
			must(f.T, w.Host(f.host(primary)).Thaw(f.ctx))
		},
		"a standby falls behind before the primary loses power": func() {
			f.stopReplication(standby)
			f.pause(3 * time.Second)
			f.cutPower(primary)
			f.signalDB(standby, "KILL", "walreceiver")
		},
		"a second failure during a rejoin": func() {
			f.cutPower(primary)
			must(f.T, sleep(f.ctx, time.Second))
			f.restorePower(primary)
			f.pause(1500 * time.Millisecond)
			f.cutPower(f.nodes[f.random.IntN(len(f.nodes))])
		},
		"a power cut during a switchover": func() {
			f.background(f.host(standby), "$HANODE switchover db --yes --to "+standby)
			f.pause(300 * time.Millisecond)
			f.cutPower([]string{primary, standby}[f.random.IntN(2)])
		},
	}
}

// TestReplicationUnderRandomFaults expects the cluster to recover from each fault without an operator.
func TestReplicationUnderRandomFaults(t *testing.T) {
	count, _ := strconv.Atoi(os.Getenv("HANODE_REPLICATION_FAULTS"))
	if count == 0 {
		t.Skip("runs in make suite NAME=replication")
	}
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("HANODE_SEED"), "1"), 10, 64)
	must(t, err)
	for _, nodes := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint(len(nodes), " nodes"), func(t *testing.T) {
			f := &faultyDB{newDBBed(t, "", nodes...), rand.New(rand.NewPCG(seed, uint64(len(nodes)))), map[string]bool{}}
			for _, node := range nodes {
				f.kill(node)
				f.off[node] = true
				f.restorePower(node)
			}
			f.until("the cluster has a quorum", func() bool { return f.clusterStatus().Cluster.Quorum })
			f.applySpec(f.serviceSpec("normal", "", ""))
			w := f.startWriters(2*time.Second, 5*time.Millisecond, f.everywhere()...)
			injected := map[string]int{}
			for i := range (count + 1) / 2 {
				primary := f.awaitInSync()
				w.awaitCommits()
				standbys := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == primary })
				standby := standbys[f.random.IntN(len(standbys))]
				faults := f.faults(primary, standby)
				name := slices.Sorted(maps.Keys(faults))[f.random.IntN(len(faults))]
				t.Logf("%s fault %d: %s (primary %s, standby %s)", time.Now().UTC().Format("15:04:05.000"), i+1, name, primary, standby)
				faults[name]()
				injected[name]++
				f.pause(2 * time.Second)
				must(t, f.bed.world.Heal(f.ctx))
				for _, n := range f.random.Perm(len(nodes)) {
					f.restorePower(nodes[n])
				}
				w.awaitCommits()
				f.reviewDivergent()
			}
			f.awaitInSync()
			w.judge()
			t.Log(injected)
		})
	}
}

// reviewDivergent deletes saved WAL, which would fill the disks. None of the faults justifies saving a whole data directory.
func (f *faultyDB) reviewDivergent() {
	for _, d := range cmp.Or(f.db().Replication, new(api.Replication)).Divergent {
		if d.Whole {
			f.Errorf("%s has saved its data directory in %s. Its log:\n%s", d.Member, d.Path, f.bed.world.Host(f.host(d.Member)).Tail("daemon", 60000))
		}
		f.on(d.Member, "if test $(ls "+filepath.Dir(d.Path)+" | wc -l) -gt 5; then rm -rf "+d.Path+"; fi")
	}
}
