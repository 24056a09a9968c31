package notify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// display writes the alarm to a terminal. It never waits for a carrier, and gives up at the end of ctx if the terminal's output is suspended.
func display(ctx context.Context, device string, m *Message) error {
	fd, err := unix.Open(device, unix.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("cannot open %s: %w", device, err)
	}
	f := os.NewFile(uintptr(fd), device)
	defer f.Close()
	if _, err := unix.IoctlGetTermios(fd, unix.TCGETS); err != nil {
		return fmt.Errorf("%s is not a terminal; specify a device such as /dev/console", device)
	}
	defer context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Now()) })()
	// A console may be in raw mode, so the lines end with a carriage return.
	_, err = fmt.Fprintf(f, "\r\n%s hanode on %s: %s\r\n", time.Now().Format(time.Stamp), m.Node, m.sentence())
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%s does not accept output; check its flow control, or press Ctrl+Q on it", device)
	}
	return err
}
