package data

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/replication/server"
)

// After a failover the old active's processes begin as standby. They must find the next volume server, and not the socket of one that is on its way out.
func TestNobodyIsReadyForAServerThatIsEnding(t *testing.T) {
	v := &Copy{told: make(chan struct{}), server: &server.Server{}, ending: true}
	soon, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if v.Ready(soon) == nil {
		t.Error("a server that is ending counts as ready")
	}
	v.mu.Lock()
	v.ending = false
	v.changed()
	v.mu.Unlock()
	if err := v.Ready(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestStatusSaysWhyThereIsNoVolumeServerWhileItsStartFails(t *testing.T) {
	v := &Copy{why: "its header is damaged"}
	if got := v.Unopened(); got != "" {
		t.Errorf("nothing has failed yet: %q", got)
	}
	v.since = time.Now()
	if got := v.Unopened(); got != "its data cannot be opened: its header is damaged" {
		t.Errorf("%q", got)
	}
	v.server = &server.Server{}
	if got := v.Unopened(); got != "" {
		t.Errorf("there is one: %q", got)
	}
}

// The next start of the server, which fails like those before, may be many seconds away.
func TestAGrantWaitsNoLongerThanItMustForAVolumeServerThatCannotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &Copy{told: make(chan struct{}), why: "its header is damaged", since: time.Now()}
		began := time.Now()
		_, err := v.promote(t.Context(), 1, func() bool { return true })
		if took := time.Since(began); err == nil || err.Error() != v.why || took > startsFor+time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
