// Package warm keeps the page faults of a hypervisor out of benchmarks.
package warm

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Memory gives the kernel about so many bytes of free pages that have been touched, and returns a function that undoes it.
//
// A virtual machine with free page reporting returns large free blocks to its host. The next use of each page is then a fault in the host, which takes
// longer than a replicated write, and chance decides which system gets such pages. One page in every 2 MiB stays allocated, so the others never form a
// block that is large enough to be reported. The kernel uses small free blocks first.
func Memory(bytes int) (release func(), _ error) {
	const stride = 2 << 20
	page := os.Getpagesize()
	b, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("cannot map %d MiB of memory: %w", bytes>>20, err)
	}
	_ = unix.Madvise(b, unix.MADV_NOHUGEPAGE) // fails only on a kernel without huge pages
	for at := 0; at < len(b); at += page {
		b[at] = 1
	}
	for at := 0; at+stride <= len(b) && err == nil; at += stride {
		err = unix.Madvise(b[at+page:at+stride], unix.MADV_DONTNEED)
	}
	release = func() { _ = unix.Munmap(b) }
	if err != nil {
		release()
		return nil, fmt.Errorf("cannot free the touched memory: %w", err)
	}
	return release, nil
}
