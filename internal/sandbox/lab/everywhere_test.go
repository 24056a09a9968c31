package lab

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// The process of web is healthy while /run/web.up exists. A start creates that file, unless /root/broken exists.
const restartAndPartitionSpec = `
cluster {
  profile = "wan"
}

service "web" {
  nodes = ["a", "b"]
  process "web" { start = ["/bin/sh", "-c", "test -e /root/broken || touch /run/web.up; exec sleep inf"] }
  check "up" {
    exec = ["/usr/bin/test", "-e", "/run/web.up"]
    for  = "1h"
  }
}

service "app" {
  nodes        = ["a", "b"]
  run          = "everywhere"
  on_partition = "stop"
  process "app" { start = ["/bin/sleep", "86400"] }
  check "running" {
    exec     = ["/usr/bin/pgrep", "-fx", "/bin/sleep 86400"]
    every    = "200ms"
    failures = 2
  }
}

service "users" {
  nodes          = ["b", "a"]
  requires       = ["app"]
  failback       = "automatic"
  failback_after = "0s"
  vip "10.0.0.62/24" {}
}
`

func TestRestartFirstAndOnPartition(t *testing.T) {
	o := emptyOffice(t)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	must(t, os.WriteFile(o.at(nodeA, "/root/shop.hcl"), []byte(restartAndPartitionSpec), 0o644))
	o.types(nodeA, "hanode apply shop.hcl && hanode wait web --for protected --timeout 50s")

	o.types(nodeA, "rm /run/web.up")
	o.tells(nodeB, "hanode failover web --restart-first --plan", api.ExitDone, "restart web on a")
	o.tells(nodeB, "hanode failover web --restart-first=1ms --yes", api.ExitUsage, "between 1s and")
	o.tells(nodeB, "hanode failover web --restart-first --yes", api.ExitDone, "web is healthy on a after a restart")
	o.types(nodeA, "rm /run/web.up && touch broken")
	o.tells(nodeB, "hanode failover web --restart-first=1s --yes", api.ExitDone, "did not become healthy on a within 1s")
	o.sees(nodeB, "test -e /run/web.up && echo up", "up", time.Minute)

	const app, address = "pgrep -fx '/bin/sleep 86400' > /dev/null && echo running || echo stopped", "ip -br address | grep -c 10.0.0.62"
	o.sees(nodeB, address, "1", time.Minute)
	o.types(nodeA, "hanode wait app --for protected --timeout 50s")
	must(t, o.world.Cut(o.ctx, nodeA, nodeB))
	o.sees(nodeA, address, "1", time.Minute)
	o.sees(nodeB, app, "stopped", time.Minute)
	o.sees(nodeA, "hanode status | tr -s '[:space:]' ' '", "b is excluded until it can reach a", time.Minute)
	if out := o.types(nodeA, app) + o.types(nodeB, app); strings.Join(strings.Fields(out), " ") != "running stopped" {
		t.Errorf("app on a and b: %s", out)
	}
	o.sees(nodeB, "hanode status app | tr -s '[:space:]' ' '", "this node cannot reach a, so its state is unknown here", time.Minute)
	o.tells(nodeA, "hanode service clear app --yes", api.ExitRefused, "without the writes that the other nodes have accepted")
	o.tells(nodeA, "hanode service clear app --plan", api.ExitDone, "--discard app")
	o.tells(nodeA, "hanode switchover app --yes", api.ExitRefused, "cannot be moved")
	must(t, o.world.Heal(o.ctx))
	o.sees(nodeB, address, "1", time.Minute)
	o.tells(nodeB, app, 0, "running")
	o.tells(nodeA, "hanode service restart app --plan", api.ExitDone, "users requires app")
}
