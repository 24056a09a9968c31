package agent

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/internal/base/meminfo"
)

var memoryPressureFile, memoryInfoFile = "/proc/pressure/memory", meminfo.Path

// memoryStall returns for how long tasks of this machine have waited for memory since it booted. It is always 0 if the kernel
// has no pressure stall information (Documentation/accounting/psi.rst).
func memoryStall() time.Duration {
	fd, err := syscall.Open(memoryPressureFile, syscall.O_RDONLY|syscall.O_CLOEXEC, 0) // os.Open would wake the runtime's poller for each check
	if err != nil {
		return 0
	}
	defer syscall.Close(fd)
	var text [128]byte
	n, _ := syscall.Read(fd, text[:])
	_, total, _ := strings.Cut(firstLine(string(text[:max(n, 0)])), "total=")
	micros, _ := strconv.ParseInt(total, 10, 64)
	return time.Duration(micros) * time.Microsecond
}

// whyThrashing explains the timeout of a run during which the machine was short of memory, or returns "". Every program is slow
// then, until the OOM killer has acted, and a restarted one would be too.
func whyThrashing(stallBefore, took time.Duration) string {
	stalled := memoryStall() - stallBefore
	if stallBefore == 0 || stalled <= took/4 || !memoryIsLow() {
		return ""
	}
	return "this node is short of memory, and its processes waited " + human.Duration(stalled) + " for it"
}

// memoryIsLow reports whether less than a tenth of the memory is available. Otherwise, a stall is that of one cgroup at its own limit.
func memoryIsLow() bool {
	text, _ := os.ReadFile(memoryInfoFile)
	fields := meminfo.Parse(string(text)) // empty if the file is unreadable
	return fields["MemAvailable"] < fields["MemTotal"]/10
}
