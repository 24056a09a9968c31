package nstest

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// Unmount waits until the mount at dir is no longer in use, and unmounts it. It returns EBUSY after tier.Hang, so a leaked
// descriptor still fails the test.
//
// A mount can be busy after a test has closed all its files. A process that reads /proc/PID/fdinfo holds the file during that
// read, and every volume abort reads it for all processes. A child process also holds its parent's files until it calls exec.
func Unmount(dir string) error {
	const pause = 5 * time.Millisecond
	for waited := time.Duration(0); ; waited += pause {
		if err := unix.Unmount(dir, 0); err != unix.EBUSY || waited >= tier.Hang {
			return err
		}
		interval := unix.NsecToTimespec(pause.Nanoseconds())
		_ = unix.Nanosleep(&interval, nil) // time.Sleep takes no real time in a synctest bubble
	}
}
