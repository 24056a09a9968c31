package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// talker prints its node's name, and takes two seconds to stop.
const talker = `
service "talker" {
  nodes = ["a", "b"]

  process "main" {
    start = ["/bin/sh", "-c", "trap 'sleep 2; exit' TERM; echo started on $HANODE_NODE; echo a warning >&2; while sleep 0.2; do :; done"]
  }
}
`

func (p *play) availability(host, service string) api.ServiceAvailability {
	p.Helper()
	out, err := p.command(p.ctx, host, "availability", service, "--json")
	p.must(err)
	var a api.Availability
	p.must(json.Unmarshal(out, &a))
	return a.Services[0]
}

// settledAvailability waits until a node has recorded three more seconds of uptime, so that earlier events are complete.
func (p *play) settledAvailability(host, service string) (a api.ServiceAvailability) {
	p.Helper()
	before := p.availability(host, service)
	p.until(host+" records uptime", time.Minute, func() bool {
		p.wait(250 * time.Millisecond)
		a = p.availability(host, service)
		return a.UpMs.D() >= before.UpMs.D()+3*time.Second
	})
	return a
}

func (p *play) stopDaemon(host string) {
	p.Helper()
	p.must(p.signalDaemon(p.ctx, host, syscall.SIGTERM))
	_, err := p.host(host).Wait(p.ctx, p.daemons[host])
	p.must(err)
}

func TestOutputAndAvailabilityOfAServiceThatMoves(t *testing.T) {
	p := openCluster(t, 5*time.Minute, func(p *product) {
		p.profile, p.bed.every, p.more = "wan", 250*time.Millisecond, strings.Replace(talker, "sleep 2; ", "", 1)
	})
	p.must(p.await(p.ctx, "talker", "protected", time.Minute))
	p.until("b has recorded uptime", time.Minute, func() bool { return p.availability(nodeB, "talker").UpMs > 0 })
	p.prints(nodeB, nil, "switchover", "talker", "--yes")
	p.until("a shows the output of both nodes", time.Minute, func() bool {
		out := p.prints(nodeA, nil, "service", "logs", "talker")
		return strings.Contains(out, "a  main: started on a") && strings.Contains(out, "b  main: started on b") && strings.Count(out, "main: a warning") >= 2
	})
	p.until("b has recorded the move", time.Minute, func() bool { return p.availability(nodeB, "talker").Outages > 0 })
	p.killDaemon(nodeB)
	p.prints(nodeA, []string{"started on a", `"missing":[{"node":"b"`}, "service", "logs", "talker", "--json")
}

