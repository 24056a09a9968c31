package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/user"
	"runtime"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// credentials are the effective IDs and the capabilities of a thread.
type credentials struct {
	uid, gid uintptr
	header   unix.CapUserHeader
	caps     [2]unix.CapUserData
}

// assume changes the calling thread only, unlike syscall.Setresuid. The real and saved IDs stay 0, so the change can be undone. Because of
// nosplit, the Go runtime does not run on this thread between the calls, when it has no capabilities.
//
//go:nosplit
func (c *credentials) assume() syscall.Errno {
	const keep = ^uintptr(0)
	_, _, group := syscall.RawSyscall(unix.SYS_SETRESGID, keep, c.gid, keep)
	_, _, user := syscall.RawSyscall(unix.SYS_SETRESUID, keep, c.uid, keep)
	_, _, caps := syscall.RawSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&c.header)), uintptr(unsafe.Pointer(&c.caps)), 0)
	switch {
	case group != 0:
		return group
	case user != 0:
		return user
	}
	return caps
}

// DialAs connects to a Unix socket as the named user, if the daemon runs as root.
func DialAs(ctx context.Context, name, path string) (net.Conn, error) {
	return dialLocallyAs(name, new(net.Dialer).DialContext)(ctx, "unix", path)
}

// dialAs connects to a Unix socket as a user: the kernel tells the server who the connecting thread was (SO_PEERCRED).
//
// The thread keeps CAP_IPC_LOCK. The daemon locks all future mappings, and the Go runtime may need one on any thread. Without the capability,
// that mapping would count against RLIMIT_MEMLOCK, and the runtime exits if it fails.
func dialAs(ctx context.Context, u *user.User, path string) (net.Conn, error) {
	uid, err := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	type result struct {
		c   net.Conn
		err error
	}
	done := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // unless it is unlocked below, the thread exits with this goroutine
		own := credentials{uid: uintptr(unix.Geteuid()), gid: uintptr(unix.Getegid()), header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}
		if err := unix.Capget(&own.header, &own.caps[0]); err != nil {
			done <- result{nil, fmt.Errorf("cannot read the capabilities of the daemon: %w", err)}
			return
		}
		other := own
		other.uid, other.gid = uintptr(uid), uintptr(gid)
		other.caps[0].Effective, other.caps[1].Effective = own.caps[0].Effective&(1<<unix.CAP_IPC_LOCK), 0
		var r result
		if e := other.assume(); e != 0 {
			r.err = fmt.Errorf("cannot switch to user %s: %w", u.Username, e)
		} else {
			r.c, r.err = new(net.Dialer).DialContext(ctx, "unix", path)
		}
		if own.assume() == 0 {
			runtime.UnlockOSThread()
		}
		done <- r
	}()
	r := <-done
	return r.c, r.err
}
