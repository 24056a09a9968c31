package lab

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// These tests assert times, so they need an idle machine: make test-detection.

const (
	detectionVIP    = "10.77.0.102"
	detectedWithin  = 500 * time.Millisecond
	backWithin      = time.Second // without the program's own start
	failsOverAtOnce = "restarts = 0"
	restartsInPlace = "restarts = 100\n    backoff = \"0s\""
)

func detectionRuns(t *testing.T) int {
	runs, _ := strconv.Atoi(os.Getenv("HANODE_DETECTION"))
	if runs < 1 {
		t.Skip("set HANODE_DETECTION to a number of runs")
	}
	return runs
}

// hangingProgram is a real server. No timing of its check is set: the preset provides all of it.
type hangingProgram struct{ blocks, pidFile, protocol, port string }

func hangingNginx(t *testing.T) hangingProgram {
	if _, err := exec.LookPath("/usr/sbin/nginx"); err != nil {
		t.Skip("needs nginx")
	}
	return hangingProgram{`
  process "nginx" {
    start = ["/bin/sh", "-c", "echo 'daemon off; pid /run/nginx.pid; events {} http { access_log off; server { listen 8090; return 200; } }' > /run/nginx.conf; exec /usr/sbin/nginx -e stderr -c /run/nginx.conf"]
  }
  check "page" {
    http = "http://127.0.0.1:8090/"
  }
`, "/run/nginx.pid", "http", "8090"}
}

func hangingPostgres(t *testing.T) hangingProgram {
	bin := postgres.Find()
	if bin == "" {
		t.Skip("needs PostgreSQL")
	}
	return hangingProgram{fmt.Sprintf(`
  volume "data" {
    path = "/srv/pg"
    mode = "sync-on-fsync"
  }
  process "postgres" {
    start       = ["%s", %q, "--bin", %q, "--data", "/srv/pg/data"]
    stop_signal = "INT"
  }
  check "query" {
    postgres = "host=127.0.0.1 port=5432 user=postgres"
  }
`, strings.Join(testSelf(t), `", "`), postgres.ServerCommand, bin), "/srv/pg/data/postmaster.pid", "postgres", "5432"}
}

func (h hangingProgram) spec(policy string) string {
	return fmt.Sprintf("\nservice \"app\" {\n  nodes = [\"a\", \"b\"]\n  detection = \"fast\"\n  vip \"%s/24\" {}\n%s  on_failure {\n    %s\n  }\n}\n", detectionVIP, h.blocks, policy)
}

// timedFault measures the times of one fault.
type timedFault struct {
	*play
	wall time.Time
	at   cluster.Instant
}

// beforeFault waits until a service is protected, and returns its active node. The fault must follow at once.
func (p *play) beforeFault(service string) (f timedFault, active string) {
	p.Helper()
	p.must(p.await(p.ctx, service, "protected", 2*time.Minute))
	active = p.ask(nodeA).service(service).Active
	p.start()
	return timedFault{p, time.Now(), probe.Now()}, active
}

// logged returns how long after the fault a daemon first logged a line with this text.
func (f timedFault) logged(host, text string) (after time.Duration) {
	f.Helper()
	f.until(host+" logs "+text, 30*time.Second, func() bool {
		for line := range strings.Lines(f.said(host)) {
			stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
			if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil && strings.Contains(line, text) && at.After(f.wall) {
				after = at.Sub(f.wall)
				return true
			}
		}
		return false
	})
	return after
}

// served returns how long after the fault a client got a response through the virtual IP.
func (f timedFault) served(h hangingProgram) time.Duration {
	f.Helper()
	out, err := f.shell(client, "%s %s %s %s:%s", strings.Join(f.bed.self, " "), answerCommand, h.protocol, detectionVIP, h.port)
	f.must(err)
	at, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64)
	f.must(err)
	return cluster.Instant(at).Sub(f.at)
}

// medianWithin logs the times, and fails if their median exceeds limit. 0 is no limit.
func (p *play) medianWithin(what string, times []float64, limit time.Duration) {
	p.Helper()
	s := statsOf(times)
	p.Logf("%s: %v ms", what, s)
	p.check(limit == 0 || s.Median <= ms(limit), "%s: the median exceeds %v", what, limit)
}

