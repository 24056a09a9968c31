package sysfault

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// notification and response are struct seccomp_notif and struct seccomp_notif_resp. See seccomp_unotify(2).
type notification struct {
	id            uint64
	thread, _     uint32
	number, _     int32
	returnAddress uint64
	args          [6]uint64
}

type response struct {
	id, _ uint64
	errno int32
	flags uint32
}

// outside starts goroutines that belong to no synctest bubble, whose time would stand still while they wait.
var outside = make(chan func())

func init() {
	go func() {
		for f := range outside {
			go f()
		}
	}()
}

// callSite is the address from which package syscall enters the kernel. The runtime uses other addresses, and
// its calls must not wait, because it may hold the locks of the scheduler.
var callSite atomic.Uint64

// intercept runs f. Each of its calls fails with the result of decide, unless that is 0.
func intercept(t testing.TB, f func(), decide func(call string) syscall.Errno) {
	t.Helper()
	// A raw system call occupies its processor while it waits, and cannot be stopped for a garbage collection.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	// This adds a processor for serve, and waits until the last cycle has ended completely. SetGCPercent waits only for
	// its marking, and the rest of the cycle keeps a processor until all others have responded.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1))
	if callSite.Load() == 0 {
		onThread(t, filter(0, unix.SYS_GETPRIORITY), func() { _, _ = syscall.Getpriority(unix.PRIO_PROCESS, 0) },
			func(n *notification) syscall.Errno {
				callSite.Store(n.returnAddress)
				return 0
			})
	}
	var numbers []int32
	for number := range calls {
		numbers = append(numbers, number)
	}
	onThread(t, filter(callSite.Load(), numbers...), f, func(n *notification) (errno syscall.Errno) {
		if call, ok := describe(n); ok {
			errno = decide(call)
		}
		if errno != 0 && n.number == unix.SYS_CLOSE {
			unix.Close(int(n.args[0])) // Linux releases the descriptor even if close fails
		}
		return errno
	})
}

// filter reports some system calls, if they come from site or if site is 0.
func filter(site uint64, numbers ...int32) (program []unix.SockFilter) {
	const load, jumpIfEqual = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	const numberOffset, addressOffset = 0, 8 // in struct seccomp_data
	allow := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW}
	if site != 0 {
		program = []unix.SockFilter{{Code: load, K: addressOffset}, {Code: jumpIfEqual, K: uint32(site), Jt: 1}, allow}
	}
	program = append(program, unix.SockFilter{Code: load, K: numberOffset})
	for i, number := range numbers {
		program = append(program, unix.SockFilter{Code: jumpIfEqual, K: uint32(number), Jt: uint8(len(numbers) - i)})
	}
	return append(program, allow, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
}

// onThread runs f on a new thread with a filter. The thread lasts until the test ends, because its exit would
// send the parent-death signal to the processes that f has started.
func onThread(t testing.TB, program []unix.SockFilter, f func(), decide func(*notification) syscall.Errno) {
	t.Helper()
	var err error
	var returned bool
	var mu sync.Mutex // held during decide; the race detector cannot see that the kernel orders these goroutines
	finished, testEnded := make(chan struct{}), make(chan struct{})
	t.Cleanup(func() { close(testEnded) })
	go func() {
		runtime.LockOSThread() // never unlocked, because a filter cannot be removed
		defer func() {
			mu.Lock()
			close(finished)
			mu.Unlock()
			<-testEnded
		}()
		var listener int
		if listener, err = install(program); err != nil {
			return
		}
		thread, serving := unix.Gettid(), new(atomic.Bool)
		outside <- func() {
			serving.Store(true)
			serve(listener, func(n *notification) syscall.Errno {
				if int(n.thread) != thread {
					return 0
				}
				mu.Lock()
				defer mu.Unlock()
				return decide(n)
			})
		}
		for !serving.Load() {
			runtime.Gosched()
		}
		f()
		returned = true
	}()
	<-finished
	if err != nil {
		t.Skipf("needs the seccomp notifications of Linux 5.19: %v", err)
	}
	if !returned { // f has called t.Fatal
		t.FailNow()
	}
}

// install applies a filter to the calling thread, and returns the descriptor for its notifications.
func install(program []unix.SockFilter) (int, error) {
	var preemption unix.Sigset_t // this signal would restart a call that is waiting
	preemption.Val[0] = 1 << (unix.SIGURG - 1)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &preemption, nil); err != nil {
		return 0, os.NewSyscallError("sigprocmask", err)
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, os.NewSyscallError("prctl", err)
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	header := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&header)))
	if errno != 0 {
		return 0, os.NewSyscallError("seccomp", errno)
	}
	return int(fd), nil
}

// serve answers notifications until the thread and all of its child processes have exited.
func serve(listener int, decide func(*notification) syscall.Errno) {
	defer unix.Close(listener)
	ioctl := func(request uintptr, argument unsafe.Pointer) bool {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument))
		return errno == 0
	}
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err == nil && ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var n notification
		if ready[0].Revents&unix.POLLIN == 0 || !ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) {
			continue // a signal has interrupted either side
		}
		answer := response{id: n.id, errno: -int32(decide(&n))}
		if answer.errno == 0 {
			answer.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&answer)) // fails only if the caller was killed
	}
}
