package node

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestACgroupThatCannotTakeAProcessIsAFault(t *testing.T) {
	parent := t.TempDir()
	root := parent + "/hanode"
	if why := cgroupFault(root); !strings.Contains(why, "cannot create a cgroup") {
		t.Errorf("without a cgroup: %q", why)
	}
	for limit, broken := range map[string]bool{"max": false, "41": false, "40": true} {
		for _, err := range []error{os.MkdirAll(root, 0o755), os.WriteFile(parent+"/pids.current", []byte("40\n"), 0o644), os.WriteFile(parent+"/pids.max", []byte(limit+"\n"), 0o644)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if why := cgroupFault(root); (why != "") != broken {
			t.Errorf("with the limit %s: %q", limit, why)
		}
	}
}

func TestAHungProbeEndsReadinessAndDelaysNoOtherService(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s, repaired, began := r.host(runningProgram("/bin/sh")), make(chan struct{}), time.Now()
		r.until("the standby is ready", func() bool { return r.health().Ready })
		r.until("the core is told of the hang", func() bool {
			s.probeReadiness(func(s *hosted) { <-repaired; n.lookAt(s) })
			return !r.health().Ready
		})
		r.contains(s.WhyUnready(), "hung")
		r.equal("within 12 s", time.Since(began) < 12*time.Second, true)
		close(repaired)
		r.until("the standby is ready again", func() bool { return r.health().Ready })
	})
}
