package gate

import (
	"fmt"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
)

const (
	clockReadings  = 3
	clockTolerance = time.Millisecond
	clockTries     = 20 // per reading: one that was interrupted for longer than the tolerance says nothing
)

// clockOffset measures what has to be added to CLOCK_BOOTTIME of this process to get the clock of eBPF programs. It is
// 0 (less the duration of a reading) except in a time namespace (time_namespaces(7)). It is never too large, so a
// deadline with it added is never too late.
func clockOffset(read func() (cluster.Instant, error)) (time.Duration, error) {
	var lo, hi time.Duration
	for n := range clockReadings {
		d, err := oneOffset(read)
		if err != nil {
			return 0, err
		}
		if n == 0 || d < lo {
			lo = d
		}
		if n == 0 || d > hi {
			hi = d
		}
	}
	if hi-lo > clockTolerance {
		return 0, fmt.Errorf("the offset between the kernel's clock and CLOCK_BOOTTIME varied from %v to %v over %d readings, but must be stable to within %v",
			lo, hi, clockReadings, clockTolerance)
	}
	return hi, nil
}

// oneOffset returns the kernel's reading less the later of two readings round it: at most the true offset.
func oneOffset(read func() (cluster.Instant, error)) (time.Duration, error) {
	for range clockTries {
		before := boottime.Now()
		kernel, err := read()
		after := boottime.Now()
		if err != nil {
			return 0, err
		}
		if after.Sub(before) < clockTolerance/2 {
			return kernel.Sub(after), nil
		}
	}
	return 0, fmt.Errorf("cannot read the kernel's clock in less than %v (%d attempts) because the machine is too busy; try again",
		clockTolerance/2, clockTries)
}

// kernelClock is a program that only reads the clock which the gate's programs read.
type kernelClock struct {
	cell *ebpf.Map
	prog *ebpf.Program
}

func newKernelClock() (*kernelClock, error) {
	cell, err := ebpf.NewMap(&ebpf.MapSpec{Name: "hg1_clock", Type: ebpf.Array, KeySize: 4, ValueSize: 8, MaxEntries: 1})
	if err != nil {
		return nil, fmt.Errorf("cannot create the map for the eBPF clock program: %w", err)
	}
	prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "hg1_clock", Type: ebpf.SchedCLS, License: licence, Instructions: asm.Instructions{
		asm.StoreImm(asm.RFP, -4, 0, asm.Word),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, -4),
		asm.LoadMapPtr(asm.R1, cell.FD()),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "out"),
		asm.Mov.Reg(asm.R6, asm.R0),
		asm.FnKtimeGetBootNs.Call(),
		asm.StoreMem(asm.R6, 0, asm.R0, asm.DWord),
		asm.Mov.Imm(asm.R0, 0).WithSymbol("out"),
		asm.Return(),
	}})
	if err != nil {
		cell.Close()
		return nil, fmt.Errorf("cannot load the eBPF clock program (bpf_ktime_get_boot_ns requires Linux 5.8): %w", err)
	}
	return &kernelClock{cell, prog}, nil
}

func (k *kernelClock) read() (cluster.Instant, error) {
	if _, err := k.prog.Run(&ebpf.RunOptions{Data: make([]byte, 64)}); err != nil {
		return 0, fmt.Errorf("cannot run the eBPF clock program: %w", err)
	}
	var ns uint64
	if err := k.cell.Lookup(uint32(0), &ns); err != nil {
		return 0, fmt.Errorf("cannot read the result of the eBPF clock program: %w", err)
	}
	return cluster.Instant(ns), nil
}

func (k *kernelClock) close() {
	k.prog.Close()
	k.cell.Close()
}
