package node

import (
	"net/netip"
	"os"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/service"
)

var oneVIP = []cluster.VIPSpec{{Prefix: netip.MustParsePrefix("192.0.2.1/32"), Interface: "lo"}}

func runningProgram(argv ...string) cluster.ServiceSpec {
	return cluster.ServiceSpec{Name: "db", Nodes: []string{"a", "b"}, Processes: []cluster.ProcessSpec{{Name: "p", Start: argv, Dir: "/"}}}
}

func TestReadinessFollowsTheProgramOfAService(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		program := r.TempDir() + "/program"
		s := r.host(runningProgram(program))
		r.contains(s.WhyUnready(), program)
		s.Needs.SetTaken("port 80 is taken")
		r.start(n.lookAround)
		r.write(program, "#!/bin/sh\n")
		pass(2 * service.LookSoon)
		r.equal("the obstacle", s.WhyUnready(), "port 80 is taken")
		s.Needs.SetTaken("")
		r.until("the standby is ready", func() bool { return r.health().Ready })

		r.must(os.Remove(program))
		r.fail("processes.Start")
		r.activate(s)
		r.contains(s.WhyUnready(), program) // a failure is examined at once
	})
}

func TestReadinessIgnoresPortsOfAServiceWithoutColdProcesses(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		s := r.host(cluster.ServiceSpec{Name: "db"})
		r.start(n.lookAround)
		pass(tendEvery)
		for range 2 {
			s.Needs.SetTaken("port 80 is taken")
			pass(service.LookAgain / 2)
			r.equal("the obstacle between two scans", s.WhyUnready(), "port 80 is taken")
			r.until("the next scan", func() bool { return s.WhyUnready() == "" })
		}
	})
}

func TestReadinessFollowsTheNetworkAndTheGate(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.fail("vips.Reach")
		s := r.host(cluster.ServiceSpec{Name: "db", VIPs: oneVIP})
		r.equal("the obstacle", s.WhyUnready(), "vips.Reach has failed")
		r.start(n.tendServices)
		r.fail()
		r.until("the standby is ready", func() bool { return r.health().Ready })

		r.fail("gate.Doubt", "vips.OnAlternate", "vips.RoutingError")
		pass(tendEvery)
		r.equal("the fence is in doubt", r.health().FenceDoubt, true)
		r.wantAlarm(alarm.AlternateInterface, "vips.OnAlternate")
		r.wantAlarm(alarm.RouteFailed, "vips.RoutingError")
		r.fail("vips.Reach")
		pass(tendEvery)
		r.wantNoAlarm(alarm.AlternateInterface, alarm.RouteFailed)
		r.took("decide.Health")
		pass(tendEvery)
		r.equal("reports while the link is down", r.took("decide.Health"), 1)
	})
}

func TestReadinessWithFastDetectionNoticesALostLinkSooner(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.host(cluster.ServiceSpec{Name: "db", VIPs: oneVIP, Detection: "fast"})
		r.start(n.tendServices)
		r.until("a regular round", func() bool { return r.took("gate.Doubt") > 0 })
		r.equal("ready", r.health().Ready, true)
		r.fail("vips.Reach")
		pass(cluster.FastLinkEvery)
		r.equal("ready", r.health().Ready, false)
	})
}

func TestReadinessDoubtsAScriptWhileItStartsAUnit(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		const harmless, unfenced = "#!/bin/sh\nexec sleep 9\n", "#!/bin/sh\nsystemctl start app\n"
		program := r.TempDir() + "/program"
		r.write(program, unfenced)
		s := r.host(runningProgram(program))
		r.contains(s.Needs.Doubts(), "systemctl start")
		r.write(program, harmless)
		n.lookAt(s)
		r.equal("doubts after the repair", s.Needs.Doubts(), "[]")
		r.write(program, unfenced)
		n.lookAt(s)
		r.equal("doubts before the script is read again", s.Needs.Doubts(), "[]")
		pass(examineEvery)
		n.lookAt(s)
		r.contains(s.Needs.Doubts(), "systemctl start")

		s.Needs.SetDoubt("guard", service.Doubt{Why: "no cgroups"})
		r.must(s.ChangeSpec(cluster.ServiceSpec{Name: "db", Nodes: s.Spec().Nodes}))
		synctest.Wait()
		n.lookAt(s)
		r.equal("doubts without processes", s.Needs.Doubts(), "[]")
	})
}
