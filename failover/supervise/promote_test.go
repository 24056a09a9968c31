package supervise

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestPromoteIsRepeatedOnlyWhileTheStandbyMayBeStarting(t *testing.T) {
	tried := filepath.Join(t.TempDir(), "tried")
	for _, x := range []struct {
		script  string
		timeout time.Duration
		want    string
	}{
		{"test -e " + tried + " || { touch " + tried + "; exit 1; }", tier.Hang, ""},
		{"exit 4", 500 * time.Millisecond, "the promote command"},
	} {
		t.Run("", func(t *testing.T) {
			p := sh("p", forever)
			p.Ready, p.StartTimeout, p.Standby, p.Promote = "checks", x.timeout, "hot", []string{"/bin/sh", "-c", x.script}
			w := newWorld(t, nil, p)
			w.start(Standby)
			err := w.Start(within(t, tier.Hang), Active, 2)
			if (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
				t.Errorf("%s: got %v", x.script, err)
			}
		})
	}
}
