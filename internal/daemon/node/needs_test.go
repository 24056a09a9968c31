package node

import (
	"os"
	"strings"
	"testing"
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
