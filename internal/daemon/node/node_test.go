package node

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/test/nstest"
)

func (r *rig) wantUnlocked() {
	r.Helper()
	d, err := member.OpenDir(r.config.DataDir)
	r.must(err)
	d.Close()
}

func TestDaemonThatCannotBeCreatedReleasesItsDirectory(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		_, err := New(Config{Metrics: "192.0.2.1:9743"})
		r.contains(err, "use a loopback address")
		r.fail("member.New")
		_, err = New(r.config)
		r.contains(err, "member.New has failed")
		r.wantUnlocked()
		r.equal("calls of Close", r.took("vips.Close"), 1)
	})
}

func TestDaemonExitsWhenOneOfItsPartsFails(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		r.config.Metrics, r.config.Health = "127.1.1.1:9743", "127.1.1.1:9744"
		ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
		defer cancel()
		for _, call := range []string{"gate.Run", "listen " + r.config.Metrics, "listen " + r.config.Health, "listen " + r.config.Socket} {
			r.fail(call)
			r.contains(r.open().Run(ctx), call+" has failed")
			r.equal("shutdowns of the gate", r.took("gate.Shutdown"), 1)
			r.wantUnlocked()
		}
		r.config.Socket += strings.Repeat("x", 100)
		r.contains(r.open().Run(ctx), "the limit is 107")
	})
}

// listenAsSystemd returns a function that reads the notifications that have arrived.
func (r *rig) listenAsSystemd() func() []string {
	path := filepath.Join(nstest.MemoryDir(r), "notify")
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	r.must(err)
	r.Cleanup(func() { unix.Close(fd) })
	r.must(unix.Bind(fd, &unix.SockaddrUnix{Name: path}))
	r.Setenv("NOTIFY_SOCKET", path)
	return func() (all []string) {
		for buf := make([]byte, 512); ; {
			n, err := unix.Read(fd, buf)
			if err != nil {
				return all
			}
			all = append(all, string(buf[:n]))
		}
	}
}

func TestDaemonWithoutAStandbyStopsItsServiceGracefullyAndAtOnce(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		shutDown, notifications := r.runDaemon(), r.listenAsSystemd()
		s := r.serveDB(stopHook)
		pass(4 * time.Second)
		r.must(os.Remove(filepath.Join(r.config.DataDir, api.LastStatusFile)))
		began := time.Now()
		shutDown()
		r.equal("it waited", time.Since(began) >= followTime, false)
		r.equal("graceful stops", r.took("exec after-stop"), 1)
		r.equal("the time that the guard gets", time.Duration(r.n.lease.Load()), "3s")
		within := handOverTime + 2*s.StopTime() + service.DrainWait
		r.equal("notifications", notifications(), fmt.Sprintf("[EXTEND_TIMEOUT_USEC=%d EXTEND_TIMEOUT_USEC=%d]", within.Microseconds(), (4*time.Minute).Microseconds()))
		_, err := api.LoadLastStatus(r.config.DataDir, time.Now())
		r.must(err)

		_, err = r.n.orders.give(r.n.ctx, r.n.m, &decide.Order{Service: s.No})
		r.equal("a move after the exit", err, context.Canceled)
		r.equal("pending moves", len(r.n.orders.wait), 0)
	})
}

func TestDaemonWaitsForACleanupBeforeItExits(t *testing.T) {
	inFakeTime(t, func(r *rig) {
		r.write(filepath.Join(r.config.DataDir, "residue", "db.json"), "damaged")
		shutDown := r.runDaemon()
		began := time.Now()
		shutDown()
		r.equal("the wait", time.Since(began).Round(time.Second), cleanTimeout)
	})
}

func TestDaemonExtendsItsStopTimeoutForACleanupButDoesNotUseItUp(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.host(cluster.ServiceSpec{Name: "db", Fence: cluster.FenceRequired})
		notifications, began := r.listenAsSystemd(), time.Now()
		n.reportCleanup()
		r.contains(notifications(), "EXTEND_TIMEOUT_USEC")
		r.equal("it waited", time.Since(began) > time.Second, false)
	})
}

func TestDaemonAnnouncesAddressesAndPassesOnOutput(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		r.equal("requests for real-time scheduling after the admission", len(n.urgent), 1)
		r.start(n.announcer, n.reconcile)
		r.applySpec(dbWith(""))
		r.took("vips.Announce")
		r.do(decide.Announce{})
		r.equal("announcements", r.took("vips.Announce"), 1)

		var printed string
		n.cfg.Output = func(_, _ string, line []byte) { printed = string(line) }
		n.output("db", "p", []byte("hello"))
		r.equal("output", printed, "hello")
		kept, err := n.operator.Output.Output(n.ctx, api.OutputQuery{Service: "db", Node: "a", Lines: 1})
		r.must(err)
		r.contains(kept, "hello")
	})
}

func (r *rig) get(url string) string {
	r.Helper()
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return r.Dial(ctx, net.Dialer{}, address)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	response, err := client.Get(url)
	r.must(err)
	defer response.Body.Close()
	page, err := httputil.DumpResponse(response, false)
	r.must(err)
	body, err := io.ReadAll(response.Body)
	r.must(err)
	return string(page) + string(body)
}

func TestDaemonAnswersMonitoringAndLoadBalancers(t *testing.T) {
	withMember(t, func(r *rig, n *Node) {
		const health, uncached, isJSON = "http://127.1.1.1:9744", "Cache-Control: no-store", "Content-Type: application/json"
		n.cfg.Metrics, n.cfg.Health = "127.1.1.1:9743", "127.1.1.1:9744"
		r.start(n.reconcile, n.serveMetrics)
		go n.serveHealth(r.Context()) // outlives the member
		r.serveDB(vipBlock)
		r.contains(r.get("http://127.1.1.1:9743/metrics"), `hanode_gate_packets_total{what="passed"} 7`,
			`hanode_service_moves_total{kind="start",service="db"} 1`)
		began := time.Now()
		for path, want := range map[string][]string{
			"/metrics":                    {"hanode_quorum 1"},
			"/status":                     {isJSON, `"node":"a"`},
			"/service/db/active":          {"200 OK", uncached, "\nactive\n"},
			"/service/db/standby":         {"503 Service", uncached, "\nnot standby\n"},
			"/service/x/active":           {"404 Not Found", "no such service"},
			"/service/x/serving":          {"404 Not Found", "no such service"},
			"/service/db/serving":         {uncached, isJSON, `"epoch":1`, "192.0.2.1"},
			"/service/db/serving?known=0": {`"epoch":1`},
			"/service/db/serving?known=x": {"400 Bad Request"},
		} {
			r.contains(r.get(health+path), want...)
		}
		r.equal("the wait for news", time.Since(began), "0s")
		r.contains(r.get(health+"/service/db/serving?known=1"), `"epoch":1`)
		r.equal("the wait without news", time.Since(began), "5s")

		n.stop()
		r.must(n.run.Wait())
		r.contains(r.get(health+"/status"), "503 Service", "not known")
		r.contains(r.get(health+"/service/db/active"), "503 Service", "not known")
	})
}
