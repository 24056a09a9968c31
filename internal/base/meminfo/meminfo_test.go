package meminfo

import (
	"maps"
	"testing"
)

func TestSizesAreInBytesAndCountsAreUnchanged(t *testing.T) {
	got := Parse("MemTotal:        2048 kB\nMemAvailable:\nHugePages_Total:       4\n")
	if want := map[string]int64{"MemTotal": 2 << 20, "HugePages_Total": 4}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
