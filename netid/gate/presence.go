package gate

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// A gate outlives its daemon, and may outlive the name that the daemon had: a machine that joins a cluster anew is
// another node. Such a gate would stay shut for ever, with addresses that the next gate opens. So each running daemon is
// present in its network namespace by a socket with the tag of its gate as abstract name, which the kernel takes away
// with the process. A gate without one is taken over by whoever starts next. A daemon of a version that is not
// present in this way, and still runs beside, puts its gate back at its next look.

// presenceName is the abstract address of a gate's daemon.
func presenceName(tag string) *unix.SockaddrUnix {
	return &unix.SockaddrUnix{Name: "@hanode-gate/" + tag}
}

func presenceSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, fmt.Errorf("cannot open a socket: %w", err)
	}
	return fd, nil
}

// bePresent makes this process the daemon of a gate until the descriptor is closed. Where another one has the name, that one says the same.
func bePresent(tag string) (int, error) {
	fd, err := presenceSocket()
	if err != nil {
		return -1, err
	}
	if err := unix.Bind(fd, presenceName(tag)); err != nil && !errors.Is(err, unix.EADDRINUSE) {
		unix.Close(fd)
		return -1, fmt.Errorf("cannot register as the owner of gate %s: %w", tag, err)
	}
	return fd, nil
}

// abandoned says that no daemon is present for a gate. In doubt there is one.
func abandoned(tag string) bool {
	fd, err := presenceSocket()
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return errors.Is(unix.Connect(fd, presenceName(tag)), unix.ECONNREFUSED)
}

const (
	tagBegins   = "hg1_"
	tablePrefix = "hanode_"
)

// tagOfProgram is the tag in the name of a gate's program; see loadPrograms.
func tagOfProgram(name string) (tag string, ok bool) {
	tag, _, ok = strings.Cut(strings.TrimPrefix(name, tagBegins), "_")
	return tagBegins + tag, ok && strings.HasPrefix(name, tagBegins)
}

// tagOfTable is the tag in the name of a gate's nftables tables.
func tagOfTable(name string) (tag string, ok bool) {
	tag, ok = strings.CutPrefix(name, tablePrefix)
	return tag, ok && strings.HasPrefix(tag, tagBegins)
}
