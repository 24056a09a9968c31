package lab

import (
	"os"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

const asyncSpec = `
cluster {
  profile = "wan"
}

service "files" {
  nodes = ["a", "b"]
  volume "data" {
    path = "/srv/files"
    mode = "async"
  }
  process "idle" { start = ["/bin/sleep", "86400"] }
}
`

// TestTopologiesMoveAnAsynchronousService follows the remedy of a refused switchover.
func TestTopologiesMoveAnAsynchronousService(t *testing.T) {
	if os.Getenv("HANODE_TOPOLOGIES") == "" {
		t.Skip("run by: make test-topologies")
	}
	o := emptyOffice(t)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	must(t, os.WriteFile(o.at(nodeA, "/root/shop.hcl"), []byte(asyncSpec), 0o644))
	o.types(nodeA, "hanode apply shop.hcl && hanode wait files --for active --timeout 50s && echo kept > /srv/files/note")
	o.tells(nodeA, "hanode switchover files --yes", api.ExitRefused, `mode = "sync-on-fsync"`)
	o.types(nodeA, "sed -i s/async/sync-on-fsync/ shop.hcl && hanode apply shop.hcl --yes")
	o.types(nodeA, "hanode service stop files --yes && hanode service start files --yes && hanode wait files --for protected --timeout 50s")
	o.types(nodeA, "hanode switchover files --to b --yes")
	o.tells(nodeB, "cat /srv/files/note", 0, "kept")
}
