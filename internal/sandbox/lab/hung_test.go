package lab

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

// hungSpec has the check that docs/guides/checks.md recommends, and a stop_timeout that the test would notice.
const hungSpec = `
service "site" {
  nodes = ["a", "b"]

  process "nginx" {
    start        = ["/bin/sh", "-c", "echo 'daemon off; pid /run/nginx.pid; events {} http { access_log off; server { listen 8090; return 200; } }' > /run/nginx.conf; exec /usr/sbin/nginx -e stderr -c /run/nginx.conf"]
    stop_timeout = "10m"
  }

  check "page" {
    http     = "http://127.0.0.1:8090/"
    every    = "100ms"
    timeout  = "200ms"
    failures = 2

    on_failure {
      restarts = 0
    }
  }
}
`

// TestAHungNginxFailsOverWithoutItsStopTimeout logs the outage. It asserts only a generous bound, because it shares the machine.
func TestAHungNginxFailsOverWithoutItsStopTimeout(t *testing.T) {
	onlyInLongSuite(t)
	if _, err := exec.LookPath("/usr/sbin/nginx"); err != nil {
		t.Skip("needs nginx")
	}
	p := openCluster(t, 5*time.Minute, func(p *product) { p.profile, p.bed.every, p.more = "wan", 250*time.Millisecond, hungSpec })
	p.must(p.await(p.ctx, "site", "protected", time.Minute))
	p.sh(nodeA, "m=$(cat /run/nginx.pid); kill -STOP $m $(cat /proc/$m/task/$m/children)")
	began := time.Now()
	p.until("nginx answers on b", time.Minute, func() bool {
		_, err := p.shell(nodeB, "bash -c ': </dev/tcp/127.0.0.1/8090'")
		return err == nil
	})
	t.Logf("nginx listens on b %v after it hung on a", time.Since(began).Round(10*time.Millisecond))
	p.check(strings.Contains(p.said(nodeA), "killed because it was not responding"), "a does not say why it killed nginx")
}
