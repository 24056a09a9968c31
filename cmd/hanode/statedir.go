package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// daemonStateDir returns the state directory of the daemon that listens on a socket, from its command line.
// It returns the default if it cannot tell.
func daemonStateDir(socket string) string {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return dataDir
	}
	defer conn.Close()
	var peer *unix.Ucred
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { peer, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	}
	if peer == nil {
		return dataDir
	}
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", peer.Pid))
	_, rest, found := strings.Cut(strings.ReplaceAll(string(line), "\x00--data=", "\x00--data\x00"), "\x00--data\x00")
	if !found {
		return dataDir
	}
	dir, _, _ := strings.Cut(rest, "\x00")
	if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", peer.Pid)); err == nil && !filepath.IsAbs(dir) {
		return filepath.Join(cwd, dir)
	}
	return dir
}
