package preflight

import (
	"net"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestAProgramThatWouldAnswerTheCheckOfANewServiceIsAWarning(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	address, process := l.Addr().String(), cluster.ProcessSpec{Start: []string{"/bin/app"}}
	check := func(p cluster.ProcessSpec, target string, exists bool, want string) {
		t.Helper()
		next := &cluster.Spec{Services: []cluster.ServiceSpec{{Name: "app", Nodes: []string{"a"}, Processes: []cluster.ProcessSpec{p},
			Checks: []cluster.CheckSpec{{Name: "up", Target: target}}}}}
		now := new(cluster.Spec)
		if exists {
			now = next
		}
		wantText(t, answeredChecks(t.Context(), next, now, "a"), want)
	}
	check(process, address, false, "already listens on "+address)
	check(process, "http://"+strings.Replace(address, "127.0.0.1", "localhost", 1)+"/health", false, "already listens on "+address)
	check(process, address, true, "")
	check(cluster.ProcessSpec{Systemd: "app.service"}, address, false, "")
	must(t, l.Close())
	check(process, address, false, "")
}
