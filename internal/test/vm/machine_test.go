package vm

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// The power cut scenarios prove nothing unless a cut loses exactly the data that was not synced.
func TestPowerOffLosesThePageCache(t *testing.T) {
	if !selected(t, "page-cache") {
		t.Skip(tier.NotSelected)
	}
	began := time.Now()
	m := One(t, Config{})
	t.Logf("booted after %v: %s", time.Since(began).Round(time.Second), m.Run(t, "uname -r; systemctl is-system-running --wait"))
	m.Run(t, `for d in /root /var/lib/postgresql; do echo synced > $d/file; sync $d/file $d; echo cached >> $d/file; done`)
	PowerOff(m)
	Boot(t, m)
	if got := strings.Fields(m.Run(t, "cat /root/file /var/lib/postgresql/file")); strings.Join(got, " ") != "synced synced" {
		t.Errorf("after a power cut the two files contain %q, want only the synced line of each", got)
	}
}
