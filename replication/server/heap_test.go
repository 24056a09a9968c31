package server

import (
	"context"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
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

// A process that really needs more than the usual bound gets it: else the collector would do nothing else.
func TestTheBoundOfTheHeapFollowsWhatIsInUse(t *testing.T) {
	const least = 64 << 20
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	before := debug.SetMemoryLimit(-1)
	go func() { defer close(ended); boundHeap(ctx, least, time.Millisecond) }()
	defer func() { stop(); <-ended; debug.SetMemoryLimit(before) }()
	used := make([]byte, 2*least)
	for end := time.Now().Add(tier.Timeout(20 * time.Second)); debug.SetMemoryLimit(-1) < 4*least; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("with %d MiB in use the limit is %d MiB", len(used)>>20, debug.SetMemoryLimit(-1)>>20)
		}
	}
	runtime.KeepAlive(used)
}
