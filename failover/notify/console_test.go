package notify

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/test/tier"
)

// pseudoTerminal returns the screen and the device of a new terminal.
func pseudoTerminal(t *testing.T) (*os.File, string) {
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Skip("no pseudo-terminals: ", err)
	}
	screen := os.NewFile(uintptr(fd), "screen")
	t.Cleanup(func() { screen.Close() })
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	return screen, fmt.Sprintf("/dev/pts/%d", n)
}

func TestAConsoleShowsTheAlarmWithoutControlCharacters(t *testing.T) {
	screen, device := pseudoTerminal(t)
	n := New(Config{Node: "a"})
	n.SetSpec(&cluster.Spec{Alerts: []cluster.AlertSpec{{Name: "screen", Kind: "console", Target: device}}})
	trials := n.Test(t.Context(), "screen", Alarm{Alarm: alarm.Alarm{Code: "held", Object: "db", Severity: "crit", Text: "db is\x1b[2J\nheld", Remedy: "clear it"}})
	if len(trials) != 1 || trials[0].Err != nil {
		t.Fatalf("%+v", trials)
	}
	_ = screen.SetReadDeadline(time.Now().Add(tier.Timeout(30 * time.Second)))
	shown, err := bufio.NewReader(screen).ReadString(';')
	if want := "hanode on a: crit held db: db is [2J held;"; err != nil || !strings.HasSuffix(shown, want) {
		t.Errorf("the console shows %q (%v), want %q", shown, err, want)
	}
}

func TestASuspendedConsoleDoesNotBlockAnAlert(t *testing.T) {
	_, device := pseudoTerminal(t)
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if err := unix.IoctlSetInt(fd, unix.TCXONC, unix.TCOOFF); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := display(ctx, device, new(Message)); err == nil || !strings.Contains(err.Error(), "does not accept output") {
		t.Errorf("got %v", err)
	}
}

func TestAConsoleAlertDoesNotWriteToAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "console")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := told(t, "console", file)
	if b, _ := os.ReadFile(file); err == nil || len(b) > 0 {
		t.Errorf("error %v, and the file has %q", err, b)
	}
}
