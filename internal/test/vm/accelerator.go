package vm

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

var kvm = []string{"-accel", "kvm", "-cpu", "host"}

// chooseAccelerator selects KVM if it works, and software emulation otherwise. HANODE_VMS=kvm or tcg skips the probe.
func (n *Network) chooseAccelerator() {
	if choice := os.Getenv("HANODE_VMS"); choice == "kvm" || choice != "tcg" && n.kvmBoots() {
		n.accelerator = kvm
		return
	}
	n.accelerator = []string{"-accel", "tcg", "-cpu", "qemu64"}
	// An emulated machine reads the host's TSC. On a busy host it cannot calibrate that clock, so pass it the rate.
	n.bootArgs = "tsc=reliable no_timer_check"
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo")
	if m := regexp.MustCompile(`(?m)^bogomips\s*: ([\d.]+)`).FindSubmatch(cpuinfo); m != nil {
		bogomips, _ := strconv.ParseFloat(string(m[1]), 64)
		n.bootArgs += fmt.Sprintf(" tsc_early_khz=%.0f", bogomips*500)
	}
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
