package lab

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// breakable keeps running, but fails its check while /srv/broken exists.
const breakable = `
service "mail" {
  nodes = ["a", "b"]

  process "main" {
    start         = ["/bin/sleep", "infinity"]
    start_timeout = "8s"
  }

  check "ready" {
    exec = ["/usr/bin/test", "!", "-e", "/srv/broken"]
  }

  on_failure {
    restarts = 0
    then     = "ignore"
  }
}
`

func TestIncidentAcrossRestarts(t *testing.T) {
	if os.Getenv("HANODE_INCIDENTS") == "" {
		t.Skip("takes two minutes; run make test-incidents")
	}
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.bed.every, p.more = "wan", 250*time.Millisecond, breakable })
	alarms := func(code string) []api.Alarm {
		var st api.Status
		out, _ := p.command(p.ctx, nodeA, "status", "--json") // it exits with 4 without a quorum
		p.must(json.Unmarshal(out, &st))
		return slices.DeleteFunc(st.Alarms, func(a api.Alarm) bool { return a.Code != code })
	}
	p.must(p.await(p.ctx, "mail", "protected", time.Minute))
	p.sh(nodeA, "touch /srv/broken")
	p.until("the alarm down", time.Minute, func() bool { return len(alarms("down")) > 0 })
	since := alarms("down")[0].Since
	_, _ = p.command(p.ctx, nodeA, "service", "restart", "mail", "--yes", "--timeout", "1s") // the service does not become ready
	p.wait(6 * time.Second)
	down := alarms("down")
	p.check(len(down) == 1 && down[0].Since.Equal(since.Time), "a restart that does not help has ended the alarm: %+v", down)
	p.sh(nodeA, "rm /srv/broken")
	p.until("the alarm down ends", time.Minute, func() bool { return len(alarms("down")) == 0 })
	p.until("the history is saved", 2*time.Minute, func() bool {
		b, _ := os.ReadFile(filepath.Join(p.dataDir(nodeA), "availability.json"))
		return strings.Contains(string(b), "mail")
	})

	p.must(p.host(nodeB).Die(p.ctx))
	p.must(p.host(witnessHost).Die(p.ctx))
	p.until("witness-lost fits the lost quorum", time.Minute, func() bool {
		lost := alarms("witness-lost")
		return len(lost) > 0 && strings.HasSuffix(lost[0].Text, "has no quorum")
	})
	p.killDaemon(nodeA)
	history := filepath.Join(p.dataDir(nodeA), "incidents.json")
	p.must(os.Truncate(history, 10))
	p.must(p.startDaemon(p.ctx, nodeA))
	p.until("availability lists the services without a quorum", time.Minute, func() bool {
		out, _ := p.command(p.ctx, nodeA, "availability")
		return strings.Contains(string(out), "mail")
	})
	_, err := os.Stat(history + ".damaged")
	p.must(err)
	out, _ := p.command(p.ctx, nodeA, "status")
	p.check(strings.Contains(string(out), "UNKNOWN  NO QUORUM"), "the status claims to know the protection:\n%s", out)
	p.until("the alarm no-quorum", 2*time.Minute, func() bool { return len(alarms("no-quorum")) > 0 })
}
