package cluster

import (
	"testing"
	"time"
)

// Voters of different versions must compute the same wait from a TTL. The expected values are those of the released versions.
func TestTheWaitForATTLNeverChanges(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{40: 50_400, 41: 51_410, 100: 111_000, 140: 151_400, 141: 162_410, 250: 272_500, 600: 636_000, 1500: 1_565_000, 3000: 3_130_000} {
		if got := Wait(ttl * time.Millisecond); got != want*time.Microsecond {
			t.Errorf("a lease of %d ms: the wait is %v, want %v", ttl, got, want*time.Microsecond)
		}
	}
}

func TestEveryProfileCoversTheDriftOfTwoClocks(t *testing.T) {
	for _, p := range profiles {
		lease, wait := p.TTL*100/(100-DriftPercent), p.Wait()*100/(100+DriftPercent) // in real time, at worst
		if wait <= lease || p.TTL < ShortestTTL || p.Kick >= p.TTL || 5*p.Renew > p.TTL {
			t.Errorf("%+v: the lease can last %v, and the wait %v", p, lease, wait)
		}
	}
}
