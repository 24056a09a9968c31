package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// hurt is what the storm has done to a host and not made good yet.
type hurt struct {
	frozen, stopped, ended, full, drained bool
}

// order is a command that an operator gave while things broke.
type order struct {
	words string
	done  chan struct{}
	err   error
}

// stormDisk is where each node has a small disk of its own for the volumes.
const stormDisk = "/srv/disk"

// shell runs a line on a host.
func (s *storm) shell(ctx context.Context, host, format string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if h := s.bed.world.Host(host); h == nil || !h.Alive() || s.hurts[host].frozen {
		return "", fmt.Errorf("host %q is down or frozen", host)
	}
	line := fmt.Sprintf(format, args...)
	res, err := s.bed.world.Host(host).Exec(ctx, world.Cmd{Argv: []string{"/bin/sh", "-ec", line}, Env: s.prod.env(host)})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("on %s, %s exited with status %d: %s", host, line, res.Exit, firstLines(string(res.Stderr), 3))
	}
	return string(res.Stdout), err
}

// mountDisk gives a node its disk. The kernel may still be busy to let go of it for a host that died.
func (s *storm) mountDisk(ctx context.Context, host string) error {
	img := filepath.Join(s.bed.world.Host(host).Dir(), "disk.img")
	_, err := s.shell(ctx, host, `n=0
while losetup -n -O BACK-FILE | grep -qF '%[1]s'; do n=$((n+1)); [ $n -lt 200 ]; sleep 0.1; done
[ -e %[1]s ] || { truncate -s 400M %[1]s; mkfs.ext4 -q -m 0 -F %[1]s; }
mkdir -p %[2]s; mount -o loop %[1]s %[2]s`, img, stormDisk)
	return err
}

// off takes the power from a host.
func (s *storm) off(ctx context.Context, host string) error {
	*s.hurts[host] = hurt{full: s.hurts[host].full, drained: s.hurts[host].drained}
	return s.bed.world.Host(host).Die(ctx)
}

// on boots a host: its kernel has another boot id, its disk is mounted, its daemon starts.
func (s *storm) on(ctx context.Context, host string) error {
	h := s.bed.world.Host(host)
	if h.Alive() {
		return nil
	}
	if err := h.Start(ctx); err != nil {
		return err
	}
	s.boots++
	id := filepath.Join(h.Dir(), "boot_id")
	if err := os.WriteFile(id, fmt.Appendf(nil, "%08x-0000-4000-8000-%012d\n", time.Now().Unix(), s.boots), 0o644); err != nil {
		return err
	}
	if _, err := s.shell(ctx, host, "mount --bind %s /proc/sys/kernel/random/boot_id", id); err != nil {
		return err
	}
	if host != witnessHost {
		if err := s.mountDisk(ctx, host); err != nil {
			return err
		}
	}
	s.hurts[host].ended, s.hurts[host].stopped = false, false // signals that came while it was off reached nobody
	return s.prod.spawnDaemon(ctx, host)
}

// signalDaemon sends a signal to the daemon alone.
func (s *storm) signalDaemon(ctx context.Context, host string, sig syscall.Signal) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	switch sig {
	case syscall.SIGSTOP:
		s.hurts[host].stopped = true
	case syscall.SIGCONT:
		s.hurts[host].stopped = false
	case syscall.SIGKILL, syscall.SIGTERM:
		s.hurts[host].ended = true
	}
	return s.prod.signalDaemon(ctx, host, sig)
}

