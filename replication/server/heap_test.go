package server

import (
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Reads past the kernel's cache come in every size: the buffers of all sizes would take a GiB together.
func TestReadsOfEverySizeDoNotFillTheMemory(t *testing.T) {
	_, a, _ := quietWorld(t)
	f, err := os.OpenFile(a.base+"/mnt/f", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 4 << 20
	if _, err := f.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for reader := range uint64(8) {
		random := rand.New(rand.NewPCG(1, reader))
		all.Go(func() {
			b := make([]byte, 1<<20)
			for range 300 {
				n := 1 + random.IntN(len(b))
				if _, err := f.ReadAt(b[:n], random.Int64N(size-int64(n))); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if most := memoryOf(t, a)["VmHWM:"]; most > 320<<10 {
		t.Errorf("the volume server took %d MiB", most>>10)
	}
}

// A process that needs more than the usual limit gets it, or the garbage collector would use all its time.
func TestTheHeapLimitFollowsLiveMemoryAndIgnoresPools(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		const size = 16 << 20
		var pool sync.Pool
		debug.FreeOSMemory()
		debug.FreeOSMemory()
		used := make([]byte, size)
		pool.Put(new([size]byte))
		live := runtimeBytes("/gc/heap/live") + size
		least := runtimeBytes("/memory/classes/total") - runtimeBytes("/memory/classes/heap/released") + size/2
		go boundHeap(t.Context(), least, time.Second)
		synctest.Wait()
		wantEqual(t, "the first limit", debug.SetMemoryLimit(-1), least)
		pass(time.Second)
		if got, want := debug.SetMemoryLimit(-1), max(least, least/2+2*live); got < want-size/4 || got > want+size/4 {
			t.Errorf("with %d bytes in use, the limit is %d, want about %d", live, got, want)
		}
		wantEqual(t, "the pooled buffer", pool.Get(), nil)
		runtime.KeepAlive(used)
	})
}
