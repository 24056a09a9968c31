//go:build !amd64

package boottime

// function is 0 where the clock is read by a system call.
const function = 0

func call(uintptr) int64 { return -1 }
