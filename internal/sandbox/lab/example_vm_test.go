package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// vmLab runs the example vm on two nodes. Its client is a fourth machine, which reaches both nodes during a network partition.
type vmLab struct {
	*office
	example *examples.Example
	qemus   *qemuWatch
	url     string       // of the guest's CGI program
	undone  map[int]bool // acknowledged writes that a rewind has taken back
}

// TestTheVMExampleKeepsAcknowledgedWritesAndNeverRunsTwice types the example's steps and applies its text. The guest is in testdata/vm.
func TestTheVMExampleKeepsAcknowledgedWritesAndNeverRunsTwice(t *testing.T) {
	v := startVMLab(t)
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"dead node", v.deadNode},
		{"partition", func() { v.partition(false) }},
		{"switchover", v.switchover},
		{"switchover with a slow shutdown", v.slowShutdown},
		{"rewind", v.rewind},
		{"slow freeze", v.slowFreeze},
		{"drill", v.drill},
		{"dead agent", v.deadAgent},
		{"change to a bridge", v.useBridge},
		{"partition with a hung daemon, on a bridge", func() { v.partition(true) }},
		{"switchover, on a bridge", v.switchover},
		{"drill, on a bridge", v.drill},
	} {
		began := time.Now()
		step.run()
		v.protectedOn("vm")
		acks := v.verifyWrites()
		v.verifyOneGuest()
		t.Logf("%s: %v, %d acknowledged writes so far", step.name, time.Since(began).Round(time.Second), acks)
	}
}

func startVMLab(t *testing.T) *vmLab {
	if os.Getenv("HANODE_VM_EXAMPLE") == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("downloads packages and takes some minutes: make suite NAME=vm-example")
	}
	for _, program := range strings.Fields("qemu-system-x86_64 qemu-img socat curl syslinux mformat sfdisk mke2fs") {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	alongside(t)
	bin, image := programs(t), buildGuest(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	t.Cleanup(cancel)
	// The machines are on a disk, because a drill does not see their /usr/local if it is on tmpfs.
	dir, err := os.MkdirTemp("", fmt.Sprintf("hanode-lab-%d-", os.Getpid()))
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	v := &vmLab{office: openOfficeIn(t, ctx, bin, dir), example: examples.Find("vm")}
	v.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --start")
	v.sees(nodeA, "hanode status", "quorum 1/1", identityWait)
	v.applies("")
	v.opens("Joining without ssh").rest()
	v.sees(nodeA, "hanode status", "quorum 3/3", identityWait)

	// qemu falls back to emulation unless its user can open this machine's /dev/kvm.
	must(t, copyFile(image, v.at(nodeA, "/root/vm.qcow2")))
	v.setsUp(v.example, "qemu-system-x86")
	v.qemus = watchQemus(v.office)
	v.startClient("10.0.0.70:8082")
	v.applies(v.example.Text)
	v.protectedOn("vm")
	v.awaitBoot("", "clean")
	return v
}

// buildGuest returns the path of the guest's disk image.
func buildGuest(t *testing.T) string {
	for _, name := range []string{clientKernel, "busybox-static", "qemu-guest-agent"} {
		packagesOf(t, name)
	}
	script, err := filepath.Abs("testdata/vm/image.sh")
	must(t, err)
	build := exec.CommandContext(t.Context(), "bash", script, os.Getenv("HANODE_DEBS"))
	build.Dir = t.TempDir()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build the guest's image: %v\n%s", err, out)
	}
	return filepath.Join(build.Dir, "vm.qcow2")
}

// hanode runs a command that waits for the guest, which can take longer than a typed command is given.
func (v *vmLab) hanode(args string, succeeds bool) string {
	v.Helper()
	res, err := v.world.Host(nodeA).Exec(v.ctx, world.Cmd{Argv: []string{"/bin/bash", "-lc", "hanode " + args + " 2>&1"}, Dir: "/root", Timeout: 10 * time.Minute})
	if err != nil || (res.Exit == 0) != succeeds {
		v.Fatalf("hanode %s: exit status %d, %v\n%s", args, res.Exit, err, res.Stdout)
	}
	return string(res.Stdout)
}

func (v *vmLab) deadNode() {
	active, _ := v.protectedOn("vm")
	boot := v.boot()
	must(v.T, v.world.Host(active).Die(v.ctx))
	v.awaitBoot(boot, "recovered")
	v.bootsBare(active)
}

// partition separates the active node from the other members, but not from the client.
func (v *vmLab) partition(hungDaemon bool) {
	active, standby := v.protectedOn("vm")
	boot := v.boot()
	if hungDaemon {
		pid := strings.TrimSpace(v.must(active, "pgrep -f '^[^ ]*/hanode run'"))
		v.must(active, "kill -STOP "+pid)
		defer v.must(active, "kill -CONT "+pid)
	}
	must(v.T, v.world.Cut(v.ctx, active, standby))
	must(v.T, v.world.Cut(v.ctx, active, witnessHost))
	v.awaitBoot(boot, "recovered")
	v.verifyWrites()
	must(v.T, v.world.Heal(v.ctx))
}

func (v *vmLab) switchover() {
	_, standby := v.protectedOn("vm")
	boot := v.boot()
	v.ask("unsynced=" + boot)
	v.hanode("switchover vm --yes", true)
	v.awaitShutdownAndBoot(boot)
	if active, _ := v.protectedOn("vm"); active != standby {
		v.Fatalf("the guest runs on %s after a switchover to %s", active, standby)
	}
}

