package resync

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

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

func TestAFirstCopyAllocatesLittle(t *testing.T) {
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

func TestAFirstCopyLeavesLittleForTheFinalSync(t *testing.T) {
	const mib = 8
	from, dir := largeFile(t, scratch(t)+"/a", mib), t.TempDir()
	var fs unix.Statfs_t
	if must(t, unix.Statfs(dir, &fs)); fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("needs a temporary directory on ext4 or XFS")
	}
	to := newTree(t, dir+"/b")
	_, err := resync(t, from, to, SourceOptions{}, TargetOptions{Full: true})
	must(t, err)
	f, err := os.Open(dir + "/b/tree/f")
	must(t, err)
	defer f.Close()
	var pages unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
		t.Skipf("needs cachestat (Linux 6.5): %v", err)
	}
	if dirty := int(pages.Dirty) * os.Getpagesize(); dirty > mib<<20/2 {
		t.Errorf("the writeback of %d KiB of %d MiB has not started", dirty>>10, mib)
	}
}
