package vm

import (
	"bytes"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

//go:embed testdata/slowclock.c
var slowClockSource string

var kvm = []string{"-accel", "kvm", "-cpu", "host"}

// chooseAccelerator selects KVM if it works, and software emulation otherwise. HANODE_VMS=kvm or tcg skips the probe.
func (n *Network) chooseAccelerator(slowdown int) {
	n.Slowdown = 1
	if choice := os.Getenv("HANODE_VMS"); choice == "kvm" || choice != "tcg" && n.kvmBoots() {
		n.accelerator = kvm
		return
	}
	// qemu emulates the AES and CRC instructions more slowly than Go computes without them, so qemu64 is the fastest model.
	n.accelerator = []string{"-accel", "tcg", "-cpu", "qemu64"}
	if slowdown > 1 {
		n.slowClocks(slowdown)
	}
	// An emulated machine reads the host's TSC. On a busy host it cannot calibrate that clock, so pass it the rate.
	n.bootArgs = "tsc=reliable no_timer_check"
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo")
	if m := regexp.MustCompile(`(?m)^bogomips\s*: ([\d.]+)`).FindSubmatch(cpuinfo); m != nil {
		bogomips, _ := strconv.ParseFloat(string(m[1]), 64)
		n.bootArgs += fmt.Sprintf(" tsc_early_khz=%.0f", bogomips*500*float64(n.Slowdown))
	}
}

// slowClocks builds the library that slows down the timers of qemu.
func (n *Network) slowClocks(slowdown int) {
	n.Slowdown, n.preload, n.created = slowdown, filepath.Join(n.dir, "slowclock.so"), time.Now()
	cc := exec.Command("cc", "-O2", "-U_FORTIFY_SOURCE", "-shared", "-fPIC", fmt.Sprint("-DSLOWDOWN=", slowdown), "-o", n.preload, "-x", "c", "-")
	cc.Stdin = strings.NewReader(slowClockSource)
	run(n.t, cc)
}

// qemu returns the command that starts a machine. With slow clocks, it boots with the date that the other machines have.
func (n *Network) qemu(args []string) *exec.Cmd {
	if n.Slowdown == 1 {
		return n.Client.Command("qemu-system-x86_64", args...)
	}
	date := n.created.Add(time.Since(n.created) / time.Duration(n.Slowdown)).UTC().Format("2006-01-02T15:04:05")
	return n.Client.Command("env", append([]string{"LD_PRELOAD=" + n.preload, "qemu-system-x86_64", "-rtc", "clock=vm,base=" + date}, args...)...)
}

// kvmBoots reports whether the kernel boots under KVM. Some nested hypervisors accept a guest and never run it.
func (n *Network) kvmBoots() bool {
	console := filepath.Join(n.dir, "probe.console")
	// Without a root file system, the kernel panics at the end of its boot and qemu exits.
	probe := start(exec.Command("qemu-system-x86_64", append([]string{"-nodefaults", "-display", "none", "-no-reboot", "-m", "256",
		"-kernel", filepath.Join(n.kernel, "kernel"), "-append", "console=ttyS0 quiet panic=-1", "-serial", "file:" + console}, kvm...)...))
	defer probe.kill()
	select {
	case <-probe.exited:
	case <-time.After(8 * time.Second):
	}
	out, _ := os.ReadFile(console)
	return bytes.Contains(out, []byte("Unable to mount root"))
}
