package launch

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// setHostname moves the calling thread, which is about to execute the program, into a new UTS namespace with this name.
func setHostname(name string) error {
	if name == "" {
		return nil
	}
	if err := unix.Unshare(unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("cannot create a UTS namespace for hostname = %q: %w (the daemon needs CAP_SYS_ADMIN, and its unit must not set RestrictNamespaces)", name, err)
	}
	if err := unix.Sethostname([]byte(name)); err != nil {
		return fmt.Errorf("cannot set hostname = %q: %w (the daemon's unit must not set ProtectHostname)", name, err)
	}
	return nil
}