// again starts a daemon that was ended, as systemd does, once it has gone.
func (s *storm) again(ctx context.Context, host string) error {
	if !s.hurts[host].ended || !s.bed.world.Host(host).Alive() {
		return nil
	}
	for end := time.Now().Add(2 * time.Minute); s.runs(ctx, host); {
		if time.Now().After(end) {
			return fmt.Errorf("the daemon on %s did not exit within 2 minutes of being stopped", host)
		}
		if err := s.pass(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	s.hurts[host].ended = false
	return s.prod.spawnDaemon(ctx, host)
}

// runs says whether a host's daemon is there.
func (s *storm) runs(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := s.prod.signalDaemon(ctx, host, 0)
	return err == nil || ctx.Err() != nil
}

func (s *storm) freeze(ctx context.Context, host string, yes bool) error {
	if !s.bed.world.Host(host).Alive() {
		return nil
	}
	s.hurts[host].frozen = yes
	if yes {
		return s.bed.world.Host(host).Freeze(ctx)
	}
	return s.bed.world.Host(host).Thaw(ctx)
}

// fill leaves no room on a node's disk.
func (s *storm) fill(ctx context.Context, host string) error {
	s.hurts[host].full = true
	_, err := s.shell(ctx, host, "dd if=/dev/zero of=%[1]s/fill bs=1M 2>/dev/null || true; dd if=/dev/zero of=%[1]s/fill bs=4k oflag=append conv=notrunc 2>/dev/null || true", stormDisk)
	return err
}

func (s *storm) room(ctx context.Context, host string) error {
	if !s.hurts[host].full || !s.bed.world.Host(host).Alive() {
		return nil
	}
	_, err := s.shell(ctx, host, "rm -f %s/fill", stormDisk)
	s.hurts[host].full = err != nil
	return err
}

// tell gives an operator's command and does not wait for its end.
func (s *storm) tell(ctx context.Context, host string, args ...string) {
	o := &order{words: strings.Join(args, " "), done: make(chan struct{})}
	s.orders = append(s.orders, o)
	prod := s.prod
	if s.hurts[host].frozen { // nobody can type there
		host = otherNode(host)
	}
	go func() {
		defer close(o.done)
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, o.err = prod.command(ctx, host, args...)
	}()
}

// mend makes good whatever is hurt still.
func (s *storm) mend(ctx context.Context) error {
	w := s.bed.world
	errs := []error{w.Heal(ctx)}
	for _, host := range members {
		h := s.hurts[host]
		if !w.Host(host).Alive() {
			errs = append(errs, s.on(ctx, host))
		}
		if h.frozen {
			errs = append(errs, s.freeze(ctx, host, false))
		}
		if h.stopped {
			errs = append(errs, s.signalDaemon(ctx, host, syscall.SIGCONT))
		}
		s.each(host, "volume-server", syscall.SIGCONT)
		errs = append(errs, s.again(ctx, host), s.room(ctx, host))
	}
	for _, o := range s.orders {
		select {
		case <-o.done:
		case <-ctx.Done():
		}
		if o.err != nil {
			s.step.Notes = append(s.step.Notes, o.words+": "+firstLines(o.err.Error(), 2))
		}
	}
	s.orders = nil
	for _, host := range members {
		for end := time.Now().Add(30 * time.Second); s.hurts[host].drained; {
			_, err := s.prod.command(ctx, host, "member", "undrain", host, "--yes")
			s.hurts[host].drained = err != nil
			if err != nil && (time.Now().After(end) || s.pass(ctx, 500*time.Millisecond) != nil) {
				errs = append(errs, err)
				break
			}
		}
	}
	return errors.Join(errs...)
}

// program is a process of a host, with its number as the lab sees it.
type program struct {
	host, kind string
	pid        int
	argv       []string
}

// programs lists the processes of the members.
func (s *storm) programs() (out []program) {
	homes := map[string]string{}
	first := map[int]bool{}
	for _, host := range members {
		pid := s.bed.world.Host(host).PID()
		if home, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid)); err == nil && pid > 0 {
			homes[home], first[pid] = host, true
		}
	}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, d := range dirs {
		pid, err := strconv.Atoi(filepath.Base(d))
		if err != nil || first[pid] {
			continue
		}
		ns, err := os.Readlink(d + "/ns/pid")
		if err != nil || homes[ns] == "" {
			continue
		}
		raw, err := os.ReadFile(d + "/cmdline")
		if argv := strings.Split(strings.TrimRight(string(raw), "\x00"), "\x00"); err == nil && argv[0] != "" {
			out = append(out, program{homes[ns], kindOf(argv), pid, argv})
		}
	}
	return out
}

// kindOf names a process by the word that tells what it is.
func kindOf(argv []string) string {
	for _, w := range argv[1:] {
		switch w {
		case "volume-server", "guard", "run", "service", "ledger", shelfCommand, callServerCommand:
			return w
		}
	}
	return filepath.Base(argv[0])
}

// each sends a signal to all processes of a kind on a host, and says how many there are.
func (s *storm) each(host, kind string, sig syscall.Signal) int {
	n := 0
	for _, p := range s.programs() {
		if p.host == host && p.kind == kind && syscall.Kill(p.pid, sig) == nil {
			n++
		}
	}
	return n
}
