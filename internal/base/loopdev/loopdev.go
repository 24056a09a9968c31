// Package loopdev attaches files to loop devices that cannot leak.
package loopdev

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const controlPath = "/dev/loop-control"

// Available returns why no loop device can be attached, or nil.
func Available() error {
	control, err := os.OpenFile(controlPath, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return control.Close()
}

// Attach returns a free loop device with the given configuration. The kernel detaches the device when
// the returned file is closed and nothing is mounted from it, so a killed process leaks none.
func Attach(config unix.LoopConfig) (*os.File, error) {
	control, err := os.OpenFile(controlPath, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config.Info.Flags |= unix.LO_FLAGS_AUTOCLEAR
	// Another process can take the free device first, for example when all volume servers start at once.
	const attempts = 1000
	for range attempts {
		var loop *os.File
		if loop, err = openFree(control); err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if err != unix.EBUSY {
			break
		}
	}
	return nil, os.NewSyscallError("LOOP_CONFIGURE", err)
}

func openFree(control *os.File) (*os.File, error) {
	n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, os.NewSyscallError("LOOP_CTL_GET_FREE", err)
	}
	return os.OpenFile("/dev/loop"+strconv.Itoa(n), os.O_RDWR, 0)
}
