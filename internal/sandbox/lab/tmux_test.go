package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func needsTmux(t *testing.T) {
	t.Helper()
	if os.Getenv("HANODE_TERMINAL") == "" {
		t.Skip("takes minutes: make test-terminal")
	}
	if _, err := exec.LookPath("tmux"); err != nil {
		t.Skip("needs tmux")
	}
}

// pane is a shell in an 80 x 24 terminal, on a tmux server of its own.
type pane struct {
	*testing.T
	dir string
}

func openPane(t *testing.T) *pane {
	t.Helper()
	dir, err := os.MkdirTemp("", "tmux") // t.TempDir is too long for a socket
	must(t, err)
	c := &pane{t, dir}
	t.Cleanup(func() {
		_ = c.command("kill-server").Run() // it may not have started
		os.RemoveAll(dir)
	})
	c.tmux("new-session", "-d", "-x", "80", "-y", "24", "-c", dir, "env", "PS1=shell$ ", "/bin/sh")
	c.tmux("pipe-pane", "-O", "cat >> "+filepath.Join(dir, "output"))
	c.sees("shell$")
	return c
}

func (c *pane) command(args ...string) *exec.Cmd {
	cmd := exec.Command("tmux", append([]string{"-u", "-S", filepath.Join(c.dir, "socket"), "-f", os.DevNull}, args...)...)
	cmd.Env = []string{"PATH=" + programs(c.T) + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "LANG=C.UTF-8", "SSH_TTY=/dev/pts/0"}
	return cmd
}

func (c *pane) tmux(args ...string) string {
	c.Helper()
	out, err := c.command(args...).CombinedOutput()
	if err != nil {
		c.Fatalf("tmux %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// press sends keys by their names in tmux. Any other word is typed as text.
func (c *pane) press(keys ...string) {
	c.Helper()
	c.tmux(append([]string{"send-keys", "--"}, keys...)...)
}

// text is the screen as one line, so that a sentence is found wherever it wraps.
func (c *pane) text() string {
	return strings.Join(strings.Fields(c.tmux("capture-pane", "-p")), " ")
}

func (c *pane) reaches(within time.Duration, ok func(text string) bool) bool {
	for end := time.Now().Add(within); !ok(c.text()); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// await waits for a screen, and returns how long that took.
func (c *pane) await(what string, within time.Duration, ok func(text string) bool) time.Duration {
	c.Helper()
	began := time.Now()
	if !c.reaches(within, ok) {
		c.Fatalf("the screen does not show %s within %v:\n%s", what, within, c.tmux("capture-pane", "-p"))
	}
	return time.Since(began).Round(10 * time.Millisecond)
}

func screenWith(texts []string) func(string) bool {
	return func(screen string) bool {
		return !slices.ContainsFunc(texts, func(want string) bool { return !strings.Contains(screen, want) })
	}
}

func (c *pane) sees(texts ...string) time.Duration {
	c.Helper()
	return c.await(fmt.Sprintf("%q", texts), time.Minute, screenWith(texts))
}

// shows is like sees, but it writes the screen to the log, and the test continues after a failure.
func (c *pane) shows(texts ...string) {
	c.Helper()
	if !c.reaches(30*time.Second, screenWith(texts)) {
		c.Errorf("the screen does not show %q", texts)
	}
	c.Logf("\n%s", c.tmux("capture-pane", "-p"))
}

func (c *pane) hasGreen() bool { return strings.Contains(c.tmux("capture-pane", "-p", "-e"), "[32m") }

// sent returns how many bytes the terminal has received.
func (c *pane) sent() int64 {
	c.Helper()
	info, err := os.Stat(filepath.Join(c.dir, "output"))
	must(c.T, err)
	return info.Size()
}

// cost measures what the terminal receives in a period after some keys, and fails above a limit.
func (c *pane) cost(what string, period time.Duration, limit int64, keys ...string) {
	c.Helper()
	before := c.sent()
	if len(keys) > 0 {
		c.press(keys...)
	}
	time.Sleep(period)
	n := c.sent() - before
	c.Logf("%s: %d bytes in %v (limit %d)", what, n, period, limit)
	if n == 0 || n > limit {
		c.Errorf("%s: the terminal received %d bytes, want 1 to %d", what, n, limit)
	}
}

// confirm confirms the plan in the open dialog and waits for the result. Like an operator, it plans again if the cluster has changed meanwhile.
func (c *pane) confirm(verb string) {
	c.Helper()
	for range 5 {
		c.shows("> [ Cancel ] [ " + verb + " ]")
		c.press("Right", "Enter")
		c.await("a result", 3*time.Minute, func(screen string) bool { return strings.Contains(screen, "Enter close") })
		if c.shows(); !strings.Contains(c.text(), "FAILED") {
			c.press("Enter")
			c.sees("1:Services")
			return
		}
		c.press("r")
	}
	c.Fatalf("%s failed five times", verb)
}
