package resync

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/faultfs"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/tree"
)

// repair is a follower with a snapshot, whose resyncs and rollbacks are interrupted.
type repair struct {
	*history
	t    *testing.T
	rnd  *rand.Rand
	dir  string
	disk *faultfs.Ext4 // nil: the process dies, but the power stays on
}

// interruption returns a context, and a function that ends it at its nth call. A disk loses power then.
func (r *repair) interruption(n int) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	commit := r.rnd.IntN(2) == 0
	return ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		if n--; n != 0 {
			return
		}
		if r.disk != nil { // the worst order: everything is written back except the snapshot
			r.disk.Cut(func(path string) bool { return !strings.HasSuffix(path, "/blocks") }, commit)
		}
		cancel()
	}
}

// interrupt runs work up to a random step, or to its end, and then opens the tree again.
func (r *repair) interrupt(steps int, work func(ctx context.Context, step func()) error) {
	ctx, step := r.interruption(1 + r.rnd.IntN(steps))
	if err := work(ctx, step); err != nil && ctx.Err() == nil && r.disk == nil {
		r.t.Fatal(err)
	}
	for ctx.Err() == nil {
		step()
	}
	if r.disk == nil && r.rnd.IntN(2) == 0 {
		return // only the connection broke
	}
	r.to.Close()
	if r.disk != nil {
		r.disk.Reboot()
	}
	reopened, err := tree.Open(r.dir, tree.Options{})
	must(r.t, err)
	r.to = reopened
	must(r.t, r.to.OpenSnapshot())
}

func (r *repair) resyncAndRedo(ctx context.Context, step func()) error {
	s0 := len(r.author.log)
	r.most = s0 + 100
	a, b := pipe()
	defer context.AfterFunc(ctx, func() { a.Close() })()
	done := make(chan error, 1)
	go func() { done <- Source(ctx, &restless{a, r.happen}, r.from, SourceOptions{Volume: 1, part: 400}) }()
	_, err := Run(ctx, &restless{b, step}, r.to, TargetOptions{Volume: 1, Full: true})
	<-done
	for i := s0; i < len(r.author.log) && err == nil; i++ {
		step()
		_, err = r.to.Apply(&r.author.log[i])
		err = errors.Join(err, ctx.Err())
	}
	if err == nil && r.rnd.IntN(2) == 0 {
		_ = r.to.Settle() // deletes what is parked; it may fail, because the walk can miss inodes
		r.to.Unsettle()
	}
	return err
}

var changeTimes = regexp.MustCompile(`ctime -?\d+`)

func rollBackOnce(t *testing.T, sourceDisk, followerDisk string, disk *faultfs.Ext4, seed uint64) {
	r := &repair{history: &history{author: newAuthor(seed)}, t: t, rnd: rand.New(rand.NewPCG(seed, 3)), dir: fmt.Sprintf("%s/f%d", followerDisk, seed), disk: disk}
	r.from, r.to = newTree(t, fmt.Sprintf("%s/s%d", sourceDisk, seed)), newTree(t, r.dir)
	defer func() { must(t, r.to.Close(), os.RemoveAll(r.dir)) }()
	must(t, r.from.Settle(), r.to.Settle())
	write := func(a *author, n int, trees ...*Tree) {
		for range n {
			op := a.write()
			for _, tr := range trees {
				do(t, tr, op)
			}
		}
	}
	write(r.author, r.rnd.IntN(300), r.from, r.to)
	if seed%2 == 0 { // a fork in which both sides give the same ids to different files
		write(r.author.clone(seed+1000, r.author.next), 100, r.to)
	}
	write(r.author, r.rnd.IntN(300), r.from)
	want := snapshot(t, r.to)
	must(t, r.to.TakeSnapshot(t.Context()))
	r.to.Unsettle()
	for range 1 + r.rnd.IntN(3) {
		r.interrupt(250, r.resyncAndRedo)
		if r.rnd.IntN(2) == 0 {
			r.interrupt(200, r.to.Rollback)
		}
	}
	must(t, r.err, r.to.Rollback(t.Context(), func() {}), r.to.DropSnapshot())
	got := snapshot(t, r.to)
	for _, m := range []map[string]string{want, got} {
		for path := range m {
			m[path] = changeTimes.ReplaceAllString(m[path], "") // after a restart they are only approximate
		}
	}
	if d := differ(want, got); len(d) > 0 {
		t.Fatalf("%d differences after the rollback, the first: %s", len(d), d[0])
	}
}

func TestRollbackAfterInterruptedResyncs(t *testing.T) {
	dir := scratch(t)
	for s := range uint64(*seeds / 2) {
		t.Run(fmt.Sprint(s), func(t *testing.T) { rollBackOnce(t, dir, dir, nil, s) })
	}
}

func TestRollbackAfterPowerCuts(t *testing.T) {
	dir, disk := scratch(t), faultfs.NewExt4(t, 256<<20)
	for s := range uint64(*seeds / 10) {
		rollBackOnce(t, dir, disk.Dir, disk, s)
	}
}

// snapshotted is a tree with one file of random-looking content, and a snapshot of it.
func snapshotted(t *testing.T, dir string, size int) *Tree {
	tr := newTree(t, dir)
	must(t, tr.Settle())
	do(t, tr, replication.Op{Kind: replication.Create, ID: 2, Parent: 1, Name: "table", Mode: unix.S_IFREG | 0o600},
		replication.Op{Kind: replication.Write, ID: 2, Data: pattern(size, 1)})
	must(t, tr.TakeSnapshot(t.Context()))
	tr.Unsettle()
	return tr
}

func TestOldContentIsDurableBeforeItIsOverwritten(t *testing.T) {
	disk := faultfs.NewExt4(t, 128<<20)
	for i, op := range []replication.Op{
		{Kind: replication.Write, ID: 2, Off: 5000, Data: pattern(9000, 2)},
		{Kind: replication.SetAttr, ID: 2, Valid: replication.ValidSize, Len: 100},
		{Kind: replication.Fallocate, ID: 2, Flags: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, Off: 4096, Len: 8192},
	} {
		dir := fmt.Sprintf("%s/%d", disk.Dir, i)
		tr := snapshotted(t, dir, 50_000)
		want := digest(t, tr, 2)
		must(t, tr.Prepare(op))
		do(t, tr, op)
		disk.Cut(func(path string) bool { return strings.HasSuffix(path, "/table") }, true)
		tr.Close()
		disk.Reboot()
		tr = newTree(t, dir)
		must(t, tr.OpenSnapshot(), tr.Rollback(t.Context(), func() {}))
		if digest(t, tr, 2) != want {
			t.Errorf("the content from before the %v is lost", op.Kind)
		}
		must(t, tr.Close())
	}
}

func TestADamagedSnapshotIsNotRolledBackTo(t *testing.T) {
	disk := scratch(t)
	for _, name := range []string{"blocks", "manifest"} {
		dir := disk + "/" + name
		tr := snapshotted(t, dir, 50_000)
		do(t, tr, replication.Op{Kind: replication.Write, ID: 2, Data: pattern(50_000, 2)})
		must(t, tr.Close())
		path := dir + "/limbo/preserved/" + name
		b, err := os.ReadFile(path)
		must(t, err)
		b[len(b)/2] ^= 1
		must(t, os.WriteFile(path, b, 0o600))
		tr = newTree(t, dir)
		if err = tr.OpenSnapshot(); err == nil {
			err = tr.Rollback(t.Context(), func() {})
		}
		if !errors.Is(err, tree.ErrSnapshotDamaged) {
			t.Errorf("a flipped bit in %s: %v", name, err)
		}
	}
}
