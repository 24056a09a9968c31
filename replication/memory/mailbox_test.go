package memory_test

import (
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory/region"
)

// Requests and responses alternate between the mailbox and the socket, depending on timing. Each must arrive exactly once.
func TestRecordsKeepTheirOrderThroughTheMailboxAndTheSocket(t *testing.T) {
	_, a, _ := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	var others sync.WaitGroup
	others.Go(func() {
		for range 200 {
			if err := app.Heartbeat(); err != nil {
				t.Error(err)
			}
		}
	})
	const records = 600
	for i := range records {
		record := make([]byte, 1+i%50/49*5000) // some do not fit in the mailbox
		var err error
		if record[0] = byte(i); i%7 == 0 {
			_, err = r.StartAppend(record)
		} else {
			err = r.Append(record)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	others.Wait()
	n := 0
	err := r.Replay(func(record []byte) error {
		if record[0] != byte(n) {
			t.Errorf("record %d starts with %d", n, record[0])
		}
		n++
		return nil
	})
	if err != nil || n != records {
		t.Errorf("%d of %d records, %v", n, records, err)
	}
}

func TestNobodyPollsForAnIdleRegion(t *testing.T) {
	tier.Timing(t)
	_, a, _ := pair(t)
	r := open(t, dial(t, a), "calls", region.Options{Size: 4096})
	for i := range uint64(200) {
		put(r, 0, i+1)
		if err := r.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	runtime.GC()
	least := time.Hour
	for try := 0; try < 20 && least > 10*time.Millisecond; try++ {
		before := cpuOf(t, os.Getpid())
		time.Sleep(100 * time.Millisecond) // the period that is measured
		least = min(least, cpuOf(t, os.Getpid())-before)
	}
	if least > 10*time.Millisecond {
		t.Errorf("the application and both servers used %v of CPU time in 100 ms", least)
	}
}
