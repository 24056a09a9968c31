package shop

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestOperations(t *testing.T) {
	t.Run("fails", (*testing.T).Fail)
	t.Run("a (negative) price", func(t *testing.T) {
		if Check(-1) == nil || os.WriteFile("in-the-module", nil, 0o600) == nil {
			t.Fail()
		}
	})
}

// It leaves a process and a mount behind.
func TestFinish(t *testing.T) {
	if exec.Command("sleep", "1000").Start() != nil || syscall.Mount("tmpfs", "/var/tmp", "tmpfs", 0, "") != nil {
		t.Fail()
	}
	done := make(chan int)
	Finish(done, nil)
	select {
	case <-done:
	case <-time.After(time.Hour):
	}
}

func TestChild(t *testing.T) {
	if len(os.Environ()) == 0 {
		InChild()
		syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	child := exec.Command("/proc/self/exe", "-test.run=TestChild")
	child.Env = []string{}
	if out, _ := child.CombinedOutput(); string(out) != "sold\n" {
		t.Fail()
	}
}

func TestFails(t *testing.T) {
	t.Error(OnlyInAFailingTest(func() error { return os.ErrClosed }))
}
