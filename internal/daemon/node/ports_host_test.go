package node

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/netid/conns"
)

// listenSubcommand makes the test binary a service that listens on an address.
const listenSubcommand = "listen"

func listenUntilKilled(address string) {
	l, err := net.Listen("tcp", address)
	for err == nil {
		_, err = l.Accept()
	}
	panic(err)
}

// Both nodes share a network namespace, so the standby sees the active node's process as another program.
func TestPortsOfTheActiveNodeAreCheckedOnTheStandby(t *testing.T) {
	const address = "127.0.9.51:8080"
	r, tr := &rig{T: t}, newTrio(t)
	if tr.a.root.Report().Mode == "processes" {
		t.Skip("needs cgroup v2")
	}
	r.equal("the other node", tr.a.otherNodes()[0].Name, "b")
	self, err := os.Executable()
	r.must(err)
	tr.applyText(fmt.Sprintf("service \"db\" {\n nodes = [\"a\", \"b\"]\n process \"p\" {\n start = [%q, %q, %q]\n ready = \"started\"\n }\n}\n",
		self, listenSubcommand, address))
	active, standby := tr.a, tr.b
	eventually(t, "db is active", func() bool {
		active, standby = standby, active
		return active.byNo(1) != nil && active.byNo(1).IsActive()
	})
	s := active.byNo(1)
	s.Needs.SetTaken("a port was taken while this node was a standby")
	eventually(t, "the active node knows the port", func() bool { return !active.lookAtPorts(t.Context()) && len(s.listens(false)) > 0 })
	r.equal("ports", s.listens(false), []string{address})
	r.equal("the obstacle on the active node", s.WhyUnready(), "")
	eventually(t, "the standby finds the conflict", func() bool {
		return standby.lookAtPorts(t.Context()) && strings.Contains(standby.byNo(1).WhyUnready(), "port 8080")
	})
}

func TestPortsInTheConfiguredEphemeralRangeAreNotNeeded(t *testing.T) {
	ns := nstest.New(t)
	ns.Sysctl("ipv4/ip_local_port_range", "2000 3001")
	ns.MustDo(func() error {
		if got := lasting([]conns.Listener{{Port: 2500}, {Port: 40000}}, new(cluster.ServiceSpec)); len(got) != 1 || got[0].Port != 40000 {
			t.Errorf("got %v", got)
		}
		return nil
	})
}

func TestPortsOfAServiceThatIsKeptApartAreNoConflict(t *testing.T) {
	const address = "127.0.9.52:8081"
	r, tr := &rig{T: t}, newTrio(t)
	if tr.a.root.Report().Mode == "processes" {
		t.Skip("needs cgroup v2")
	}
	self, err := os.Executable()
	r.must(err)
	block := func(name, keys string) string {
		return fmt.Sprintf("service %q {\n nodes = [\"a\"]\n %s\n process \"p\" {\n start = [%q, %q, %q]\n ready = \"started\"\n }\n}\n",
			name, keys, self, listenSubcommand, address)
	}
	running := block("running", "")
	tr.applyText(running)
	eventually(t, "the first service is active", func() bool { return tr.a.byNo(1) != nil && tr.a.byNo(1).IsActive() })
	tr.applyText(running + block("apart", `apart = ["running"]`) + block("other", `requires = ["apart"]`))
	eventually(t, "the port is a conflict for the other service", func() bool {
		for _, name := range []string{"apart", "other"} {
			s := tr.a.byName(name)
			if s == nil {
				return false
			}
			s.ports.Store(&ports{listens: parseListeners([]string{address}, nil)})
		}
		return tr.a.lookAtPorts(t.Context()) && strings.Contains(tr.a.byName("other").WhyUnready(), "port 8081")
	})
	r.equal("the obstacle", tr.a.byName("apart").WhyUnready(), "")
}
