package memory_test

import (
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory/region"
)

// The thread that took a question reads the acknowledgement itself. It must not be deaf to the application meanwhile.
func TestAnApplicationIsHeardWhileItsCheckpointIsUnderWay(t *testing.T) {
	_, a, b := pair(t)
	app := dial(t, a)
	r := open(t, app, "calls", region.Options{Size: 4096})
	for round := range 20 {
		for i := range 50 { // quick ones, each read by who waits for it
			put(r, 0, uint64(round*50+i+1))
			if err := r.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		b.files.Store(0) // images wait for their files: no acknowledgement comes
		put(r, 8, uint64(round+1))
		h, err := r.Start()
		if err != nil {
			t.Fatal(err)
		}
		beat := make(chan error, 1)
		go func() { beat <- app.Heartbeat() }()
		select {
		case err := <-beat:
			if err != nil {
				t.Fatal(err)
			}
		case <-time.After(tier.Timeout(10 * time.Second)):
			t.Fatal("a heartbeat is not answered while a checkpoint waits for the standby")
		}
		b.files.Store(1 << 40)
		if _, err := h.Wait(); err != nil {
			t.Fatal(err)
		}
	}
}
