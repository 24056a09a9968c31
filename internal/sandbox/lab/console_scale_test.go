package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/browser"
)

// longNames are the names of the members in the tests of the console's layout.
var longNames = map[string]string{nodeA: "fra-prod-database-01", nodeB: "fra-prod-database-02", witnessHost: "ams-prod-witness-vm-01"}

// openFleet starts a cluster with long host names and n services, all active on a. The program of the service mail starts only there.
func openFleet(t *testing.T, n int) *play {
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	t.Cleanup(cancel)
	dir := programs(t)
	cfg, _, err := Config{Self: testSelf(t), Hanode: filepath.Join(dir, "hanode"), Witness: filepath.Join(dir, "witness"), Profile: "wan"}.prepare()
	must(t, err)
	s := &session{cfg: cfg}
	t.Cleanup(func() { must(t, s.close()) })
	s.bed, err = newBed(ctx, cfg.Self, cfg.Dir, cfg.Keep, nil)
	must(t, err)
	s.prod = &product{bed: s.bed, hanode: cfg.Hanode, witness: cfg.Witness, daemons: map[string]int{}, started: map[string]time.Time{}}
	p := &play{T: t, ctx: ctx, product: s.prod, logs: map[string]int64{}}
	for i, host := range []string{nodeA, nodeB, witnessHost} {
		args := []string{"init", "--cluster", "shop"}
		if i > 0 {
			token, err := p.token(ctx, map[string]string{nodeB: "node", witnessHost: "witness"}[host])
			must(t, err)
			args = []string{"join", "--token", token}
		}
		must(t, p.host(host).AddAddr(ctx, "eth0", fmt.Sprintf("10.79.0.%d/16", i+1)))
		_, err := p.command(ctx, host, slices.Concat(args, []string{"--name", longNames[host], "--data", p.dataDir(host)}, advertise(host))...)
		must(t, err)
		must(t, p.startDaemon(ctx, host))
	}

	nodes := fmt.Sprintf("  nodes = [%q, %q]\n", longNames[nodeA], longNames[nodeB])
	spec := "cluster {\n  profile = \"wan\"\n}\nservice \"mail\" {\n" + nodes + `  vip "10.79.9.1/16" {}
  process "postfix" {
    start = ["/bin/sh", "-c", "test -e /srv/main.cf || { echo 'fatal: open /srv/main.cf: No such file'; exit 1; }; echo 'accepting mail'; exec sleep infinity"]
  }
  check "config" {
    exec    = ["/usr/bin/test", "-e", "/srv/main.cf"]
    timeout = "10s"
  }
}
`
	for i := range n - 1 {
		spec += fmt.Sprintf("service \"storefront-%d\" {\n%s  vip \"%s/16\" {}\n}\n", i+1, nodes, scaleVIP(i))
	}
	p.sh(nodeA, "touch /srv/main.cf")
	file := filepath.Join(p.host(nodeA).Dir(), "spec.hcl")
	must(t, os.WriteFile(file, []byte(spec), 0o644))
	p.until("all members vote", time.Minute, func() bool { st, _ := p.status(ctx, nodeA); return st.Cluster.Votes.Heard == 3 })
	_, err = p.command(ctx, nodeA, "apply", file, "--yes", "--timeout", scaleWithin.String())
	must(t, err)
	_, err = p.awaitAll(ctx, n, nodeB)
	must(t, err)
	return p
}

// reviveInFleet powers a on again, with its address in the network of the services.
func (p *play) reviveInFleet() {
	p.must(p.host(nodeA).Start(p.ctx))
	p.must(p.host(nodeA).AddAddr(p.ctx, "eth0", "10.79.0.1/16"))
	p.must(p.startDaemon(p.ctx, nodeA))
}

// TestConsoleWith500Services measures and reviews the first page before and after the death of the node that serves everything.
func TestConsoleWith500Services(t *testing.T) {
	onlyForShots(t)
	p := openFleet(t, 500)
	a, b := longNames[nodeA], longNames[nodeB]
	c := p.consoleOn(nodeB).logIn(t, browser.Start(t))
	c.Sees("#headline", "All 500 services are serving clients.")
	c.isFastAndQuiet("healthy")
	c.Review("many-healthy")
	c.Click("#member-" + a + " a")
	c.Sees("#loss", "If "+a+" fails, 500 services will fail over automatically.")
	c.Click("#search [name=q]")
	c.Type("storefront-49")
	c.Sees("#count", "11 of 500 services match")
	c.Click("#selection [name=all]")
	c.Review("many-selected")

	p.must(p.host(nodeA).Die(p.ctx))
	c.Visit(c.pages)
	c.Sees("#headline", "mail is down. 499 services are serving clients.")
	p.check(strings.HasPrefix(c.Text("main"), a+" is unreachable."), "the page begins with: %.200s", c.Text("main"))
	c.Sees("#cause", "failed-over × ")
	c.isFastAndQuiet("after the death of a node")
	c.Review("many-node-dead")
	c.Click("#cause a.button")
	c.Sees("#affected", a+" to "+b)
	c.Review("many-incident")
	report := c.JS("fetch(document.querySelector('a[download]').href).then(r => r.text())")
	p.check(strings.Contains(report, "storefront-499") && strings.Contains(report, a), "the report: %.500s", report)
	c.Visit(c.pages + "alarms")
	c.Review("many-alarms")
	c.orders(c.Click, orderButton("incident-ack"))
	c.closeDialog()
	c.Sees(".folded", "acknowledged by root (web)")

	p.reviveInFleet()
	c.Visit(c.pages + "?q=storefront")
	c.Sees("a[href*='bulk/plan']", "Fail back 499 services")
	c.Visit(c.pages + "?q=storefront-4")
	c.Until("document.querySelectorAll('#table .outlook .good').length === 50")
	c.Click("a[href*='bulk/plan']")
	c.Sees("#box h1", "Fail back 111 services")
	c.Review("many-fail-back")
	began := time.Now()
	c.Click("#box .main")
	c.Sees("#box", "Done for 111 of 111 services.")
	t.Logf("111 services failed back in %v", time.Since(began).Round(time.Second))
	back := slices.DeleteFunc(p.ask(nodeB).Services, func(sv serviceStatus) bool { return sv.Active != a || !strings.HasPrefix(sv.Name, "storefront") })
	p.check(len(back) == 111, "%d services are on %s", len(back), a)
}

