package power

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Watchdog is an open watchdog device. It resets the machine unless Feed is called within its timeout. That includes the time after this
// process has died.
type Watchdog struct {
	fd      int           // not an os.File, whose finalizer would close it
	Timeout time.Duration // as the driver has rounded it
}

// CheckWatchdog reports whether a path is a watchdog device. It does not open the device, because that would start it.
func CheckWatchdog(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	major, minor := unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev))
	class, _ := os.Readlink(fmt.Sprintf("/sys/dev/char/%d:%d/subsystem", major, minor))
	const miscMajor, watchdogMinor = 10, 130
	if st.Mode&unix.S_IFMT != unix.S_IFCHR || filepath.Base(class) != "watchdog" && (major != miscMajor || minor != watchdogMinor) {
		return fmt.Errorf("%s is not a watchdog device", path)
	}
	return nil
}

// OpenWatchdog starts a watchdog.
func OpenWatchdog(path string, timeout time.Duration) (*Watchdog, error) {
	if err := CheckWatchdog(path); err != nil {
		return nil, err
	}
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("another program uses %s, such as systemd with RuntimeWatchdogSec", path)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	w, seconds := &Watchdog{fd: fd}, int((timeout+time.Second-1)/time.Second)
	if err = unix.IoctlSetPointerInt(fd, unix.WDIOC_SETTIMEOUT, seconds); err == nil {
		var actual uint32
		actual, err = unix.IoctlGetUint32(fd, unix.WDIOC_GETTIMEOUT)
		w.Timeout = time.Duration(actual) * time.Second
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s does not accept a timeout of %d s: %w", path, seconds, err), w.Stop())
	}
	return w, nil
}

// Feed restarts the timer.
func (w *Watchdog) Feed() error {
	_, err := unix.Write(w.fd, []byte{0})
	return err
}

// Stop turns the watchdog off, unless its driver was loaded with nowayout.
func (w *Watchdog) Stop() error {
	_, err := unix.Write(w.fd, []byte("V")) // "magic close"
	return errors.Join(err, unix.Close(w.fd))
}