// slowShutdown keeps the guest running without its agent for longer than the check allows.
func (v *vmLab) slowShutdown() {
	v.ask("slow-shutdown=75")
	began := time.Now()
	if v.switchover(); time.Since(began) < 75*time.Second {
		v.Fatal("the guest did not delay its shutdown")
	}
}

// awaitShutdownAndBoot requires that the guest ran its shutdown script, and kept what the caller has written without fsync.
func (v *vmLab) awaitShutdownAndBoot(old string) {
	v.Helper()
	v.awaitBoot(old, "clean")
	if shutdown, unsynced := v.ask("read=shutdown"), v.ask("read=unsynced"); shutdown != old || unsynced != old {
		v.Fatalf("boot %s did not shut down cleanly: the last shutdown was that of %q, and the unsynced file has %q", old, shutdown, unsynced)
	}
}

func (v *vmLab) rewind() {
	v.sees(nodeA, "hanode rewind list vm | grep -c recording", "2", identityWait)
	boot := v.boot()
	v.ask("unsynced=bookmarked")
	before := v.lastAck()
	v.types(nodeA, "hanode rewind mark vm good")
	after := v.lastAck() + 2 // one more write can be on its way
	v.ask("unsynced=mistake")
	v.awaitWrites(boot)
	v.hanode("rewind to vm good --yes", true)
	// The bookmark is of a running guest, so only the freeze can have left its file system clean.
	v.awaitBoot(boot, "clean")
	if got := v.ask("read=unsynced"); got != "bookmarked" {
		v.Fatalf("after the rewind, the file that was not fsynced has %q", got)
	}
	acks, stored := v.acks(), v.storedWrites()
	v.undone = map[int]bool{}
	for _, a := range acks {
		if a.boot != boot || a.n <= before {
			continue
		}
		if v.undone[a.n] = !stored[a.n]; a.n > after && stored[a.n] {
			v.Fatalf("write %d began after the bookmark, and survived the rewind", a.n)
		}
	}
	v.verifyWrites()

	// The undo restores those writes, and takes back the ones since the rewind.
	v.protectedOn("vm")
	rewound := v.boot()
	v.hanode("rewind to vm before-rewind-1 --yes", true)
	v.awaitBoot(rewound, "clean")
	clear(v.undone)
	for _, a := range v.acks() {
		v.undone[a.n] = a.boot == rewound
	}
}

// slowFreeze makes the freeze take effect only after its hook has timed out.
func (v *vmLab) slowFreeze() {
	boot := v.boot()
	v.ask("slow-freeze=35")
	if out := v.hanode("rewind mark vm slow", false); !strings.Contains(wordsOf(out), "the bookmark slow was not set") {
		v.Fatalf("the command failed for another reason:\n%s", out)
	}
	active, _ := v.protectedOn("vm")
	if status := v.must(active, "qga /run/vm/agent guest-fsfreeze-status"); !strings.Contains(status, "thawed") {
		v.Fatalf("the guest is not thawed: %s", status)
	}
	v.awaitWrites(boot)
	v.types(nodeA, "hanode rewind mark vm quick") // it clears the alarm
}

// drill requires that a second guest ran, and that the client never heard from it.
func (v *vmLab) drill() {
	_, standby := v.protectedOn("vm")
	boot, heard, copies := v.boot(), len(v.beacons()), v.qemus.sandboxed()
	v.hanode("drill run vm --node "+standby, true)
	v.awaitWrites(boot)
	if v.qemus.sandboxed() != copies+1 {
		v.Fatalf("the drill started %d guests", v.qemus.sandboxed()-copies)
	}
	for _, from := range v.beacons()[heard:] {
		if from != boot {
			v.Fatalf("during the drill, the client heard from boot %s in addition to %s", from, boot)
		}
	}
}

func (v *vmLab) deadAgent() {
	boot := v.boot()
	v.ask("unsynced=" + boot)
	v.ask("stop-agent")
	v.awaitShutdownAndBoot(boot)
}

// useBridge changes the example as the guide says.
func (v *vmLab) useBridge() {
	boot := v.boot()
	for i, node := range []string{nodeA, nodeB} {
		// udev normally makes /dev/net/tun accessible to all users. Each machine of the lab has its own mounts.
		v.must(node, "mount -t tmpfs tun /dev/net && mknod -m 666 /dev/net/tun c 10 200")
		v.must(node, fmt.Sprintf(`set -e; ip link add br0 address 02:00:00:00:01:%d up type bridge; ip address add %s/24 dev br0
			ip link set eth0 master br0; ip address del %[2]s/24 dev eth0`, 11+i, addressOf[node]))
	}
	for _, host := range []string{nodeA, nodeB, witnessHost, vmClient} {
		v.must(host, "ip neighbour flush all")
	}
	blocks := fencedBlocks(v.T, "virtual-machines.md", "Connect the VM to a bridge", "text")
	text := regexp.MustCompile(`(?m)^ *(vip "|"-netdev").*\n`).ReplaceAllString(v.example.Text, "")
	text = strings.Replace(text, "start = [\n", "start = [\n"+blocks[0], 1)
	v.applies(strings.TrimSuffix(text, "}\n") + blocks[1] + "}\n")
	v.connectTo("10.0.0.30")
	v.awaitBoot(boot, "clean")
}
