package node

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/netid/conns"
)

func TestAStandbySaysWhichPortAnotherProgramHas(t *testing.T) {
	l := func(texts ...string) (out []conns.Listener) {
		for _, s := range texts {
			x, err := conns.ParseListener(s)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, x)
		}
		return out
	}
	spec := &cluster.ServiceSpec{Checks: []cluster.CheckSpec{{Kind: "tcp", Target: "127.0.0.1:50000"}, {Kind: "http", Target: "http://localhost:50001/health"}}}
	need := lasting(l(":80", ":50000", ":50001", ":5000", ":50002"), spec)
	if len(need) != 4 {
		t.Errorf("needed are %v: all but 50002, which the kernel gave it", need)
	}
	if why := taken(need, l("127.0.0.1:22", ":50002")); why != "" {
		t.Errorf("its ports are free: %s", why)
	}
	if why := taken(need, l("0.0.0.0:80")); !strings.Contains(why, "port 80 ") {
		t.Errorf("port 80 is taken, and it says %q", why)
	}
	var d service.Needs
	d.SetTaken(taken(need, l(":5000")))
	if d.ForTakeover(1) == "" {
		t.Error("it would take the service over without its port")
	}
}

func TestOnlyAUDPPortThatTheServiceNeedsForItselfCanBeTaken(t *testing.T) {
	udp := func(ports ...uint16) (out []conns.Listener) {
		for _, port := range ports {
			out = append(out, conns.Listener{Port: port, UDP: true})
		}
		return out
	}
	need := exclusive(udp(53, 5060, 5353, 10002), udp(53))
	if why := taken(need, append(udp(53, 5353, 10002), conns.Listener{Port: 5060})); why != "" {
		t.Errorf("its port is free: %s", why)
	}
	if why := taken(need, udp(5060)); !strings.Contains(why, "UDP port 5060") {
		t.Errorf("its port is taken, and it says %q", why)
	}
}
