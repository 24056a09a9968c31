package lab

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/browser"
)

// TestMeasureConsole holds the console against its targets: make bench-console.
func TestMeasureConsole(t *testing.T) {
	each, err := time.ParseDuration(os.Getenv("HANODE_CONSOLE"))
	if err != nil {
		t.Skip("measures for minutes: make bench-console")
	}
	p := openCluster(t, 20*time.Minute+8*each, func(p *product) {
		p.profile, p.ledger, p.bed.every = "normal", &ledger{mode: "sync"}, 200*time.Millisecond
	})
	below := func(what string, got, target float64) {
		t.Logf("%-58s %7.2f  (target: below %v)", what, got, target)
		p.check(got < target, "%s is over its target", what)
	}
	p.start()
	p.must(p.switchover(p.ctx, serviceName, p.active, p.standby)) // the first screen has a picture then
	b := browser.Start(t)
	c := p.consoleOn(nodeA)
	t.Run("first screen", func(t *testing.T) {
		c.logIn(t, b).Do("Network.enable", nil)
		c.Do("Network.setCacheDisabled", browser.Object{"cacheDisabled": true})
		figure := func(expression string) float64 {
			n, err := strconv.ParseFloat(c.JS(expression), 64)
			must(t, err)
			return n
		}
		var answered, painted []float64
		for range 5 {
			c.Visit(c.pages)
			c.Until("performance.getEntriesByName('first-contentful-paint').length > 0")
			painted = append(painted, figure("performance.getEntriesByName('first-contentful-paint')[0].startTime"))
			answered = append(answered, figure("(n => n.responseEnd - n.requestStart)(performance.getEntriesByType('navigation')[0])"))
		}
		slices.Sort(painted)
		slices.Sort(answered)
		below("first screen, kB on the wire", figure("performance.getEntries().reduce((n, e) => n + (e.transferSize ?? 0), 0) / 1000"), 60)
		t.Logf("unpacked: %.1f kB", figure("performance.getEntries().reduce((n, e) => n + (e.decodedBodySize ?? 0), 0) / 1000"))
		below("first screen, ms until answered (median of 5)", answered[2], 200)
		below("first screen, ms until painted, no cache (median of 5)", painted[2], 200)
	})

	daemon := p.outerPID(nodeA)
	p.wait(6 * time.Second) // the console notices that nobody looks
	below("web process idle, % of a core", p.loadOf(c.process.Pid, each), 0.2)
	below("web process idle, MiB of anonymous memory", p.anonymousOf(c.process.Pid), 20)
	t.Logf("resident, including the executable: %.1f MiB", p.residentOf(c.process.Pid))
	const rounds = 3 // with and without in turn, so that the machine's own changes cancel
	var with, without float64
	for range rounds {
		p.must(c.process.Signal(syscall.SIGSTOP))
		without += p.loadOf(daemon, each/rounds) / rounds
		p.must(c.process.Signal(syscall.SIGCONT))
		t.Run("ten browsers", func(t *testing.T) {
			for _, page := range []string{"", "", "", "service/echo", "service/ledger", "data", "members", "log", "alarms", "spec"} {
				keepOpen(t, c.loginAddress(), "/c/here/"+page)
			}
			with += p.loadOf(daemon, each/rounds) / rounds
		})
	}
	t.Logf("the daemon takes %.2f %% alone and %.2f %% with them; the web process has %.1f MiB then", without, with, p.residentOf(c.process.Pid))
	below("daemon with ten browsers, % of a core more", with-without, 0.5)

	c.logIn(t, b)
	below("s until the page says that the daemon hangs", c.turnsGrey(func() { p.must(p.signalDaemon(p.ctx, nodeA, syscall.SIGSTOP)) }).Seconds(), 3)
	p.must(p.heal())
	below("s until the page says that the daemon is killed", c.turnsGrey(func() { p.killDaemon(nodeA) }).Seconds(), 3)
	p.must(p.heal())
	below("s until the page says that the console is killed", c.turnsGrey(func() { p.must(c.process.Kill()) }).Seconds(), 3)
}

// keepOpen logs in and follows a page until the test ends, with the requests of a browser. Ten
// Chromiums would take the processor from the daemon that is measured.
func keepOpen(t *testing.T, login, page string) {
	site, code, _ := strings.Cut(login, "/login?code=")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	entered, err := client.PostForm(site+"/login", url.Values{"code": {code}})
	must(t, err)
	entered.Body.Close()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, site+"/live?at="+page, nil)
	must(t, err)
	for _, cookie := range entered.Cookies() {
		r.AddCookie(cookie)
	}
	stream, err := client.Do(r)
	must(t, err)
	var reading sync.WaitGroup
	t.Cleanup(reading.Wait)
	reading.Go(func() {
		defer stream.Body.Close()
		if n, err := io.Copy(io.Discard, stream.Body); t.Context().Err() == nil {
			t.Errorf("%s ended after %d bytes: %s, %v", page, n, stream.Status, err)
		}
	})
}

// outerPID is the pid of a node's daemon as the test sees it.
func (p *play) outerPID(node string) int {
	for _, u := range p.bed.taken() {
		if argv, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", u.pid)); string(argv) == p.hanode+"\x00run\x00--data\x00"+p.dataDir(node)+"\x00" {
			return u.pid
		}
	}
	p.Fatalf("no daemon runs on %s", node)
	return 0
}

// loadOf is the percentage of a core that a process takes for a while. /proc counts too coarsely.
func (p *play) loadOf(pid int, d time.Duration) float64 {
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) makes it
	var before, after unix.Timespec
	p.must(unix.ClockGettime(clock, &before))
	p.wait(d)
	p.must(unix.ClockGettime(clock, &after))
	return 100 * float64(after.Nano()-before.Nano()) / float64(d)
}

func (p *play) residentOf(pid int) (mib float64) {
	u, err := takenBy(fmt.Sprint("/proc/", pid))
	p.must(err)
	return float64(u.rss) / (1 << 20)
}

// anonymousOf returns the resident memory of a process without its executable, whose pages it shares with the daemon.
func (p *play) anonymousOf(pid int) (mib float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	p.must(err)
	_, value, _ := strings.Cut(string(status), "RssAnon:")
	var kib float64
	_, err = fmt.Sscan(value, &kib)
	p.must(err)
	return kib / 1024
}
