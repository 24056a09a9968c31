package spec

import "testing"

func TestSetsRestartsReadsOnlyTheNamedBlocks(t *testing.T) {
	const text = `
service "set" {
  on_failure { restarts = 2 }
}
service "unset" {
  on_failure { within = "1m" } # restarts = 2
  check "port" {
    on_failure { restarts = 2 }
  }
}`
	for x, want := range map[[2]string]bool{{"set", ""}: true, {"set", "ping"}: true, {"unset", ""}: false, {"unset", "ping"}: false, {"unset", "port"}: true} {
		if got := SetsRestarts([]byte(text), x[0], x[1]); got != want {
			t.Errorf("%q: got %v", x, got)
		}
	}
}
