package gate

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// bpfGate is the gate in the forms tcx and clsact: maps, programs and where they are attached.
type bpfGate struct {
	*maps
	// The kernel cannot reorder attached programs. To get ahead of a foreign one without a gap, the gate
	// attaches its other copy first and then detaches this one. The second copy is loaded when needed.
	copies [2]*programs
	ids    map[ebpf.ProgramID]identity
	form   Form
	tag    string
	handle uint32 // clsact: of the filters of the first copy

	covered map[int]bool // indexes of the interfaces that had the gate at the last read-back
	repairs repairs
}

// identity says which program of this incarnation an id stands for.
type identity struct {
	dir     direction
	framing framing
	copyNo  int
}

func newBPFGate(form Form, tag string, handle uint32) (_ *bpfGate, err error) {
	b := &bpfGate{form: form, tag: tag, handle: handle, ids: make(map[ebpf.ProgramID]identity), covered: make(map[int]bool)}
	defer func() {
		if err != nil {
			b.close()
		}
	}()
	if b.maps, err = newMaps(tag); err != nil {
		return nil, err
	}
	if b.maps.offset, err = measuredOffset(); err != nil {
		return nil, err
	}
	if err = b.load(0); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *bpfGate) load(copyNo int) error {
	if b.copies[copyNo] != nil {
		return nil
	}
	progs, err := loadPrograms(b.tag, b.maps)
	if err != nil {
		return err
	}
	if err := progs.identify(copyNo, b.ids); err != nil {
		progs.close()
		return err
	}
	b.copies[copyNo] = progs
	return nil
}

func measuredOffset() (time.Duration, error) {
	clock, err := newKernelClock()
	if err != nil {
		return 0, err
	}
	defer clock.close()
	return clockOffset(clock.read)
}

// cover reads the programs back on devs, and returns on how many interfaces it had to attach them.
func (b *bpfGate) cover(devs []device, all bool) (attached int, err error) {
	var errs []error
	had, repaired := b.covered, false
	if all {
		b.covered = make(map[int]bool, len(devs))
	}
	for _, dev := range devs {
		changed, err := b.coverOne(dev)
		if err != nil && dev.exists() {
			errs = append(errs, fmt.Errorf("interface %s: %w", dev.name, err))
		}
		if changed {
			attached++
			repaired = repaired || had[dev.index]
		}
		b.covered[dev.index] = err == nil
	}
	if repaired {
		b.repairs.add()
	}
	if b.repairs.frequent() {
		errs = append(errs, errors.New("another program keeps removing or displacing the gate's eBPF programs"))
	}
	return attached, errors.Join(errs...)
}

// exists is false only if the kernel says that the interface is gone. The error of an attachment does
// not tell: ENOENT also means that a kernel module is missing.
func (dev device) exists() bool {
	devs, err := listDevices()
	return err != nil || slices.ContainsFunc(devs, func(d device) bool { return d.index == dev.index })
}

func (b *bpfGate) coverOne(dev device) (changed bool, err error) {
	for _, dir := range []direction{ingress, egress} {
		attached, err := b.putFirst(dev, dir)
		if changed = changed || attached; err != nil {
			return changed, err
		}
		if b.form != Clsact {
			continue
		}
		if before, _ := tcxHooks(dev, dir); slices.ContainsFunc(before, hook.foreign) { // older kernels have none to list
			return changed, errors.New("another tool's tcx program runs before the gate's filter")
		}
	}
	return changed, nil
}

// putFirst returns nil only when it has read back that the right program runs before all foreign ones.
func (b *bpfGate) putFirst(dev device, dir direction) (attached bool, err error) {
	const attempts = 3
	for attempt := 0; ; attempt++ {
		hooks, err := b.running(dev, dir)
		if err != nil {
			return attached, err
		}
		right := func(h hook) bool {
			id, ok := b.ids[h.prog]
			return ok && id.dir == dir && id.framing == dev.framing && h.decidesAll()
		}
		copyNo := 0
		if at := slices.IndexFunc(hooks, right); at >= 0 {
			for _, later := range hooks[at+1:] {
				if right(later) {
					err = errors.Join(err, later.detach())
				}
			}
			if err != nil || !slices.ContainsFunc(hooks[:at], hook.foreign) {
				return attached, err
			}
			copyNo = 1 - b.ids[hooks[at].prog].copyNo
		}
		if attempt == attempts {
			return attached, errors.New("cannot keep the gate's eBPF program ahead of another tool's program")
		}
		if err := b.attach(dev, dir, copyNo); err != nil {
			return attached, err
		}
		attached = true
	}
}

// running lists the programs that the kernel runs at a hook, in order.
func (b *bpfGate) running(dev device, dir direction) ([]hook, error) {
	if b.form == TCX {
		return tcxHooks(dev, dir)
	}
	hooks, err := clsactHooks(dev, dir)
	if errors.Is(err, unix.EINVAL) {
		return nil, nil // no clsact qdisc yet
	}
	return slices.DeleteFunc(hooks, func(h hook) bool { return h.bpf.Chain != nil && *h.bpf.Chain != 0 }), err
}

// attach puts a program at the head of a hook. Among tc filters of one priority, the newest runs first.
func (b *bpfGate) attach(dev device, dir direction, copyNo int) error {
	if err := b.load(copyNo); err != nil {
		return err
	}
	prog := b.copies[copyNo][dir][dev.framing]
	if b.form == Clsact {
		return attachClsact(b.tag, b.handle^uint32(copyNo)<<1, dev, dir, prog)
	}
	return attachTCX(dev, dir, prog)
}

// decidesAll reports whether the program sees every packet, and its verdict counts. A tc priority holds
// one kind of filter for one protocol, so only other eBPF filters can precede a filter of priority 1.
func (h hook) decidesAll() bool {
	return h.form == TCX || h.bpf.Priority == firstFilter && h.bpf.Protocol == unix.ETH_P_ALL && h.bpf.DirectAction
}

// foreign reports whether a program could let a packet bypass the ones after it. A gate never does, whichever node it belongs to.
func (h hook) foreign() bool {
	prog, err := ebpf.NewProgramFromID(h.prog)
	if err != nil {
		return true
	}
	defer prog.Close()
	info, err := prog.Info()
	if err != nil {
		return true
	}
	_, isGate := tagOfProgram(info.Name)
	return !isGate
}

func (b *bpfGate) owns(h hook) bool {
	_, ok := b.ids[h.prog]
	return ok && h.form == b.form
}

func (b *bpfGate) close() {
	for _, progs := range b.copies {
		if progs != nil {
			progs.close()
		}
	}
	if b.maps != nil {
		b.maps.close()
	}
}
