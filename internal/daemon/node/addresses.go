package node

import (
	"path/filepath"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/daemon/site"
)

func sitesDir(d *member.Dir) string { return filepath.Join(d.Path, "sites") }

// ReaddressSite changes where a stopped node looks for the nodes of another site.
func ReaddressSite(d *member.Dir, name string, to map[string]membership.Location) ([]member.Move, error) {
	return site.Readdress(sitesDir(d), name, to)
}

// watchOwnAddresses raises an alarm while none of the addresses that this node listens on is on an interface.
func (n *Node) watchOwnAddresses() {
	absent := n.m.Unreachable()
	n.bound(alarm.AddressMissing, n.dir.Identity.Name, len(absent) > 0, len(absent) == 0, strings.Join(absent, ", "))
}
