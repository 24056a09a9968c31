package gate

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/netid/nlmsg"
)

// cover reads the tables back and restores them if they differ. They cover every interface, so a single new one needs nothing.
func (n *nftGate) cover(_ []device, all bool) (repaired int, err error) {
	if !all {
		return 0, nil
	}
	err = n.restore()
	n.mu.Lock()
	defer n.mu.Unlock()
	if repaired, n.repaired = n.repaired, 0; err == nil && n.repairs.frequent() {
		err = errors.New("another program keeps removing or changing the gate's nftables tables")
	}
	return repaired, err
}

// restore installs the tables again unless they are intact, and repeats the last deadline of every slot.
func (n *nftGate) restore() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.retired {
		return nil
	}
	if intact, err := n.intact(); intact || err != nil {
		return err
	}
	n.repairs.add()
	if err := n.install(); err != nil {
		return err
	}
	n.repaired++
	var errs []error
	for slot := range uint32(maxSlots) {
		n.hot.Lock()
		if until := n.until[slot]; until != 0 {
			errs = append(errs, n.send(slot, until))
		}
		n.hot.Unlock()
	}
	return errors.Join(errs...)
}

// retire deletes the tables. A refresh that is under way or comes later does nothing.
func (n *nftGate) retire() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	tables, err := nftTables(n.own)
	if err == nil {
		err = nftRemove(tables)
	}
	if err != nil {
		return err
	}
	n.retired = true
	n.hot.Lock()
	defer n.hot.Unlock()
	clear(n.slots)
	return nil
}

// intact reports whether the kernel has the tables that install made, with exactly the known addresses. Callers hold mu.
func (n *nftGate) intact() (bool, error) {
	if now, err := n.fingerprint(); err != nil || now != n.installed || now == "" {
		return false, err
	}
	for _, set := range []struct {
		family nftables.TableFamily
		name   string
		v4     bool
	}{{nftables.TableFamilyINet, nftKnown4, true}, {nftables.TableFamilyINet, nftKnown6, false}, {nftables.TableFamilyARP, nftKnown4, true}} {
		have, err := n.elements(set.family, set.name)
		if err != nil {
			return false, err
		}
		for a := range n.vips {
			if a.Is4() == set.v4 && !have[a] {
				return false, nil
			}
			delete(have, a)
		}
		if len(have) > 0 {
			return false, nil
		}
	}
	return true, nil
}

// nftaTableHandle is NFTA_TABLE_HANDLE. The kernel never reuses the handle of a table, so it tells the
// installed table from a copy that a firewall has loaded from a saved ruleset.
const nftaTableHandle = 4

// fingerprint describes both tables: identity, flags (a table can be dormant) and rules without their
// counters. It is "" if a table is missing or has no rules.
func (n *nftGate) fingerprint() (string, error) {
	var out strings.Builder
	for _, family := range nftFamilies() {
		err := n.dump(unix.NFT_MSG_GETTABLE, family, nil, func(table map[uint16][]byte) {
			if unix.ByteSliceToString(table[unix.NFTA_TABLE_NAME]) == n.table {
				fmt.Fprintf(&out, "table %x %x\n", table[nftaTableHandle], table[unix.NFTA_TABLE_FLAGS])
			}
		})
		if err != nil {
			return "", err
		}
		rules := 0
		err = n.dump(unix.NFT_MSG_GETRULE, family, map[uint16]string{unix.NFTA_RULE_TABLE: n.table}, func(rule map[uint16][]byte) {
			rules++
			out.Write(rule[unix.NFTA_RULE_CHAIN])
			nlmsg.Attrs(rule[unix.NFTA_RULE_EXPRESSIONS], func(_ uint16, expr []byte) {
				if unix.ByteSliceToString(attributes(expr)[unix.NFTA_EXPR_NAME]) != "counter" {
					out.Write(expr)
				}
			})
		})
		if err != nil || rules == 0 {
			return "", err
		}
	}
	return out.String(), nil
}

// elements lists the addresses in a set.
func (n *nftGate) elements(family nftables.TableFamily, set string) (map[netip.Addr]bool, error) {
	have := make(map[netip.Addr]bool)
	filter := map[uint16]string{unix.NFTA_SET_ELEM_LIST_TABLE: n.table, unix.NFTA_SET_ELEM_LIST_SET: set}
	err := n.dump(unix.NFT_MSG_GETSETELEM, family, filter, func(list map[uint16][]byte) {
		nlmsg.Attrs(list[unix.NFTA_SET_ELEM_LIST_ELEMENTS], func(_ uint16, element []byte) {
			key := attributes(attributes(element)[unix.NFTA_SET_ELEM_KEY])[unix.NFTA_DATA_VALUE]
			if a, ok := netip.AddrFromSlice(key); ok {
				have[a] = true
			}
		})
	})
	return have, err
}

// dump calls each for every object of a list; a table or set that is missing has none. It ignores
// NLM_F_DUMP_INTR, which every refresh causes without changing what is listed here.
func (n *nftGate) dump(request uint16, family nftables.TableFamily, filter map[uint16]string, each func(map[uint16][]byte)) error {
	const nfgenmsg = 4
	req := append(nlmsg.New(unix.NFNL_SUBSYS_NFTABLES<<8|request, unix.NLM_F_DUMP), byte(family), 0, 0, 0)
	for typ, value := range filter {
		req = nlmsg.Attr(req, typ, append([]byte(value), 0))
	}
	err := n.reader.Ask(nlmsg.Finish(req), func(typ, flags uint16, body []byte) (done bool, err error) {
		switch {
		case typ == unix.NLMSG_ERROR:
			return true, nlmsg.AckError(flags, body)
		case typ != unix.NLMSG_DONE && len(body) >= nfgenmsg:
			each(attributes(body[nfgenmsg:]))
		}
		return typ == unix.NLMSG_DONE, nil
	})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("cannot read back the nftables table %s: %w", n.table, err)
	}
	return nil
}

func attributes(b []byte) map[uint16][]byte {
	out := make(map[uint16][]byte)
	nlmsg.Attrs(b, func(typ uint16, value []byte) { out[typ] = value })
	return out
}
