package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
)

// lastActive maps the name of a unit to its main process, if the last answer to IsActive had one.
var lastActive sync.Map

type mainProcess struct {
	pid    int
	cgroup string // the content of /proc/PID/cgroup, which tells it from a later process with the same pid
}

func processOf(pid int) mainProcess {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return mainProcess{pid, string(b)}
}

// IsActive is the check of a unit. It succeeds while the unit is active or reloading, like systemctl is-active.
// While systemd does not answer, it succeeds as long as the last known main process runs. If none is known, the error is ErrNoAnswer.
func IsActive(ctx context.Context, name string) (string, error) {
	s, err := Look(ctx, name)
	if last, ok := lastActive.Load(name); ok && errors.Is(err, ErrNoAnswer) {
		p := last.(mainProcess)
		if processOf(p.pid) != p || hasExited(p.pid) {
			return "", fmt.Errorf("the main process of %s has exited, and systemd is not responding", name)
		}
		return fmt.Sprintf("the main process of %s is running, but systemd is not responding", name), nil
	}
	lastActive.Delete(name)
	switch {
	case err != nil:
		return "", err
	case s.Load != "loaded":
		return "", fmt.Errorf("%s is %s", name, s.Load)
	case !s.running():
		return "", fmt.Errorf("%s is %s (%s)", name, s.Active, s.Sub)
	}
	if s.Main != 0 {
		lastActive.Store(name, processOf(s.Main))
	}
	return fmt.Sprintf("%s is %s (%s)", name, s.Active, s.Sub), nil
}

// hasExited also recognizes a zombie, which stays for as long as process 1 hangs.
func hasExited(pid int) bool {
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return errors.Is(err, os.ErrNotExist)
}