func TestDetectionOfAHungProgram(t *testing.T) {
	runs := detectionRuns(t)
	for name, program := range map[string]func(*testing.T) hangingProgram{"nginx": hangingNginx, "postgres": hangingPostgres} {
		t.Run(name, func(t *testing.T) {
			h := program(t)
			p := openCluster(t, 10*time.Minute, func(p *product) { p.bed.every, p.more = 250*time.Millisecond, h.spec(failsOverAtOnce) })
			for _, how := range []string{"failover", "restart"} {
				if how == "restart" {
					p.product.more = h.spec(restartsInPlace)
					p.must(p.apply(p.ctx))
				}
				var detected, served, without []float64
				for range runs {
					p.until("the program runs", time.Minute, func() bool { return p.ask(nodeA).service("app").State == "active" })
					f, active := p.beforeFault("app")
					p.sh(active, "read m < %s; kill -STOP $m $(cat /proc/$m/task/$m/children) || kill -0 $m", h.pidFile)
					outage := f.served(h)
					next, starts := otherNode(active), "msg=active service=app"
					if how == "restart" {
						next, starts = active, "killed because it was not responding"
					}
					detected, served = append(detected, ms(f.logged(active, "state=failed"))), append(served, ms(outage))
					without = append(without, ms(f.logged(next, starts)))
				}
				p.medianWithin(how+", detected after", detected, detectedWithin)
				p.medianWithin(how+", the program starts after", without, backWithin)
				p.medianWithin(how+", clients are served after", served, 0)
			}
		})
	}
}

func TestDetectionOfALostLink(t *testing.T) {
	runs, h := detectionRuns(t), hangingNginx(t)
	p := openCluster(t, 10*time.Minute, func(p *product) { p.bed.every, p.more = 250*time.Millisecond, h.spec(failsOverAtOnce) })
	var left, served []float64
	for range runs {
		f, active := p.beforeFault("app")
		p.must(p.host(active).Cable(p.ctx, 0, false)) // the cluster's second link stays, so the lease does not expire
		served = append(served, ms(f.served(h)))
		left = append(left, ms(f.logged(active, "msg=fenced service=app")))
		p.must(p.host(active).Cable(p.ctx, 0, true))
	}
	p.medianWithin("the node gives the service up after", left, detectedWithin)
	p.medianWithin("clients are served after", served, backWithin)
}

func TestDetectionOfAHungDisk(t *testing.T) {
	runs := detectionRuns(t)
	s := openStore(t, &ledger{mode: "sync", fsync: true, disk: dataDisk, extra: `  detection = "fast"`, keys: "    journal_size = \"16MiB\"\n"}, mountDisks)
	freeze := func(host string) (thaw func()) {
		s.sh(host, "fsfreeze -f %s", dataDisk)
		return func() { s.sh(host, "fsfreeze -u %s", dataDisk) }
	}
	var left, moved, dropped []float64
	for range runs {
		func() {
			f, active := s.beforeFault(ledgerName)
			defer freeze(active)()
			left = append(left, ms(f.logged(active, "msg=fenced service="+ledgerName)))
			s.until("the ledger is active elsewhere", 30*time.Second, func() bool { return s.whoIsActive() == otherNode(active) })
			s.entered(50)
			moved = append(moved, ms(s.tell(f.at)))
		}()
		func() {
			f, active := s.beforeFault(ledgerName)
			defer freeze(otherNode(active))()
			s.entered(200)
			dropped = append(dropped, ms(s.tell(f.at)))
			s.check(s.whoIsActive() == active, "the service moved because of its standby's disk")
		}()
	}
	s.must(s.await(s.ctx, ledgerName, "protected", time.Minute))
	s.kept()
	s.medianWithin("active node, it gives the service up after", left, detectedWithin)
	s.medianWithin("active node, longest time without a write", moved, 0)
	s.medianWithin("standby, longest time without a write", dropped, detectedWithin)
}

func TestLeavingUltrafastLengthensTheLeaseInPlace(t *testing.T) {
	detectionRuns(t)
	p := openCluster(t, 5*time.Minute, func(p *product) { p.profile = cluster.Ultrafast })
	p.start()
	p.profile = "normal"
	p.must(p.apply(p.ctx))
	p.until("the next epoch begins", 10*time.Second, func() bool { return p.ask(p.active).epoch() > p.epoch })
	p.sh(p.active, "kill -STOP %[1]d; sleep 0.15; kill -CONT %[1]d", p.daemons[p.active])
	f := p.view(p.begin, probe.Now())
	p.Logf("longest gap: %v", f.Gap)
	p.check(!f.Moved && f.Served() && f.EpochAfter == p.epoch+1 && f.Gap < 150*time.Millisecond, "a pause of 150 ms interrupted the service: %+v", f)
}
