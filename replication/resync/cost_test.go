package resync

import (
	"runtime"
	"testing"

	"github.com/hanode/hanode/replication"
)

// largeFile returns a tree with one file of so many MiB.
func largeFile(t *testing.T, dir string, mib int) *Tree {
	tr := newTree(t, dir)
	must(t, tr.Settle())
	do(t, tr, replication.Op{Kind: replication.Create, ID: 2, Parent: 1, Name: "f", Mode: fileMode})
	for i := range mib {
		do(t, tr, replication.Op{Kind: replication.Write, ID: 2, Off: int64(i) << 20, Data: pattern(1<<20, byte(i))})
	}
	return tr
}

func TestAFirstCopyReusesItsBuffers(t *testing.T) {
	const mib = 128
	disk := scratch(t)
	from, to := largeFile(t, disk+"/a", mib), newTree(t, disk+"/b")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := resync(t, from, to, SourceOptions{}, TargetOptions{Full: true})
	runtime.ReadMemStats(&after)
	must(t, err, to.Settle())
	if got := (after.TotalAlloc - before.TotalAlloc) >> 20; got > mib*3/4 {
		t.Errorf("copying %d MiB allocated %d MiB", mib, got)
	}
	equal(t, from, to)
}
