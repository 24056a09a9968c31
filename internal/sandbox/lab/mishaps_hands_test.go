package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// both stands for both nodes.
const both = ""

func (x *trial) nodes(host string) []string {
	if host == both {
		return []string{nodeA, nodeB}
	}
	return []string{host}
}

// sh runs a line on a node, or on both.
func (x *trial) sh(host, format string, args ...any) {
	for _, h := range x.nodes(host) {
		_, err := x.shell(x.ctx, h, "%s", x.here(fmt.Sprintf(format, args...)))
		x.must(err)
	}
}

// manner says how a program of the service behaves from its next start on: a line of shell that comes before it. The programs are "", question and hook.
func (x *trial) manner(host, program, line string) {
	if program != "" {
		program += "."
	}
	for _, h := range x.nodes(host) {
		path := filepath.Join(x.bed.world.Host(h).Dir(), "srv", x.lane.name, program+"manner")
		x.must(os.WriteFile(path+".new", []byte(x.here(line)+"\n"), 0o755))
		x.must(os.Rename(path+".new", path))
	}
}

// mended puts the service's programs back.
func (x *trial) mended() {
	for _, h := range x.nodes(both) {
		x.must(x.orderly(h, x.lane.name))
	}
}

// cleared puts all programs back, and says so.
func (x *trial) cleared() {
	x.mended()
	x.order(x.active, "service", "clear", x.lane.name, "--yes")
	_, _ = x.prod.command(x.ctx, x.active, "alarm", "ack", "hook-failed", "--yes") // refused where there is none
}

// forgiven lets the count of failovers begin anew, as after the hours that lie between two mishaps.
func (x *trial) forgiven() {
	all := []string{x.lane.name}
	if x.row.alone {
		all = append(names(x.lanes), serviceName)
	}
	for _, name := range all {
		_, _ = x.prod.command(x.ctx, x.prod.askable()[0], "service", "clear", name, "--yes") // refused where there is nothing to forget
	}
}

// program sends a signal to the service's own program, and says to how many processes.
func (x *trial) program(host string, sig syscall.Signal) int {
	return x.each(host, sig, fmt.Sprintf(":%d", x.lane.port))
}

// each sends a signal to all processes of a host that have a word among their arguments.
func (x *trial) each(host string, sig syscall.Signal, word string) int {
	n := 0
	for _, p := range x.crowd.programs() {
		if p.host == host && slices.Contains(p.argv, word) && syscall.Kill(p.pid, sig) == nil {
			n++
		}
	}
	return n
}

// killed ends the service's program, as somebody does who has mistaken it for another.
func (x *trial) killed(host string) {
	for end := time.Now().Add(tier.Timeout(5 * time.Second)); x.program(host, syscall.SIGKILL) == 0; x.wait(50 * time.Millisecond) {
		if time.Now().After(end) {
			x.must(fmt.Errorf("the program does not run on %s", host))
		}
	}
}

// volumeServer sends a signal to the service's volume server.
func (x *trial) volumeServer(host string, sig syscall.Signal) {
	n := 0
	for _, p := range x.crowd.programs() {
		if p.host == host && p.kind == "volume-server" && slices.Contains(p.argv, x.lane.name) && syscall.Kill(p.pid, sig) == nil {
			n++
		}
	}
	if n != 1 {
		x.must(fmt.Errorf("%d volume servers of %s on %s", n, x.lane.name, host))
	}
}

// until waits for what an operator waits for.
func (x *trial) until(what string, ok func() bool) {
	for end := time.Now().Add(15 * time.Second); !ok(); x.wait(100 * time.Millisecond) {
		if time.Now().After(end) {
			x.must(fmt.Errorf("within 15s: not %s", what))
		}
	}
}

func (x *trial) cable(host string, up bool) {
	for _, h := range x.nodes(host) {
		x.must(x.bed.world.Host(h).Cable(x.ctx, x.lane.link, up))
	}
}

// order gives a command on a node, and must be carried out.
func (x *trial) order(host string, args ...string) string {
	out, err := x.prod.command(x.ctx, host, args...)
	if err != nil {
		x.complain("an order was not carried out: %v", err)
	}
	return string(out)
}

// refused gives an order that must not be called done, and whose answer must have these words.
func (x *trial) refused(host string, words []string, args ...string) {
	out, err := x.prod.command(x.ctx, host, args...)
	if err == nil {
		x.complain("said to be done: hanode %s: %s", strings.Join(args, " "), out)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			x.complain("refused without the word %q: %v", w, err)
		}
	}
}

// switchover moves the service as planned.
func (x *trial) switchover(to string) {
	x.order(to, "switchover", x.lane.name, "--to", to, "--yes", "--timeout", "20s")
}

// diskFails lets the small disk of a node give errors from now on, as one whose cable is loose.
func (x *trial) diskFails(host string) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/root%s", x.bed.world.Host(host).PID(), x.here("$disk")))
	x.must(err)
	defer f.Close()
	const shutdown = 0x8004587d                               // EXT4_IOC_SHUTDOWN
	x.must(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, 2)) // without writing what is under way
}

// diskAgain remounts a failed disk, which hanode must release within about 10 s. A standby retries a failed operation for 2 s before it closes its files.
// A lazy unmount would not do: as long as a file is open, mounting the device again attaches the same failed file system.
func (x *trial) diskAgain(host string) {
	x.sh(host, "n=0; until umount $disk; do n=$((n+1)); [ $n -lt 100 ]; sleep 0.1; done")
	x.sh(host, "mount -o loop %s $disk", x.image(x.bed.world.Host(host)))
}
