// Package lineage remembers which processes descend from a watched cgroup, wherever they go afterwards.
//
// Four small eBPF programs keep a mark in the kernel's task storage. A process gets the mark when it executes a program
// inside a watched cgroup, and every child inherits it. The mark survives setuid, setsid, a double fork, a cleared
// environment and a move to another cgroup, and it is freed with the process. It is looked up by pidfd, so it never
// applies to another process with a reused pid. The programs also count how often a marked process has changed its
// cgroup, so nobody has to scan /proc while nothing moves.
//
// The package needs Linux 5.14 with BTF, and CAP_BPF with CAP_PERFMON. It reads no kernel structure.
package lineage

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// Mark says where a process, or its nearest ancestor, last executed a program inside a watched cgroup.
type Mark struct {
	// Path holds cgroup ids: the watched cgroup, then up to three levels below it. Unused entries are 0.
	Path [4]uint64
	// bornElsewhere is set between two tracepoints of a clone3 with CLONE_INTO_CGROUP.
	bornElsewhere uint64
}

// Tracker owns the programs and their maps. Marks are inherited for as long as it, or a copy of its Files, is open.
type Tracker struct {
	marks   *ebpf.Map // process: Mark
	moves   *ebpf.Map // id of a watched cgroup: how often its processes have moved
	handled *ebpf.Map // id of a watched cgroup: the number of moves that the daemon has dealt with
	totals  *ebpf.Map // one Totals
	links   []link.Link
}

// Totals are counters over all watched cgroups.
type Totals struct {
	Moves uint64
	Lost  uint64 // processes that got no mark because the kernel could not allocate it
}

// maxWatched is the number of cgroups that can be watched: two for each of 512 services, and a reserve.
const maxWatched = 2048

// Open loads and attaches the programs.
func Open() (_ *Tracker, err error) {
	t := new(Tracker)
	defer func() {
		if err != nil {
			t.Close()
		}
	}()
	i32, u64 := &btf.Int{Name: "int", Size: 4, Encoding: btf.Signed}, &btf.Int{Name: "u64", Size: 8}
	counters := func(name string) *ebpf.MapSpec {
		return &ebpf.MapSpec{Name: name, Type: ebpf.Hash, KeySize: 8, ValueSize: 8, MaxEntries: maxWatched, Flags: unix.BPF_F_NO_PREALLOC}
	}
	for to, spec := range map[**ebpf.Map]*ebpf.MapSpec{
		&t.marks: {Name: "hl_marks", Type: ebpf.TaskStorage, KeySize: 4, ValueSize: markSize, Flags: unix.BPF_F_NO_PREALLOC,
			Key: i32, Value: &btf.Array{Index: i32, Type: u64, Nelems: markSize / 8}},
		&t.moves:   counters("hl_moves"),
		&t.handled: counters("hl_handled"),
		&t.totals:  {Name: "hl_totals", Type: ebpf.Array, KeySize: 4, ValueSize: 16, MaxEntries: 1},
	} {
		if *to, err = ebpf.NewMap(spec); err != nil {
			return nil, explain(err)
		}
	}
	spec := &ebpf.CollectionSpec{Programs: map[string]*ebpf.ProgramSpec{}}
	for _, p := range t.programs() {
		spec.Programs[p.Name] = p
	}
	programs, err := ebpf.NewCollection(spec) // one collection reads the kernel's BTF once
	if err != nil {
		return nil, explain(err)
	}
	defer programs.Close()
	for _, p := range programs.Programs {
		l, err := link.AttachTracing(link.TracingOptions{Program: p})
		if err != nil {
			return nil, explain(err)
		}
		t.links = append(t.links, l)
	}
	return t, nil
}

// explain replaces the library's long errors with the likely cause.
func explain(err error) error {
	if errors.Is(err, unix.EPERM) {
		return errors.New("eBPF tracing is not permitted (requires CAP_BPF and CAP_PERFMON)")
	}
	return fmt.Errorf("eBPF tracing is not available (requires Linux 5.14 with BTF): %w", err)
}

// Close detaches the programs, unless another process holds the Files.
func (t *Tracker) Close() {
	all := []io.Closer{t.marks, t.moves, t.handled, t.totals}
	for _, l := range t.links {
		all = append(all, l)
	}
	for _, c := range all {
		c.Close()
	}
}

// Watch starts marking the processes that execute a program in the cgroup with this id, or below it.
func (t *Tracker) Watch(id uint64) error {
	if err := t.moves.Update(id, uint64(0), ebpf.UpdateNoExist); err != nil && !errors.Is(err, ebpf.ErrKeyExist) {
		return fmt.Errorf("cannot watch a cgroup: %w", err)
	}
	return nil
}

// Forget undoes Watch.
func (t *Tracker) Forget(id uint64) {
	_ = t.moves.Delete(id) // either entry may be missing
	_ = t.handled.Delete(id)
}

// Moves counts how often a process of a watched cgroup has changed its cgroup.
func (t *Tracker) Moves(id uint64) uint64 { return counter(t.moves.FD(), id) }

// SetHandled records that the first n moves of a cgroup need no Hunter any more.
func (t *Tracker) SetHandled(id, n uint64) error { return t.handled.Put(id, n) }

// Totals reads the counters.
func (t *Tracker) Totals() (out Totals, err error) {
	err = t.totals.Lookup(uint32(0), &out)
	return out, err
}

// MarkOf returns the mark of a process, which is zero if it has none. The error is ESRCH if the process is gone.
func (t *Tracker) MarkOf(pid int) (Mark, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // the pid belongs to a thread by now
			err = unix.ESRCH
		}
		return Mark{}, err
	}
	defer unix.Close(fd)
	m := markOf(t.marks.FD(), fd)
	if m.Path[0] == 0 && unix.PidfdSendSignal(fd, 0, nil, 0) == unix.ESRCH {
		return m, unix.ESRCH
	}
	return m, nil
}

// Files returns copies of the descriptors, for NewHunter in another process. The caller closes them.
func (t *Tracker) Files() (out []*os.File, err error) {
	fds := []int{t.marks.FD(), t.moves.FD(), t.handled.FD()}
	for _, l := range t.links {
		raw, ok := l.(interface{ FD() int })
		if !ok {
			return nil, fmt.Errorf("an eBPF link of type %T has no file descriptor", l)
		}
		fds = append(fds, raw.FD())
	}
	for _, fd := range fds {
		dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			for _, f := range out {
				f.Close()
			}
			return nil, fmt.Errorf("cannot duplicate an eBPF file descriptor: %w", err)
		}
		out = append(out, os.NewFile(uintptr(dup), "bpf"))
	}
	return out, nil
}
