package launch

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// A program that is not root's keeps capabilities over its exec when they are ambient (capabilities(7)). All of this is the thread's, which is the one that calls exec.

// keepCaps is called before root becomes another user, which takes them all away otherwise.
func keepCaps(caps []int) error {
	if len(caps) == 0 {
		return nil
	}
	if err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("cannot retain capabilities: %w", err)
	}
	return nil
}

// raiseCaps is called after that: the program has these, and no others.
func raiseCaps(caps []int) error {
	if len(caps) == 0 {
		return nil
	}
	var data [2]unix.CapUserData
	for _, c := range caps {
		data[c/32].Permitted |= 1 << (c % 32)
	}
	for i := range data {
		data[i].Effective, data[i].Inheritable = data[i].Permitted, data[i].Permitted
	}
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0]); err != nil {
		return fmt.Errorf("cannot grant capabilities that the daemon does not have: %w", err)
	}
	for _, c := range caps {
		if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, uintptr(c), 0, 0); err != nil {
			return fmt.Errorf("cannot grant capability %d: %w", c, err)
		}
	}
	return nil
}