// The history is compared with what a client saw, and with the times for which the test kept the daemons down.
func TestAvailabilityAcrossRestarts(t *testing.T) {
	onlyForAccess(t, "curl")
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.bed.every, p.more = "wan", 25*time.Millisecond, talker })
	near := func(what string, got api.Millis, want, tolerance time.Duration) {
		p.Helper()
		p.Logf("%s: %v, expected %v", what, got.D(), want.Round(time.Millisecond))
		p.check((got.D()-want).Abs() <= tolerance, "%s is off by more than %v", what, tolerance)
	}
	p.start()
	last := p.settledAvailability(p.standby, serviceName)
	p.check(last.DownMs == 0 && last.Outages == 0 && *last.Percent == 100, "a new service: %+v", last)
	since := func(host string) api.Uptime {
		now, before := p.settledAvailability(host, serviceName), last
		last = now
		return api.Uptime{UpMs: now.UpMs - before.UpMs, DownMs: now.DownMs - before.DownMs, StoppedMs: now.StoppedMs - before.StoppedMs, UnknownMs: now.UnknownMs - before.UnknownMs}
	}

	p.must(p.switchover(p.ctx, "talker", nodeA, nodeB))
	for _, host := range []string{nodeA, nodeB} {
		near("downtime of a switchover with a slow stop, on "+host, p.settledAvailability(host, "talker").DownMs, 2200*time.Millisecond, 500*time.Millisecond)
	}
	slow := p.availability(nodeA, "talker")
	p.prints(nodeA, nil, "service", "restart", "talker", "--yes")
	near("downtime of a restart with a slow stop", p.settledAvailability(nodeA, "talker").DownMs-slow.DownMs, 2200*time.Millisecond, time.Second)

	p.start()
	dead, survivor := p.active, p.standby
	p.must(p.host(dead).Die(p.ctx))
	p.servedBy(survivor, p.begin, time.Minute)
	near("downtime of a failover", since(survivor).DownMs, p.view(p.begin, probe.Now()).Gap, 500*time.Millisecond)
	p.must(p.revive(p.ctx, dead))
	agrees := func(what string) {
		p.until(what, time.Minute, func() bool {
			got := p.availability(dead, serviceName)
			return got.Outages == last.Outages && (got.DownMs-last.DownMs).D().Abs() < time.Second && (got.UnknownMs-last.UnknownMs).D().Abs() < time.Second
		})
	}
	agrees("the restarted node has copied the time that it missed")

	p.start()
	p.killDaemon(dead)
	p.killDaemon(witnessHost)
	p.wait(8 * time.Second)
	unknown := p.availability(survivor, serviceName)
	p.check(unknown.UnknownMs.D() > last.UnknownMs.D()+3*time.Second, "without a quorum: %+v", unknown.Uptime)
	p.must(p.startDaemon(p.ctx, witnessHost))
	p.serviceIs(survivor, serviceName, api.StateActive, survivor, time.Minute)
	near("downtime without a quorum", since(survivor).DownMs, p.view(p.begin, probe.Now()).Gap, time.Second)
	p.must(p.startDaemon(p.ctx, dead))
	agrees("the restarted node knows of the outage without a quorum")

	p.start()
	p.prints(survivor, nil, "service", "stop", serviceName, "--yes")
	p.wait(3 * time.Second)
	p.prints(survivor, nil, "service", "start", serviceName)
	stop := since(survivor)
	near("downtime of a requested stop", stop.DownMs, 0, 0)
	near("stopped time", stop.StoppedMs, p.view(p.begin, probe.Now()).Gap, time.Second)

	p.start()
	outages := last.Outages
	p.stopDaemon(p.standby)
	p.stopDaemon(p.active)
	p.wait(8 * time.Second)
	p.must(p.startDaemon(p.ctx, survivor))
	p.serviceIs(survivor, serviceName, api.StateActive, survivor, time.Minute)
	p.must(p.startDaemon(p.ctx, dead))
	restart := since(survivor)
	near("time that is not uptime while all daemons were stopped", restart.UnknownMs+restart.DownMs, p.view(p.begin, probe.Now()).Gap, 2*time.Second)
	p.check(restart.UnknownMs.D() >= 8*time.Second && last.Outages >= outages && outages >= 2, "after a restart of all daemons: %+v, earlier %d outages", last, outages)

	p.killDaemon(dead)
	p.must(os.WriteFile(filepath.Join(p.dataDir(dead), "availability.json"), []byte(`{"services":{"ec`), 0o600))
	p.must(p.startDaemon(p.ctx, dead))
	agrees("a node with a damaged file has copied the whole history")

	p.Logf("\n%s", p.prints(dead, []string{"LATEST OUTAGES"}, "availability", serviceName))
	metrics, err := p.shell(survivor, "curl -s --unix-socket $HANODE_SOCKET http://localhost/metrics | grep -e availability -e outages")
	p.must(err)
	for _, want := range []string{fmt.Sprintf(`hanode_service_outages{days="90",service="echo"} %d`, last.Outages), `hanode_service_availability_ratio{days="30",service="echo"} 0.`,
		fmt.Sprintf(`hanode_service_availability_seconds{days="90",service="echo",state="down"} %v`, last.DownMs.D().Seconds())} {
		p.check(strings.Contains(metrics, want), "the metrics do not have %s:\n%s", want, metrics)
	}
}
