package volume

import "runtime"

// Processors gives the Go runtime enough of its processors for a process that serves so many mounts. A goroutine in a system call keeps its processor until the
// runtime's monitor takes it away, 20 µs to 10 ms later, and every mount has some that wait in read(2) for the next request. With as many processors as the
// machine has, an acknowledgement that comes from the network finds none and waits for the monitor: on two processors a write with its fdatasync takes a third longer
// (make bench-volume WORKLOADS=fdatasync_4k).
// others is how many more goroutines wait in system calls and are in a hurry when one returns.
func Processors(mounts, others int) {
	runtime.GOMAXPROCS(processors(runtime.NumCPU(), mounts) + others)
	if mounts <= busyMounts {
		calmMonitor()
	}
}

// busyMounts bounds what is set aside for readers: each processor has memory of its own, and the garbage collector takes a quarter of them at once. Beyond so many mounts the monitor
// takes away what idle ones keep.
const busyMounts = 3

func processors(cpus, mounts int) int { return cpus + min(mounts, busyMounts)*readers(cpus) + 1 }

// readers is how many goroutines of one mount may wait for a request.
func readers(cpus int) int { return min(max(cpus, 2), 16) + 1 }
