package agent

import (
	"os"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
)

var conntrackDir = "/proc/sys/net/netfilter"

// blockedByConntrack reports whether a check needs a new entry in a connection tracking table that is full. The kernel then drops its
// packets even on loopback, while the server's existing clients are still served.
func blockedByConntrack(k *cluster.CheckSpec) bool {
	onUnixSocket := strings.Contains(k.Target, "unix(") || strings.Contains(k.Target, "host=/")
	if k.Kind != "tcp" && !k.QueriesApplication() || onUnixSocket {
		return false
	}
	read := func(name string) int {
		b, _ := os.ReadFile(conntrackDir + "/nf_conntrack_" + name)
		n, _ := strconv.Atoi(strings.TrimSpace(string(b)))
		return n
	}
	limit := read("max")
	return limit > 0 && read("count") >= limit-limit/100 // some entries have expired since the check began
}
