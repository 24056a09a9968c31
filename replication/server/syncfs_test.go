package server

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestSyncfsReturnsOnlyWhenTheStandbyHasTheFile(t *testing.T) {
	w, a, b := quietWorldOf(t, "sync-on-fsync")
	if why := w.statusOf(a).Volumes[0].NoSyncfs; why != "" {
		t.Skipf("syncfs does not reach a volume here: %s", why) // package volume tests that it does where it can
	}
	standby := b.srv.Pid()
	b.suspend(t)
	defer syscall.Kill(standby, syscall.SIGCONT)
	if err := os.WriteFile(a.base+"/mnt/f", []byte("synced"), 0o600); err != nil {
		t.Fatal(err)
	}
	written := w.statusOf(a).Pos.Seq
	done := make(chan error, 1)
	go func() { done <- exec.Command("sync", "-f", a.base+"/mnt").Run() }()
	within(t, "the active makes its own journal durable", func() bool { return len(done) > 0 || w.statusOf(a).Durable >= written })
	select {
	case err := <-done:
		t.Fatalf("sync -f returned (%v) while the standby was stopped", err)
	case <-time.After(200 * time.Millisecond):
	}
	syscall.Kill(standby, syscall.SIGCONT)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	w.kill(a)
	if durable := w.statusOf(b).Durable; durable < written {
		t.Errorf("the standby's journal is durable up to %d, and the file ends at %d", durable, written)
	}
	w.promote(b, false)
	if got, err := os.ReadFile(b.base + "/mnt/f"); string(got) != "synced" {
		t.Errorf("the new active has %q: %v", got, err)
	}
}