// isFastAndQuiet measures how soon the first page is painted, and how much the console sends while it is open.
func (c *webConsole) isFastAndQuiet(when string) {
	c.Helper()
	c.Dress(1440, "light")
	c.Do("Network.enable", nil)
	c.Do("Network.setCacheDisabled", browser.Object{"cacheDisabled": true})
	defer c.Do("Network.disable", nil)
	var painted []float64
	account := c.JS("location.origin") + "/me"
	for i := range 5 {
		// The account page does not keep the cluster polled. A blank page would add the start of a browser process.
		if c.Visit(account); i%2 == 0 {
			time.Sleep(6 * time.Second) // without visitors the console polls rarely, so this visit waits for a new status
		}
		c.Visit(c.pages)
		c.Until("performance.getEntriesByName('first-contentful-paint').length > 0")
		ms, err := strconv.ParseFloat(c.JS("performance.getEntriesByName('first-contentful-paint')[0].startTime"), 64)
		must(c.T, err)
		painted = append(painted, ms)
		c.Log(c.JS("(n => `requested after ${n.requestStart | 0} ms, answered after ${n.responseEnd | 0} ms, ${n.transferSize} bytes`)(performance.getEntriesByType('navigation')[0])"))
	}
	written := func() float64 { // includes the console's requests to the daemon
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", c.process.Pid))
		must(c.T, err)
		n, err := strconv.ParseFloat(string(regexp.MustCompile(`wchar: (\d+)`).FindSubmatch(b)[1]), 64)
		must(c.T, err)
		return n
	}
	time.Sleep(2 * time.Second) // the first patch is the whole page
	const period = 10 * time.Second
	before, clock := written(), c.Text(".hero .age")
	time.Sleep(period)
	rate := (written() - before) / 1000 / period.Seconds()
	c.Logf("%s: painted after %.0f ms; an idle tab gets at most %.2f kB/s", when, painted, rate)
	if slices.Sort(painted); painted[2] >= 500 || rate >= 5 || c.Text(".hero .age") == clock {
		c.Errorf("%s: the limits are 500 ms for the median and 5 kB/s, and the page must stay live", when)
	}
}

// TestConsoleWithAProgramThatNeverStarts reviews the pages of a service that has its address and does not serve, and then those of a lost quorum.
func TestConsoleWithAProgramThatNeverStarts(t *testing.T) {
	onlyForShots(t)
	p := openFleet(t, 4)
	a, b := longNames[nodeA], longNames[nodeB]
	c := p.consoleOn(nodeB).logIn(t, browser.Start(t))
	c.Sees("#headline", "All 4 services are serving clients.")
	c.Click("#service-mail a[href$=output]")
	c.Sees("#output", "accepting mail")
	p.must(p.host(nodeA).Die(p.ctx))
	c.Sees("#output", "No such file")
	c.Sees(".banner", a)
	c.Review("never-starts-output")

	c.Visit(c.pages + "service/mail")
	c.Sees("h1", "mail is down.")
	c.Sees(".keys", "events, the last")
	c.Sees("#availability", "Latest outages")
	p.check(!c.within(0, ".picture .served rect, .places .good, .hero.good"), "mail is drawn as served")
	c.Review("never-starts-service")
	c.Click("#move a[href*='/decision/']")
	c.Sees("h1", "Failover of mail from "+a+" to "+b)
	c.Review("never-starts-decision")
	c.Visit(c.pages)
	c.Sees("#service-mail", "not serving")
	c.Review("never-starts-overview")
	c.Visit(c.pages + "members")
	c.Review("long-names-members")

	p.must(p.host(witnessHost).Die(p.ctx))
	c.Visit(c.pages)
	c.Sees("#headline", "quorum")
	c.Until("!document.querySelector('main :is([data-ask], .role.good, [type=checkbox])')")
	c.Review("no-quorum-overview")
	c.Visit(c.pages + "service/storefront-1")
	c.Review("no-quorum-service")
	p.must(p.revive(p.ctx, witnessHost))
	p.reviveInFleet()
	c.Visit(c.pages + "incidents")
	c.Sees(".incidents", "ended")
	c.Review("incidents")
	c.Visit(c.pages + "log?severity=warn")
	c.Sees(".log", "quorum")
	c.Review("log-warnings")
}
