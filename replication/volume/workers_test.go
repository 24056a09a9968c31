package volume_test

import (
	"fmt"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/replication/volume"
	"github.com/hanode/hanode/replication/volume/voltest"
)

// countedSync is a log whose Sync waits for a value from release.
type countedSync struct {
	voltest.Accept
	entered atomic.Int32
	release chan struct{}
}

func (l *countedSync) Sync() error {
	l.entered.Add(1)
	<-l.release
	return nil
}

// The first round starts workers, and the later ones must also resume those that were kept as spares.
func TestWaitingRequestsNeverUseUpTheWorkers(t *testing.T) {
	const clients = 40 // more than the readers and spares of any machine
	log := &countedSync{release: make(chan struct{})}
	m := mount(t, log, volume.Active)
	defer close(log.release)
	for range 3 {
		log.entered.Store(0)
		var commands []*exec.Cmd
		for i := range clients {
			cmd := exec.Command("dd", "if=/dev/zero", fmt.Sprintf("of=%s/%d", m.dir, i), "count=1", "conv=fsync")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			commands = append(commands, cmd)
		}
		eventually(t, "every fsync reaches the log", func() bool { return log.entered.Load() == clients })
		for range clients {
			log.release <- struct{}{}
		}
		for _, cmd := range commands {
			if err := finishes(t, "fsync", cmd); err != nil {
				t.Fatal(err)
			}
		}
	}
}
