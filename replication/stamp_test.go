package replication

import "testing"

func TestTheLimitOfAStamp(t *testing.T) {
	const at = 1000e9
	running := Stamp{At: at, Running: true}
	for name, c := range map[string]struct {
		stamp   Stamp
		booted  int64
		ordered bool
		want    int64
	}{
		"closed":                    {running.Renewed(at+5, false), at + 9e9, false, at + 5},
		"closed after a clock step": {running.Renewed(at-60e9, false), 0, true, at + 50e6},
		"crashed":                   {running, 0, true, at + 250e6},
		"rebooted":                  {running, at + 30e9, true, at + 30e9},
		"rescue system in between":  {running, at + 3600e9, true, at + 120e9},
		"no journal, long idle":     {running, at + 3600e9, false, at + 3600e9},
		"no journal":                {running, 0, false, at + 120e9},
	} {
		if got := c.stamp.Limit(c.booted, c.ordered); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
