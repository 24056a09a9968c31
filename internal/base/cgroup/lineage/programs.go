package lineage

import (
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

const (
	markSize      = 40 // of Mark
	bornOffset    = 32 // of Mark.bornElsewhere
	movesOffset   = 0  // of Totals.Moves
	lostOffset    = 8  // of Totals.Lost
	maxDepth      = 32 // of a watched cgroup in the hierarchy
	intoCgroupBit = 33 // CLONE_INTO_CGROUP
	create        = 1  // BPF_LOCAL_STORAGE_GET_F_CREATE
)

// license is what the kernel is told. None of the helpers used here needs a GPL-compatible one.
const license = "Apache-2.0"

func (t *Tracker) programs() []*ebpf.ProgramSpec {
	program := func(name, tracepoint string, parts ...asm.Instructions) *ebpf.ProgramSpec {
		end := asm.Instructions{asm.Mov.Imm(asm.R0, 0).WithSymbol("out"), asm.Return()}
		return &ebpf.ProgramSpec{Name: name, Type: ebpf.Tracing, AttachType: ebpf.AttachTraceRawTp, AttachTo: tracepoint, License: license,
			Instructions: append(slices.Concat(parts...), end...)}
	}
	return []*ebpf.ProgramSpec{
		program("hl_exec", "sched_process_exec", t.onExec(), t.countLost()),
		program("hl_fork", "sched_process_fork", t.onFork(), t.countMove(), t.countLost()),
		program("hl_newtask", "task_newtask", t.onNewTask()),
		program("hl_attach", "cgroup_attach_task", t.onAttach(), t.countMove()),
	}
}

// onExec(task) marks a process that executes a program below a watched cgroup.
func (t *Tracker) onExec() asm.Instructions {
	out := slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R6, asm.R1, 0, asm.DWord),
		asm.Mov.Imm(asm.R7, 0), // the level in the hierarchy
		asm.Add.Imm(asm.R7, 1).WithSymbol("next"),
		asm.JGT.Imm(asm.R7, maxDepth, "out"),
		asm.Mov.Reg(asm.R1, asm.R7),
		asm.FnGetCurrentAncestorCgroupId.Call(),
		asm.JEq.Imm(asm.R0, 0, "out"),
	}, t.movesOf(asm.R0), asm.Instructions{
		asm.JEq.Imm(asm.R0, 0, "next"),
	}, t.storage(asm.R6, create, "lost"), asm.Instructions{
		asm.Mov.Reg(asm.R8, asm.R0),
	})
	for i := range int16(len(Mark{}.Path)) {
		out = append(out, asm.Mov.Reg(asm.R1, asm.R7), asm.Add.Imm(asm.R1, int32(i)), asm.FnGetCurrentAncestorCgroupId.Call(), asm.StoreMem(asm.R8, 8*i, asm.R0, asm.DWord))
	}
	return append(out, asm.Ja.Label("out"))
}

// onFork(parent, child) copies the parent's mark to the child. It falls through to countMove if the child was born into another cgroup.
func (t *Tracker) onFork() asm.Instructions {
	out := slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R6, asm.R1, 0, asm.DWord),
		asm.LoadMem(asm.R7, asm.R1, 8, asm.DWord),
	}, t.marked(asm.R6), t.storage(asm.R7, create, "lost"))
	for i := range int16(len(Mark{}.Path)) {
		out = append(out, asm.LoadMem(asm.R1, asm.R8, 8*i, asm.DWord), asm.StoreMem(asm.R0, 8*i, asm.R1, asm.DWord))
	}
	return append(out, asm.LoadMem(asm.R1, asm.R0, bornOffset, asm.DWord), asm.JEq.Imm(asm.R1, 0, "out"))
}

// onNewTask(child, flags) runs just before onFork and notes CLONE_INTO_CGROUP, for which the kernel reports no attach.
func (t *Tracker) onNewTask() asm.Instructions {
	return slices.Concat(asm.Instructions{
		asm.LoadMem(asm.R6, asm.R1, 0, asm.DWord),
		asm.LoadMem(asm.R7, asm.R1, 8, asm.DWord),
		asm.RSh.Imm(asm.R7, intoCgroupBit),
		asm.And.Imm(asm.R7, 1),
		asm.JEq.Imm(asm.R7, 0, "out"),
	}, t.storage(asm.R6, create, "out"), asm.Instructions{
		asm.StoreMem(asm.R0, bornOffset, asm.R7, asm.DWord),
	})
}

// onAttach(cgroup, path, task) falls through to countMove if the task that was moved has a mark.
func (t *Tracker) onAttach() asm.Instructions {
	return append(asm.Instructions{asm.LoadMem(asm.R6, asm.R1, 16, asm.DWord)}, t.marked(asm.R6)...)
}

// storage leaves the task's Mark in R0, or jumps to missing.
func (t *Tracker) storage(task asm.Register, flags int32, missing string) asm.Instructions {
	return asm.Instructions{
		asm.LoadMapPtr(asm.R1, t.marks.FD()),
		asm.Mov.Reg(asm.R2, task),
		asm.Mov.Imm(asm.R3, 0),
		asm.Mov.Imm(asm.R4, flags),
		asm.FnTaskStorageGet.Call(),
		asm.JEq.Imm(asm.R0, 0, missing),
	}
}

// marked leaves the task's Mark in R8 and its watched cgroup in R9, or ends the program.
func (t *Tracker) marked(task asm.Register) asm.Instructions {
	return append(t.storage(task, 0, "out"), asm.Mov.Reg(asm.R8, asm.R0), asm.LoadMem(asm.R9, asm.R8, 0, asm.DWord), asm.JEq.Imm(asm.R9, 0, "out"))
}

// movesOf leaves in R0 the counter of a watched cgroup, or 0.
func (t *Tracker) movesOf(id asm.Register) asm.Instructions {
	return asm.Instructions{
		asm.StoreMem(asm.RFP, -8, id, asm.DWord),
		asm.LoadMapPtr(asm.R1, t.moves.FD()),
		asm.Mov.Reg(asm.R2, asm.RFP),
		asm.Add.Imm(asm.R2, -8),
		asm.FnMapLookupElem.Call(),
	}
}

// countMove counts a move for the cgroup in R9, then in the totals, and ends the program.
func (t *Tracker) countMove() asm.Instructions {
	return append(t.movesOf(asm.R9),
		asm.JEq.Imm(asm.R0, 0, "out"),
		asm.Mov.Imm(asm.R1, 1),
		asm.StoreXAdd(asm.R0, asm.R1, asm.DWord),
		asm.LoadMapValue(asm.R0, t.totals.FD(), movesOffset),
		asm.StoreXAdd(asm.R0, asm.R1, asm.DWord),
		asm.Ja.Label("out"),
	)
}

func (t *Tracker) countLost() asm.Instructions {
	return asm.Instructions{
		asm.LoadMapValue(asm.R0, t.totals.FD(), lostOffset).WithSymbol("lost"),
		asm.Mov.Imm(asm.R1, 1),
		asm.StoreXAdd(asm.R0, asm.R1, asm.DWord),
	}
}
