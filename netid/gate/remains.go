package gate

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// remains is what the kernel holds under the tags of gates, of all forms: a former incarnation's, or this one's own.
type remains struct {
	ours   func(tag string) bool
	hooks  []hook
	progs  map[ebpf.ProgramID]*ebpf.Program
	tables []*nftables.Table
}

// absent says that the kernel has no such thing to look at, or lets us see none. What we may not see we may not attach
// either, so the form will refuse later.
func absent(err error) bool {
	return gone(err) || errors.Is(err, ebpf.ErrNotSupported) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPERM) ||
		errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPROTONOSUPPORT)
}

// findRemains looks through all hooks of all interfaces and all tables for gates whose tag is one of ours.
func findRemains(ours func(tag string) bool, devs []device) (*remains, error) {
	r := &remains{ours: ours, progs: make(map[ebpf.ProgramID]*ebpf.Program)}
	for _, dev := range devs {
		for _, dir := range []direction{ingress, egress} {
			for _, list := range []func(device, direction) ([]hook, error){tcxHooks, clsactHooks} {
				hooks, err := list(dev, dir)
				if err != nil && !absent(err) {
					r.release()
					return nil, fmt.Errorf("cannot list the programs attached to interface %s: %w", dev.name, err)
				}
				for _, h := range hooks {
					if err := r.consider(h); err != nil {
						r.release()
						return nil, err
					}
				}
			}
		}
	}
	tables, err := nftTables(func(name string) bool { tag, ok := tagOfTable(name); return ok && ours(tag) })
	if err != nil && !absent(err) {
		r.release()
		return nil, err
	}
	r.tables = tables
	return r, nil
}

// consider keeps a hook whose program bears a tag of ours.
func (r *remains) consider(h hook) error {
	if r.progs[h.prog] == nil {
		prog, err := ebpf.NewProgramFromID(h.prog)
		if errors.Is(err, unix.ENOENT) {
			return nil // detached meanwhile
		}
		if err != nil {
			return fmt.Errorf("cannot inspect eBPF program %d on interface %s (requires CAP_SYS_ADMIN): %w", h.prog, h.dev.name, err)
		}
		info, err := prog.Info()
		if err != nil {
			prog.Close()
			return fmt.Errorf("cannot inspect eBPF program %d on interface %s: %w", h.prog, h.dev.name, err)
		}
		if tag, ok := tagOfProgram(info.Name); !ok || !r.ours(tag) {
			prog.Close()
			return nil
		}
		r.progs[h.prog] = prog
	}
	r.hooks = append(r.hooks, h)
	return nil
}

// shut closes everything at once and returns the addresses that were known.
func (r *remains) shut() ([]netip.Addr, error) {
	known := make(map[netip.Addr]bool)
	seen := make(map[ebpf.MapID]bool)
	for id, prog := range r.progs {
		info, err := prog.Info()
		if err != nil {
			return nil, fmt.Errorf("cannot inspect eBPF program %d: %w", id, err)
		}
		ids, _ := info.MapIDs()
		for _, id := range ids {
			if seen[id] {
				continue
			}
			seen[id] = true
			if err := shutMap(id, known); err != nil {
				return nil, err
			}
		}
	}
	for _, t := range r.tables {
		if err := nftShut(t); err != nil {
			return nil, err
		}
		addrs, err := nftAddresses(t)
		if err != nil {
			return nil, err
		}
		for _, a := range addrs {
			known[a] = true
		}
	}
	var out []netip.Addr
	for a := range known {
		out = append(out, a)
	}
	return out, nil
}

// shutMap sets every deadline to 0 if the map holds deadlines, and collects the addresses if it holds those.
func shutMap(id ebpf.MapID, known map[netip.Addr]bool) error {
	m, err := ebpf.NewMapFromID(id)
	if err != nil {
		return fmt.Errorf("cannot open map %d of the previous gate: %w", id, err)
	}
	defer m.Close()
	info, err := m.Info()
	if err != nil {
		return fmt.Errorf("cannot inspect map %d of the previous gate: %w", id, err)
	}
	switch {
	case strings.HasSuffix(info.Name, deadlinesSuffix) && m.ValueSize() == 8:
		for slot := range m.MaxEntries() {
			if err := m.Put(slot, uint64(0)); err != nil {
				return fmt.Errorf("cannot close the previous gate: %w", err)
			}
		}
	case strings.HasSuffix(info.Name, vipsSuffix) && m.KeySize() == 16:
		var addr [16]byte
		var slot uint32
		all := m.Iterate()
		for all.Next(&addr, &slot) {
			known[netip.AddrFrom16(addr).Unmap()] = true
		}
		if err := all.Err(); err != nil {
			return fmt.Errorf("cannot read the addresses of the previous gate: %w", err)
		}
	}
	return nil
}

// remove takes away what keep does not want.
func (r *remains) remove(keep func(hook) bool, keepTable func(name string) bool) error {
	var errs []error
	emptied := make(map[device]bool)
	for _, h := range r.hooks {
		if keep(h) {
			continue
		}
		errs = append(errs, h.detach())
		if h.form == Clsact {
			emptied[h.dev] = true
		}
	}
	for dev := range emptied {
		errs = append(errs, dropEmptyClsact(dev))
	}
	errs = append(errs, nftRemove(slices.DeleteFunc(r.tables, func(t *nftables.Table) bool { return keepTable(t.Name) })))
	return errors.Join(errs...)
}

func (r *remains) release() {
	for _, prog := range r.progs {
		prog.Close()
	}
}
