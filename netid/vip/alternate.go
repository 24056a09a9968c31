package vip

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
)

// usualReturnAfter is how long a preferred interface must have its link before a VIP returns to it. A switch port may report a link some
// seconds before it forwards frames, and a bad cable flaps.
const usualReturnAfter = 10 * time.Second

// interfaces are those that the VIP may use, in order of preference.
func (a Address) interfaces() []string { return append([]string{a.Interface}, a.Alternates...) }

func (a Address) onAlternate(at place) bool {
	return len(a.Alternates) > 0 && at.parentName != a.Interface
}

// noteLinks records since when each interface has had a link. prep is held.
func (k *Keeper) noteLinks(snap *snapshot, now time.Time) {
	since := make(map[int]time.Time, len(snap.links))
	for _, l := range snap.links {
		if t, was := k.linkSince[l.Index]; l.Up && was {
			since[l.Index] = t
		} else if l.Up {
			since[l.Index] = now
		}
	}
	k.linkSince = since
}

// chooseInterface returns the first of a VIP's interfaces that has a link. The VIP leaves a working interface only for one whose link is
// stable. If none has a link, it stays where it is. prep is held.
func (k *Keeper) chooseInterface(snap *snapshot, a Address, before *slot, now time.Time) string {
	current := a.Interface
	if before != nil && before.err == nil && slices.Contains(a.Alternates, before.at.parentName) {
		current = before.at.parentName
	}
	l := snap.byName(current)
	works := l != nil && l.Up
	for _, name := range a.interfaces() {
		if l := snap.byName(name); l != nil && l.Up && (!works || name == current || now.Sub(k.linkSince[l.Index]) >= k.cfg.ReturnAfter) {
			return name
		}
	}
	return current
}

// prepareAlternates keeps the VIP's other interfaces from answering ARP requests for it.
func prepareAlternates(snap *snapshot, a Address) error {
	if len(a.Alternates) == 0 {
		return nil
	}
	for _, name := range a.interfaces() {
		if snap.byName(name) == nil {
			continue
		}
		if err := setSysctls(name, carrierSysctls[:]); err != nil {
			return err
		}
	}
	return nil
}

// addressDeletions are the requests that remove a VIP from each interface that it may use, so that the guard's copy stays valid when it
// moves to another. mu is held.
func (k *Keeper) addressDeletions(s *slot) [][]byte {
	if len(s.Alternates) == 0 {
		return [][]byte{DeleteMessage(s.at.index, s.Prefix)}
	}
	var indexes []int
	names := s.interfaces()
	for _, l := range k.state {
		name := l.Name
		if s.virtual() {
			if name = k.state[l.Parent].Name; l.Name != vmacName(l.Parent, s.MAC) {
				continue
			}
		}
		if slices.Contains(names, name) {
			indexes = append(indexes, l.Index)
		}
	}
	slices.Sort(indexes)
	var out [][]byte
	for _, index := range indexes {
		out = append(out, DeleteMessage(index, s.Prefix))
	}
	return out
}

// OnAlternate describes the first VIP of a service that uses an alternate interface on this node, or would after a takeover; "": none.
func (k *Keeper) OnAlternate(svc cluster.ServiceNo) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.slots {
		if s.Service == svc && s.err == nil && s.onAlternate(s.at) {
			verb := "would use"
			if k.tenures[svc] != nil {
				verb = "uses"
			}
			return fmt.Sprintf("%s lost its link, so %v %s the alternate interface %s", s.Interface, s.Prefix.Addr(), verb, s.at.parentName)
		}
	}
	return ""
}
