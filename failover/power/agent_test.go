package power

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// The test binary is its own exec step.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
	os.Exit(m.Run())
}

// testAgent logs each call. The device's name selects its behavior.
const testAgent = `#!/bin/sh
while IFS== read -r key value; do
  case $key in action) action=$value ;; name) name=$value ;; esac
done
[ $action != metadata ] || exec echo '<resource-agent><actions><action name="on"/></actions></resource-agent>'
printf '%s ' "$name:$action" >>"$0.log"
case $name:$action in
  fails:*) echo "ERROR: no route" >&2; exit 1 ;;
  hangs:*) exec sleep 1000 ;;
  stays:status) exit 0 ;;
  *:status) exit 2 ;;
esac
`

func TestLevelsAreTriedInOrder(t *testing.T) {
	for _, x := range []struct {
		levels         string // separated by "|"
		wanted         int    // how many devices may be switched
		calls, failure string
	}{
		{"ipmi|pdu", 9, "ipmi:off ipmi:status ipmi:on", ""},
		{"fails|left right", 9, "fails:off left:off right:off left:status right:status left:on right:on", ""},
		{"left stays|pdu", 9, "left:off stays:off left:status stays:status pdu:off pdu:status pdu:on", ""},
		{"hangs|pdu", 9, "pdu:off pdu:status pdu:on", ""},
		{"left fails|stays", 9, "left:off fails:off stays:off stays:status", "no route; fence device stays"},
		{"fails|pdu|ipmi", 1, "fails:off", ErrNotWanted.Error()},
	} {
		agent := filepath.Join(t.TempDir(), "agent")
		if err := os.WriteFile(agent, []byte(testAgent), 0o755); err != nil {
			t.Fatal(err)
		}
		var spec cluster.Spec
		for i, level := range strings.Split(x.levels, "|") {
			var own []cluster.FenceDeviceSpec
			for _, name := range strings.Fields(level) {
				d := cluster.FenceDeviceSpec{Name: name, Agent: agent, Nodes: []string{"a"}, Params: map[string]string{"name": name}, Level: i + 1, Action: "reboot", Timeout: time.Minute}
				if name == "hangs" {
					d.Timeout = 200 * time.Millisecond
				}
				own = append(own, d)
			}
			spec.FenceDevices = append(own, spec.FenceDevices...) // the order in the spec does not matter
		}
		var agents Agents
		devices, err := agents.Off(t.Context(), "a", spec.FenceLevels("a"), func() bool { x.wanted--; return x.wanted >= 0 })
		if (err == nil) != (x.failure == "") || err != nil && (devices != nil || !strings.Contains(err.Error(), x.failure)) {
			t.Errorf("%s: got %v, %v, want the failure %q", x.levels, devices, err, x.failure)
		}
		if err := agents.On(t.Context(), "a", devices); err != nil {
			t.Error(err)
		}
		log, _ := os.ReadFile(agent + ".log")
		if got := strings.TrimSpace(strings.TrimPrefix(string(log), "hangs:off")); got != x.calls { // it may be killed before it logs
			t.Errorf("%s: got the calls %q, want %q", x.levels, got, x.calls)
		}
	}
}
