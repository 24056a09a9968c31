package preflight

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

const daemonUnit = "[Service]\nExecStart=/bin/daemon\n"

func unitServices(units ...string) []cluster.ServiceSpec {
	sv := cluster.ServiceSpec{Name: "app", Nodes: []string{"a"}}
	for _, u := range units {
		sv.Processes = append(sv.Processes, cluster.ProcessSpec{Name: u, Systemd: u + ".service"})
	}
	return []cluster.ServiceSpec{sv}
}

func hostOf(services []cluster.ServiceSpec) Host {
	return Host{Node: "a", Services: services, Level: cluster.LevelMachines, Untracked: func() error { return nil }}
}

func TestUnitsThatAUnitStartsAreFound(t *testing.T) {
	for directives, want := range map[string]string{
		"Wants=worker.service":                     "worker.service",
		"Requires=alias.service worker.service":    "worker.service",
		"BindsTo=instance@%p.service":              "instance@front.service",
		"Upholds=product.target":                   "worker.service",
		"Wants=setup.service":                      "worker.service",
		"OnFailure=worker.service":                 "worker.service",
		"OnFailure=instance@%n.service":            "",
		"After=worker.service\nWants=tmp.mount":    "",
		"Wants=network-online.target a.socket":     "",
		"Wants=enabled.service needed.service":     "",
		"Wants=activated.service bus.service":      "",
		"Wants=missing.service masked.service":     "",
		"Wants=front.service managed.service":      "",
		"Wants=../lib/worker.service wait.service": "",
	} {
		m := unitTree(t, map[string]string{
			"lib/front.service": daemonUnit, "etc/front.service.d/more.conf": "[Unit]\n" + directives + "\n",
			"lib/worker.service": daemonUnit, "etc/alias.service": "-> ../lib/worker.service", "lib/instance@.service": daemonUnit,
			"lib/product.target": "[Unit]\n", "etc/product.target.wants/worker.service": "",
			"lib/setup.service":         "[Unit]\nRequires=worker.service front.service\n" + daemonUnit + "Type=oneshot\n",
			"lib/network-online.target": "[Unit]\n", "etc/network-online.target.wants/wait.service": "", "lib/wait.service": daemonUnit,
			"etc/multi-user.target.wants/enabled.service": "", "lib/enabled.service": "[Unit]\nWants=needed.service\n" + daemonUnit, "lib/needed.service": daemonUnit,
			"lib/sockets.target.wants/activated.socket": "", "lib/activated.service": daemonUnit, "lib/bus.service": daemonUnit + "BusName=org.example\n",
			"lib/masked.service": daemonUnit, "etc/masked.service": "-> /dev/null", "lib/managed.service": daemonUnit,
		})
		var got []string
		for _, p := range m.unfencedDependencies("front.service", []string{"managed.service"}) {
			got = append(got, p.Unit)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", directives, got, want)
		}
	}
}

func TestUnfencedDependencyIsRefusedUnlessInForce(t *testing.T) {
	m := unitTree(t, map[string]string{"lib/front.service": "[Unit]\nWants=worker.service\n" + daemonUnit, "lib/worker.service": daemonUnit})
	front, both, accepted := unitServices("front"), unitServices("worker", "front"), unitServices("front")
	accepted[0].Processes[0].AllowUnfenced = true
	for name, c := range map[string]struct {
		next, now       []cluster.ServiceSpec
		refused, warned int
	}{
		"new":                   {next: front, refused: 1},
		"in force":              {next: front, now: front, warned: 1},
		"added as a process":    {next: both, now: front},
		"removed from the spec": {next: front, now: both, refused: 1},
		"accepted":              {next: accepted},
	} {
		refused, warned := m.unfenced(c.next, &cluster.Spec{Services: c.now}, hostOf(c.next))
		if len(refused) != c.refused || len(warned) != c.warned {
			t.Errorf("%s: refused %v, warned %v", name, refused, warned)
		}
	}
}

func TestRunningUnitWithALoginSessionIsNotTakenOver(t *testing.T) {
	const su = "[Service]\nExecStart=/bin/su - app -c daemon\n"
	m := unitTree(t, map[string]string{"lib/running.service": su, "lib/stopped.service": su, "lib/db@.service": su, "lib/plain.service": daemonUnit,
		"run/running.service/cgroup.events": "populated 1\n", "run/plain.service/cgroup.events": "populated 1\n", "run/system-db.slice/db@1.service/cgroup.events": "populated 1\n"})
	m.run = filepath.Join(m.units[0], "../run")
	for unit, want := range map[string]int{"running": 1, "db@1": 1, "stopped": 0, "plain": 0} {
		next := unitServices(unit)
		if refused, _ := m.unfenced(next, nil, hostOf(next)); len(refused) != want {
			t.Errorf("%s: refused %v", unit, refused)
		}
		if refused, _ := m.unfenced(next, &cluster.Spec{Services: next}, hostOf(next)); len(refused) != 0 {
			t.Errorf("%s, in force: refused %v", unit, refused)
		}
	}
}
