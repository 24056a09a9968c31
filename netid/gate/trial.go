package gate

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ErrNotTried says that Try could not test the kernel, usually for lack of privileges.
var ErrNotTried = errors.New("cannot create a network namespace for the test")

// Try arms a gate in a temporary network namespace and returns its form. The machine's own interfaces
// and a running daemon's gate are not touched.
func Try(form Form) (armed Form, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // unless it returns to its namespace, the thread ends with this goroutine
		home, e := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if e == nil {
			defer unix.Close(home)
			e = unix.Unshare(unix.CLONE_NEWNET)
		}
		if e != nil {
			err = fmt.Errorf("%w: %w", ErrNotTried, e)
			return
		}
		armed, err = tryHere(form)
		if unix.Setns(home, unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	<-done
	return armed, err
}

func tryHere(form Form) (Form, error) {
	if err := netlink.LinkSetUp(linkOf(loopback)); err != nil {
		return "", fmt.Errorf("%w: %w", ErrNotTried, err)
	}
	g, err := Open(Config{Form: form, Name: "trial"})
	if err != nil {
		return "", err
	}
	armed := g.Form()
	_ = g.Remove() // whatever remains goes with the namespace
	return armed, nil
}
