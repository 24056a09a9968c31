package gate

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// hook is a place where a program is attached.
type hook struct {
	dev  device
	dir  direction
	form Form
	prog ebpf.ProgramID
	bpf  *netlink.BpfFilter // clsact
}

// gone says that the interface or the thing attached to it is not there (any more), or that this kernel never had it.
func gone(err error) bool {
	return errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENXIO)
}

func tcxType(dir direction) ebpf.AttachType {
	if dir == egress {
		return ebpf.AttachTCXEgress
	}
	return ebpf.AttachTCXIngress
}

// tcxHooks lists what is attached to the tcx hooks of an interface, in the order of execution.
func tcxHooks(dev device, dir direction) ([]hook, error) {
	res, err := link.QueryPrograms(link.QueryOptions{Target: dev.index, Attach: tcxType(dir)})
	if err != nil {
		return nil, err
	}
	var out []hook
	for _, p := range res.Programs {
		out = append(out, hook{dev: dev, dir: dir, form: TCX, prog: p.ID})
	}
	return out, nil
}

// attachTCX attaches prog without a link (see the package comment) in front of all others.
func attachTCX(dev device, dir direction, prog *ebpf.Program) error {
	return link.RawAttachProgram(link.RawAttachProgramOptions{Target: dev.index, Program: prog, Attach: tcxType(dir), Anchor: link.Head()})
}

func clsactParent(dir direction) uint32 {
	if dir == egress {
		return netlink.HANDLE_MIN_EGRESS
	}
	return netlink.HANDLE_MIN_INGRESS
}

// linkOf is all that package netlink wants to know of an interface.
func linkOf(dev device) netlink.Link {
	return &netlink.GenericLink{LinkAttrs: netlink.LinkAttrs{Index: dev.index, Name: dev.name}}
}

// clsactHooks lists the eBPF filters of an interface.
func clsactHooks(dev device, dir direction) ([]hook, error) {
	filters, err := netlink.FilterList(linkOf(dev), clsactParent(dir))
	if err != nil {
		return nil, err
	}
	var out []hook
	for _, f := range filters {
		if b, ok := f.(*netlink.BpfFilter); ok {
			out = append(out, hook{dev: dev, dir: dir, form: Clsact, prog: ebpf.ProgramID(b.Id), bpf: b})
		}
	}
	return out, nil
}

// clsact is the qdisc that holds the filters of an interface.
func clsact(dev device) netlink.Qdisc {
	return &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{LinkIndex: dev.index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}}
}

// firstFilter is the priority of the gate's filters: before all others. A filter that exists under the same handle is
// replaced in one step.
const firstFilter = 1

// attachClsact attaches prog as a direct-action filter (tc-bpf(8)), which outlives the process, and makes the clsact
// qdisc where it is missing.
func attachClsact(tag string, handle uint32, dev device, dir direction, prog *ebpf.Program) error {
	if err := ensureClsact(dev); err != nil {
		return err
	}
	err := netlink.FilterReplace(&netlink.BpfFilter{
		FilterAttrs: netlink.FilterAttrs{
			LinkIndex: dev.index, Parent: clsactParent(dir), Handle: handle, Priority: firstFilter, Protocol: unix.ETH_P_ALL,
		},
		Fd: prog.FD(), Name: tag, DirectAction: true,
	})
	if errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("priority %d is in use by a tc filter of a different type or protocol: %w", firstFilter, err)
	}
	if err != nil {
		return fmt.Errorf("cannot add a tc filter with priority %d: %w", firstFilter, err)
	}
	return nil
}

// ensureClsact adds the clsact qdisc where it is missing. An ingress qdisc occupies the same place and
// accepts filters for both directions, but runs them only on incoming packets.
func ensureClsact(dev device) error {
	err := netlink.QdiscAdd(clsact(dev))
	if err == nil {
		return nil
	}
	qdiscs, listErr := netlink.QdiscList(linkOf(dev))
	for _, q := range qdiscs {
		switch {
		case q.Attrs().Parent != netlink.HANDLE_CLSACT:
		case q.Type() == "clsact":
			return nil
		default:
			return fmt.Errorf("the interface has an %s qdisc, which cannot filter outgoing packets", q.Type())
		}
	}
	return fmt.Errorf("cannot add a clsact qdisc: %w", errors.Join(err, listErr))
}

// detach takes a hook away. What is gone already is no error.
func (h hook) detach() error {
	var err error
	switch h.form {
	case TCX:
		var prog *ebpf.Program
		if prog, err = ebpf.NewProgramFromID(h.prog); err == nil {
			err = link.RawDetachProgram(link.RawDetachProgramOptions{Target: h.dev.index, Program: prog, Attach: tcxType(h.dir)})
			prog.Close()
		}
	case Clsact:
		err = netlink.FilterDel(h.bpf)
	}
	if err != nil && !gone(err) && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("cannot detach the gate from %s: %w", h.dev.name, err)
	}
	return nil
}

// dropEmptyClsact removes the clsact qdisc from an interface that has no filter on it any more.
func dropEmptyClsact(dev device) error {
	for _, dir := range []direction{ingress, egress} {
		filters, err := netlink.FilterList(linkOf(dev), clsactParent(dir))
		if err != nil || len(filters) > 0 {
			return nil
		}
	}
	err := netlink.QdiscDel(clsact(dev))
	if err != nil && !gone(err) && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("cannot remove the clsact qdisc from %s: %w", dev.name, err)
	}
	return nil
}
