package member

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/cluster/raft"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// The member list is saved by goroutines that may be scheduled at any time, even after Run has returned.
func TestAStoppedMemberHasFinishedWriting(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := single(t)
		m := a.m
		m.unsaved.Store(&roster{peers: []Peer{{Name: "b"}}})
		a.stop()
		if m.unsaved.Load() != nil {
			t.Error("the member stopped without saving its member list")
		}

		file := filepath.Join(a.dir, "peers.json")
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		m.savePeers()
		m.savePast()
		if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a stopped member wrote to its state directory: %v", err)
		}
	})
}

func TestAMemberDoesNotWaitLongForAHungDisk(t *testing.T) {
	m := &Member{log: slog.New(slog.DiscardHandler)}
	if got := m.saveTimeout(nil); got != finalSaveTimeout {
		t.Errorf("a healthy member waits %v", got)
	}
	m.onAlarm(raft.Alarm{Kind: raft.AlarmHopeless})
	if got := m.saveTimeout(nil); got != finalSaveTimeoutFailed {
		t.Errorf("a member whose disk hangs waits %v", got)
	}
	m.onAlarm(raft.Alarm{Kind: raft.AlarmRecovered})
	if got := m.saveTimeout(nil); got != finalSaveTimeout {
		t.Errorf("a member whose disk has recovered waits %v", got)
	}
}
