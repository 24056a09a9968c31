package sandbox

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socketCall is the number of socket(2) in one ABI.
type socketCall struct{ arch, number uint32 }

// socketCalls lists the native ABI of each platform, followed by the 32-bit ABI that it can also run.
var socketCalls = map[string][]socketCall{
	"amd64":   {{unix.AUDIT_ARCH_X86_64, 41}, {unix.AUDIT_ARCH_I386, 359}},
	"arm64":   {{unix.AUDIT_ARCH_AARCH64, 198}, {unix.AUDIT_ARCH_ARM, 281}},
	"386":     {{unix.AUDIT_ARCH_I386, 359}},
	"arm":     {{unix.AUDIT_ARCH_ARM, 281}},
	"riscv64": {{unix.AUDIT_ARCH_RISCV64, 198}},
	"ppc64le": {{unix.AUDIT_ARCH_PPC64LE, 326}},
}

// refuseVsock makes socket(AF_VSOCK) fail for this thread and its descendants. A network namespace does not confine that family,
// so it would reach the hypervisor.
func refuseVsock() error {
	const (
		load, jumpIfEqual, ret = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K

		number, arch, firstArgument = 0, 4, 16 // offsets in struct seccomp_data, on a little-endian machine
	)
	calls := socketCalls[runtime.GOARCH]
	if calls == nil {
		return fmt.Errorf("the sandbox does not support %s", runtime.GOARCH)
	}
	var filter []unix.SockFilter
	for _, c := range calls {
		filter = append(filter,
			unix.SockFilter{Code: load, K: arch}, unix.SockFilter{Code: jumpIfEqual, K: c.arch, Jf: 5},
			unix.SockFilter{Code: load, K: number}, unix.SockFilter{Code: jumpIfEqual, K: c.number, Jf: 3},
			unix.SockFilter{Code: load, K: firstArgument}, unix.SockFilter{Code: jumpIfEqual, K: unix.AF_VSOCK, Jf: 1},
			unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)})
	}
	filter = append(filter, unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("cannot install a seccomp filter: %w", errno)
	}
	return nil
}
