package archive

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/internal/base/sockets"
)

// Listen creates a Unix socket, in place of any earlier one. Its directory must be accessible only to root.
func Listen(path string) (_ net.Listener, err error) {
	if n := sockets.Simulated(); n != nil {
		return n.Listen(path)
	}
	var l *net.UnixListener
	err = withShortPath(path, func(short string) error {
		os.Remove(short) // if it stays, the next call reports why
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: short, Net: "unix"})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false)
	return l, nil
}

// Dial connects to a socket that Listen has created.
func Dial(ctx context.Context, path string) (c net.Conn, err error) {
	if n := sockets.Simulated(); n != nil {
		return n.Dial(ctx, net.Dialer{}, path)
	}
	err = withShortPath(path, func(short string) error {
		c, err = new(net.Dialer).DialContext(ctx, "unix", short)
		return err
	})
	return c, err
}

// withShortPath works around the limit of 107 bytes on the address of a socket.
func withShortPath(path string, use func(string) error) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return use(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}
