// Package probe switches one mutant on at run time, and records which mutants a test reaches.
// Only the code that internal/test/mutation/sample has instrumented calls it.
//
// All processes of a test map the same file. Unlike the coverage of the go command, that also works
// for a process that is killed, replaces itself with exec, or starts with an empty environment.
package probe

import (
	"encoding/binary"
	"syscall"
)

const (
	// Dir exists only in the private /tmp of a measured test. A test that replaces /tmp can mount it there.
	Dir = "/tmp/.hanode-mutant"
	// File has a byte for each slot, and then the key of the active mutant.
	File = Dir + "/table"
	// Slots is the size of the coverage table. If two mutants share a slot, a few more tests are run for them.
	Slots = 1 << 22
)

var reached, active = attach()

func attach() (*[Slots]byte, uint64) {
	fd, err := syscall.Open(File, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, 0
	}
	defer syscall.Close(fd)
	table, err := syscall.Mmap(fd, 0, Slots+8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, 0
	}
	return (*[Slots]byte)(table), binary.LittleEndian.Uint64(table[Slots:])
}

// On records that a mutant was reached, and reports whether it is active. It may run between fork and exec.
//
//go:nosplit
func On(key uint64) bool {
	if reached != nil && reached[key%Slots] == 0 {
		reached[key%Slots] = 1
	}
	return key == active
}

// Swallow returns err, or nil if the mutant is active. Only an actual error counts as reaching the mutant.
func Swallow(key uint64, err error) error {
	if err != nil && On(key) {
		return nil
	}
	return err
}
