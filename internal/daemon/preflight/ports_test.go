package preflight

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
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

	b, _ := newChecker(t, "")
	compiled, err := serviceWith(t, fmt.Sprintf("process \"p\" { start = [\"/bin/true\"] }\ncheck \"up\" { tcp = %q }", address)).Encode()
	must(t, err)
	out, err := b.Validate(t.Context(), api.ValidateRequest{Compiled: compiled, Services: []string{"web"}})
	must(t, err)
	wantText(t, out.Warnings, "already listens on "+address)

	must(t, l.Close())
	check(process, address, false, "")
}
