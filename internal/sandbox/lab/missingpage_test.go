package lab

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestAPageThatIsMissingEverywhereCostsOneStart(t *testing.T) {
	if _, err := os.Stat("/usr/bin/python3"); err != nil {
		t.Skip("needs python3")
	}
	o := emptyOffice(t)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	for _, host := range []string{nodeA, nodeB} {
		o.types(host, "touch /srv/health")
	}
	o.applies(`service "web" {
  nodes = ["a", "b"]
  process "http" {
    start         = ["/bin/sh", "-c", "echo started >>/srv/starts; exec /usr/bin/python3 -m http.server 8080 --bind 127.0.0.1 --directory /srv"]
    start_timeout = "6s"
  }
  check "page" {
    http    = "http://127.0.0.1:8080/health"
    timeout = "10s"
  }
}`)
	first, second := o.protectedOn("web")
	for _, host := range []string{second, first} {
		o.types(host, "rm /srv/health")
	}
	o.sees(second, "hanode status", "DOWN: failed on "+second, siteWait)
	must(t, sleep(o.ctx, 4*time.Second)) // a failover or a retry would begin within this time
	o.types(second, "touch /srv/health")
	if active, _ := o.protectedOn("web"); active != second {
		t.Errorf("the service has moved back to %s", active)
	}
	for _, host := range []string{nodeA, nodeB} {
		if n := strings.Count(o.types(host, "cat /srv/starts"), "started"); n != 1 {
			t.Errorf("the server was started %d times on %s", n, host)
		}
	}
}
