package vip

import (
	"net/netip"
	"strings"
	"testing"
)

func TestAddressesBeyondWhatANodeWatchesAreRefusedWithTheNumber(t *testing.T) {
	addrs := make([]netip.Addr, maxKnown+1)
	for i := range addrs {
		addrs[i] = netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
	}
	if err := Room(addrs); err == nil || !strings.Contains(err.Error(), "1025 VIPs") || !strings.Contains(err.Error(), "the limit is 1024") {
		t.Errorf("%d addresses: %v", len(addrs), err)
	}
	if err := Room(addrs[:500]); err != nil {
		t.Errorf("500 addresses: %v", err)
	}
}
