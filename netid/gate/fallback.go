package gate

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/hanode/hanode/cluster"
)

// fallback is an eBPF form that adds the nftables form while some interface cannot be covered. The
// programs stay attached wherever they can be, and a packet must then pass both.
type fallback struct {
	bpf   *bpfGate
	table string
	log   *slog.Logger
	nft   atomic.Pointer[nftGate] // nil while the programs suffice; written under both locks

	mu   sync.Mutex // held while addresses change or tables are installed
	vips map[netip.Addr]uint32

	hot   sync.Mutex
	until [maxSlots]cluster.Instant // the last deadline of each slot
}

func newFallback(b *bpfGate, table string, log *slog.Logger) *fallback {
	return &fallback{bpf: b, table: table, log: log, vips: make(map[netip.Addr]uint32)}
}

func (f *fallback) put(a netip.Addr, slot uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.bpf.put(a, slot); err != nil {
		return err
	}
	f.vips[a] = slot
	if n := f.nft.Load(); n != nil {
		return n.put(a, slot)
	}
	return nil
}

func (f *fallback) forget(a netip.Addr) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.bpf.forget(a); err != nil {
		return err
	}
	delete(f.vips, a)
	if n := f.nft.Load(); n != nil {
		return n.forget(a)
	}
	return nil
}

func (f *fallback) refresh(slot uint32, deadline cluster.Instant) error {
	f.hot.Lock()
	defer f.hot.Unlock()
	f.bpf.setDeadline(slot, deadline)
	f.until[slot] = deadline
	if n := f.nft.Load(); n != nil {
		return n.refresh(slot, deadline)
	}
	return nil
}

func (f *fallback) cover(devs []device, all bool) (int, error) {
	attached, uncovered := f.bpf.cover(devs, all)
	if uncovered == nil {
		if all {
			f.removeTables()
		}
		return attached, nil
	}
	if err := f.addTables(uncovered); err != nil {
		return attached, fmt.Errorf("%s, and nftables cannot be used instead: %w", oneLine(uncovered), err)
	}
	repaired, err := f.nft.Load().cover(nil, true)
	if err != nil {
		err = fmt.Errorf("%s, and %w", oneLine(uncovered), err)
	}
	return attached + repaired, err
}

// addTables installs the nftables form, shut, and then gives it the current deadlines.
func (f *fallback) addTables(why error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nft.Load() != nil {
		return nil
	}
	vips := make(map[netip.Addr]uint32, len(f.vips))
	for a, slot := range f.vips {
		vips[a] = slot
	}
	n, err := newNFTGate(f.table, vips)
	if err != nil {
		return err
	}
	f.log.Warn("the packet gate now also uses nftables", "why", oneLine(why))
	f.hot.Lock()
	f.nft.Store(n)
	f.hot.Unlock()
	for slot := range uint32(maxSlots) {
		f.hot.Lock() // for one slot at a time, so that renewals do not wait for all of them
		if f.until[slot] != 0 {
			err = errors.Join(err, n.refresh(slot, f.until[slot]))
		}
		f.hot.Unlock()
	}
	return err
}

// removeTables ends the use of nftables.
func (f *fallback) removeTables() {
	n := f.nft.Load()
	if n == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := n.retire(); err != nil {
		f.log.Warn("cannot remove the nftables tables of the packet gate; they stay in use", "err", err)
		return
	}
	f.hot.Lock()
	f.nft.Store(nil)
	f.hot.Unlock()
	n.close()
	f.log.Info("the packet gate no longer needs nftables")
}

func (f *fallback) form() Form {
	if f.nft.Load() != nil {
		return NFT
	}
	return f.bpf.form
}

func (f *fallback) owns(h hook) bool { return f.bpf.owns(h) }

func (f *fallback) stats(into map[string]uint64) error {
	err := f.bpf.stats(into)
	if n := f.nft.Load(); n != nil {
		delete(into, Passed) // the programs miss some packets
		err = errors.Join(err, n.stats(into))
	}
	return err
}

func (f *fallback) close() {
	f.bpf.close()
	if n := f.nft.Load(); n != nil {
		n.close()
	}
}
