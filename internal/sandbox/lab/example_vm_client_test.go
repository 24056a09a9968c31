package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// This file observes the guest of the example vm from outside: as its client, and in the process table.

const vmClient = "pc"

// vmWriter sends numbered writes, one at a time, and records the guest's acknowledgments.
const vmWriter = `for n in $(seq 30000); do
	reply=$(curl -sf --max-time 2 "$(cat url)?write=$n") && [[ $reply == "$n "* ]] && echo "$reply" >> acks
	sleep 0.1
done`

// vmAck is a write that a boot of the guest has fsynced.
type vmAck struct {
	n    int
	boot string
}

func (v *vmLab) startClient(address string) {
	v.joinsNetwork(vmClient, 20)
	v.must(vmClient, "touch acks beacons")
	v.connectTo(address)
	for _, script := range []string{vmWriter, "exec socat -u TCP-LISTEN:9000,fork,reuseaddr OPEN:beacons,append"} {
		host := v.world.Host(vmClient)
		_, err := host.Spawn(v.ctx, world.Cmd{Argv: []string{"/bin/bash", "-c", script}, Dir: "/root", Log: host.Log("client"), Env: []string{"PATH=/usr/bin:/bin"}})
		must(v.T, err)
	}
}

func (v *vmLab) connectTo(address string) {
	v.url = "http://" + address + "/cgi-bin/guest"
	v.must(vmClient, "echo "+v.url+" > url.new && mv url.new url")
}

func (v *vmLab) ask(query string) string {
	v.Helper()
	return strings.TrimSpace(v.must(vmClient, "curl -sSf --max-time 30 '"+v.url+"?"+query+"'"))
}

// clientLines returns the complete lines of a file that the client appends to.
func (v *vmLab) clientLines(name string) []string {
	text, err := os.ReadFile(v.at(vmClient, "/root/"+name))
	must(v.T, err)
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

// beacons returns the boot ID of each connection that a guest has made to the client.
func (v *vmLab) beacons() []string { return v.clientLines("beacons") }

func (v *vmLab) acks() (out []vmAck) {
	for _, line := range v.clientLines("acks") {
		var a vmAck
		_, err := fmt.Sscan(line, &a.n, &a.boot)
		must(v.T, err)
		out = append(out, a)
	}
	return out
}

func (v *vmLab) lastAck() int {
	acks := v.acks()
	return acks[len(acks)-1].n
}

// boot returns the ID of the guest's present boot.
func (v *vmLab) boot() string {
	v.Helper()
	id, _, _ := strings.Cut(v.ask("state"), " ")
	return id
}

// awaitBoot waits until a new boot acknowledges writes, and checks whether it found its file system "clean" or "recovered" it.
func (v *vmLab) awaitBoot(old, filesystem string) {
	v.Helper()
	var boot string
	v.waits("a new boot of the guest acknowledges a write", func() bool {
		if acks := v.acks(); len(acks) > 0 {
			boot = acks[len(acks)-1].boot
		}
		return boot != old
	})
	v.awaitWrites(boot)
	if state := v.ask("state"); state != boot+" "+filesystem {
		v.Fatalf("the guest's boot and file system are %q, want %q", state, boot+" "+filesystem)
	}
}

// awaitWrites waits for ten more writes and one more outgoing connection of a boot.
func (v *vmLab) awaitWrites(boot string) {
	v.Helper()
	acked, heard := len(v.acks()), len(v.beacons())
	v.waits("boot "+boot+" continues to write and to connect to the client", func() bool {
		acks := v.acks()
		return len(acks) >= acked+10 && acks[len(acks)-1].boot == boot && slices.Contains(v.beacons()[heard:], boot)
	})
}

func (v *vmLab) storedWrites() map[int]bool {
	stored := map[int]bool{}
	for field := range strings.FieldsSeq(v.ask("read=log")) {
		n, err := strconv.Atoi(field)
		must(v.T, err)
		stored[n] = true
	}
	return stored
}

// verifyWrites requires that the guest has every acknowledged write, except those that a rewind has taken back. It returns their number.
func (v *vmLab) verifyWrites() int {
	v.Helper()
	acks, stored := v.acks(), v.storedWrites()
	var lost []int
	for _, a := range acks {
		if v.undone[a.n] && stored[a.n] {
			v.Fatalf("write %d has returned after a rewind took it back", a.n)
		} else if !v.undone[a.n] && !stored[a.n] {
			lost = append(lost, a.n)
		}
	}
	if len(lost) > 0 {
		v.Fatalf("%d of %d acknowledged writes are lost: %v", len(lost), len(acks), lost)
	}
	return len(acks)
}

// verifyOneGuest requires that qemu never existed on both nodes at once, and that no boot used the network after a later one had.
func (v *vmLab) verifyOneGuest() {
	v.Helper()
	var writers []string
	for _, a := range v.acks() {
		writers = append(writers, a.boot)
	}
	boots := slices.Compact(writers)
	for _, order := range [][]string{boots, slices.Compact(v.beacons())} {
		if len(slices.Compact(slices.Sorted(slices.Values(order)))) != len(order) {
			v.Fatalf("two guests were on the network at once. The client heard from these boots: %v", order)
		}
	}
	v.qemus.mu.Lock()
	defer v.qemus.mu.Unlock()
	if v.qemus.twice != "" {
		v.Fatal(v.qemus.twice)
	}
	if len(v.qemus.onNodes) != len(boots) {
		v.Fatalf("the nodes ran %d qemu processes, but %d boots acknowledged writes", len(v.qemus.onNodes), len(boots))
	}
}

// qemuWatch samples the process table for the example's qemu.
type qemuWatch struct {
	mu          sync.Mutex
	onNodes     map[string]bool // directories in /proc of those that were in a node's network namespace
	inSandboxes map[string]bool
	twice       string
}

func watchQemus(o *office) *qemuWatch {
	w := &qemuWatch{onNodes: map[string]bool{}, inSandboxes: map[string]bool{}}
	ctx, cancel := context.WithCancel(o.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for sleep(ctx, 50*time.Millisecond) == nil {
			w.sample(o.world.Host(nodeA), o.world.Host(nodeB))
		}
	})
	o.Cleanup(func() { cancel(); wg.Wait() })
	return w
}

func (w *qemuWatch) sample(nodes ...*world.Host) {
	network := func(process string) string {
		name, _ := os.Readlink(process + "/ns/net") // it is empty once the process has exited
		return name
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	var running []string
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range processes {
		if name, _ := os.ReadFile(p + "/comm"); !strings.HasPrefix(string(name), "qemu-system") {
			continue
		}
		cgroup, _ := os.ReadFile(p + "/cgroup")
		for _, node := range nodes {
			// The cgroup tells this lab's processes from those of other tests.
			own := filepath.Join(filepath.Base(filepath.Dir(node.Cgroup())), filepath.Base(node.Cgroup())) + "/"
			switch its, nodes := network(p), network(fmt.Sprint("/proc/", node.PID())); {
			case !strings.Contains(string(cgroup), own) || its == "" || nodes == "":
			case its == nodes:
				w.onNodes[p], running = true, append(running, p)
			default:
				w.inSandboxes[p] = true
			}
		}
	}
	// A scan takes time, so one process may have exited before the other started.
	if running = slices.DeleteFunc(running, func(p string) bool { return network(p) == "" }); len(running) > 1 && w.twice == "" {
		w.twice = fmt.Sprintf("at %s, the guest ran twice: %v", time.Now().Format(time.StampMilli), running)
	}
}

// sandboxed returns how many guests have run in a drill.
func (w *qemuWatch) sandboxed() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.inSandboxes)
}
