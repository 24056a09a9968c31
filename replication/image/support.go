package image

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/loopdev"
)

// toolDirs are searched for e2fsprogs. The daemon and the volume server have different values of PATH, and must find the same programs.
var toolDirs = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/run/current-system/sw/bin"}

// ErrNoTool means that a program of e2fsprogs is missing.
var ErrNoTool = errors.New("e2fsprogs is not installed")

func findTool(name string) (string, error) {
	for _, dir := range toolDirs {
		if path := filepath.Join(dir, name); unix.Access(path, unix.X_OK) == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w (%s was not found)", ErrNoTool, name)
}

// Supported returns why this machine cannot mount an image, or nil.
func Supported() error {
	if err := loopdev.Available(); err != nil {
		return fmt.Errorf("no loop device is available: %w", err)
	}
	for _, name := range []string{"mke2fs", "e2fsck"} {
		if _, err := findTool(name); err != nil {
			return err
		}
	}
	return nil
}

// Privileged reports whether this process has CAP_SYS_RESOURCE, which the kernel requires for MarkIOFlusher and for growing a mounted file system.
func Privileged() bool {
	var data [2]unix.CapUserData
	return unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0]) == nil && data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// MarkIOFlusher keeps memory reclaim in this process from waiting for the dirty pages of an image, which only this process can write.
// A standby needs it too, because two nodes that serve one image each would otherwise wait for each other.
func MarkIOFlusher() error {
	if _, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0); errno != 0 {
		return os.NewSyscallError("PR_SET_IO_FLUSHER", errno)
	}
	return nil
}
