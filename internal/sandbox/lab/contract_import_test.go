package lab

import (
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// withoutClusterBlock lets a test add imported services to a spec that has its own timing.
func withoutClusterBlock(imported string) string {
	return regexp.MustCompile(`(?m)^cluster \{[^}]*\}`).ReplaceAllString(imported, "")
}

// playImport serves what a pair of keepalived has served: an address without the length of its network, a check, and a program that is told.
func playImport(p *play) {
	const address = "10.77.0.150"
	for host, state := range map[string]string{nodeA: "state MASTER\n  priority 150", nodeB: "state BACKUP\n  priority 100"} {
		p.must(os.WriteFile(p.file(host+".conf"), []byte(`
vrrp_script lives {
  script "/bin/sh -c 'exit 0'"
}
vrrp_instance OLD {
  `+state+`
  interface eth0
  virtual_router_id 5
  virtual_ipaddress {
    `+address+`
  }
  track_script {
    lives
  }
  notify "/bin/sh -c 'echo $1 $2 $3 >> `+p.file("told")+`-$HANODE_NODE' sh"
}
`), 0o644))
	}
	old := p.prints(nodeA, []string{`service "old"`}, "import", "keepalived", p.file(nodeA+".conf"), p.file(nodeB+".conf"))
	p.applyWith("service \""+serviceName+"\" {", withoutClusterBlock(old)+"\nservice \""+serviceName+"\" {")
	p.serviceIs(nodeA, "old", "active", nodeA, 20*time.Second)
	answers := func() bool {
		out, _ := p.shell(client, "timeout 1 bash -c '</dev/tcp/%s/9' 2>&1", address)
		return strings.Contains(out, "refused") // by the host that has the address
	}
	p.until("the address of before answers", tier.Timeout(10*time.Second), answers)
	p.prints(nodeA, nil, "wait", "old", "--for", "protected", "--timeout", "20s") // b reports its readiness after its own check
	p.prints(nodeA, []string{"old is active on b"}, "switchover", "old", "--yes")
	p.until("the address answers from the other node", tier.Timeout(10*time.Second), answers)
	p.until("the program was told of both", tier.Timeout(10*time.Second), func() bool {
		return strings.Contains(p.read("told-a"), "INSTANCE OLD BACKUP") && strings.Contains(p.read("told-b"), "INSTANCE OLD MASTER")
	})
	p.restore("old")
}
