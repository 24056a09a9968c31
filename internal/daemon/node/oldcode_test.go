package node

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/supervise/oldcode"
)

func TestServicesAreScannedForOldCodeOnlyWhenThereIsAReason(t *testing.T) {
	services, now := []*hosted{{}}, time.Now()
	w := oldCodeWatch{scanned: now}
	self := oldcode.Finding{PID: os.Getpid(), File: "/usr/lib/libssl.so.3"}
	gone := oldcode.Finding{PID: 1 << 30, File: self.File}
	for _, step := range []struct {
		name          string
		stamp         int64
		passes        time.Duration
		onScan        oldcode.Finding
		scans, alarms int
	}{
		{"idle", 0, oldCodeEvery, self, 0, 0},
		{"an upgrade", 1, oldCodeEvery, gone, 1, 0},
		{"its package has restarted it", 1, oldCodeEvery, oldcode.Finding{}, 1, 0},
		{"idle again", 1, oldCodeEvery, self, 0, 0},
		{"a file was replaced by hand", 1, oldCodeScan, self, 1, 0},
		{"it still runs", 1, oldCodeEvery, self, 0, 1},
	} {
		scans := 0
		now = now.Add(step.passes)
		got := w.round(services, step.stamp, now, func(*hosted) []int { return nil }, func([]int) oldcode.Finding { scans++; return step.onScan })
		if scans != step.scans || len(got) != step.alarms {
			t.Errorf("%s: %d scans and %d alarms, want %d and %d", step.name, scans, len(got), step.scans, step.alarms)
		}
	}
}
