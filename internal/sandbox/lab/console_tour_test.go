package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/browser"
)

func onlyForShots(t *testing.T) {
	if os.Getenv("HANODE_SHOTS") == "" {
		t.Skip("takes minutes: make shots")
	}
}

// TestConsoleTour gives the orders of each page to a cluster that is written to, and reviews the pages.
func TestConsoleTour(t *testing.T) {
	onlyForShots(t)
	p := openCluster(t, 30*time.Minute, func(p *product) { p.profile, p.volume, p.bed.every = "normal", true, 200*time.Millisecond })
	c := p.consoleOn(nodeB).logIn(t, browser.Start(t))
	c.Click(orderButton("switchover"))
	c.Sees("#box", "hanode switchover echo")
	c.Review("order-plan")
	_, err := p.command(p.ctx, nodeA, "pause", serviceName, "--yes")
	p.must(err)
	c.Click("#box .main")
	c.Sees("#box", "has changed since this plan was made")
	c.orders(c.Click, orderButton("resume"))
	c.orders(c.Click, orderButton("switchover"))
	c.Sees("#box .picture", "no response for")
	c.Review("order-done")

	for _, page := range [][]string{
		{"service/echo", "pause", "resume", "check-run", "check-pause", "check-resume", "arrange", "call-off", "avoid", "allow", "clear", "restart", "stop", "start", "failover", "switchover"},
		{"data", "verify", "disconnect", "resync", "connect"},
		{"members", "lead", "cert-renew", "key-rotate"},
	} {
		c.Visit(c.pages + page[0])
		if c.within(0, "#seldom") {
			c.Press("#seldom summary")
		}
		for _, order := range page[1:] {
			c.orders(c.Click, orderButton(order))
			p.Logf("%s: %s", order, c.Text("#box .banner"))
		}
	}
	p.start()
	c.Visit(c.pages + "service/echo?last=10+min")
	c.Until("document.querySelectorAll('.plot:has(.axes .s0):has(.moved)').length === 4")
	c.Sees(".legend", "a – w") // which b cannot see by itself
	c.Review("service")
	c.editsTheSpec(p)
	for _, page := range []string{"data", "members", "log", "decisions", "spec", "sites"} {
		c.Visit(c.pages + page)
		c.Review(page)
	}
	c.Visit(c.pages + "decision/" + p.ask(nodeB).service(serviceName).LastMove.Decision)
	c.Click("a[href^='?with=']")
	c.Sees("h2", "On the same scale")
	c.Review("decision-compared")
	c.forces(p)
}

func (c *webConsole) editsTheSpec(p *play) {
	const plan = "[data-plan] .main"
	replace := func(old, text string) {
		c.JS(fmt.Sprintf("{ const t = document.getElementById('text'), at = t.value.indexOf(%q); t.focus(); t.setSelectionRange(at, at + %d); }", old, len(old)))
		c.Type(text)
	}
	inForce := func(want string) {
		out, err := p.command(p.ctx, nodeB, "spec", "show")
		p.check(err == nil && strings.Contains(string(out), want), "the spec lacks %q: %v\n%s", want, err, out)
	}
	c.Visit(c.pages + "spec/edit")
	replace("max_failovers = 1000", "max_failover = 900")
	c.Sees("#marks", "line 3")
	c.Sees("#gutter .bad:nth-child(3)", "")
	c.Review("spec-edit")
	replace("max_failover ", "max_failovers ")
	c.Sees("#marks", "valid")

	p.maxFailovers = 800 // somebody else is faster
	p.must(p.apply(p.ctx))
	c.Click(plan)
	c.Sees("#box .new", "= 900")
	c.Sees("#box .new", "= 800")
	c.Review("spec-conflict")
	c.Click("[data-rebase]")
	c.orders(c.Click, plan)
	inForce("= 900")
	c.Key("Escape")
	c.Sees("h1", "Spec, version 3")
	c.Visit(c.pages + "spec?version=2")
	c.orders(c.Click, orderButton("revert"))
	inForce("= 800")
}

// forces gives the service to b, whose copy is behind, when a has died.
func (c *webConsole) forces(p *play) {
	if p.start(); p.active != nodeA {
		c.Visit(c.pages)
		c.orders(c.Click, orderButton("failback"))
		p.start()
	}
	c.logInAgain().Visit(c.pages + "data")
	c.orders(c.Click, orderButton("disconnect"))
	c.Sees(orderButton("connect"), "")
	p.must(p.host(nodeA).Die(p.ctx))
	c.orders(c.Click, orderButton("connect"))
	c.Visit(c.pages + "service/echo")
	c.Sees(".protection", "down")
	c.Click(orderButton("force"))
	c.Sees("#box .banner.bad", "At risk")
	c.Review("order-force")
	c.orders(c.Press, orderButton("force"), serviceName, "a is off")
	p.servedBy(nodeB, p.begin, time.Minute)
	c.Visit(c.pages + "alarms")
	c.orders(c.Click, orderButton("incident-ack"))
}

// TestConsoleAfterALoss gives the orders that only a loss asks for, and looks at what each has done.
func TestConsoleAfterALoss(t *testing.T) {
	onlyForShots(t)
	p := openCluster(t, 20*time.Minute, func(p *product) { p.profile, p.volume, p.bed.every = "normal", true, 200*time.Millisecond })
	p.product.more = fmt.Sprintf("alert \"night\" {\n  exec = [\"/bin/touch\", %q]\n}\n", p.file("told"))
	p.start()
	p.applyWith(nodesLine, nodesLine+"\n  approvers = [\"root\"]")
	lost, kept := p.active, p.standby
	c := p.consoleOn(kept).logIn(t, browser.Start(t))
	c.Visit(c.pages + "alarms")
	c.orders(c.Click, orderButton("alert-test"))
	_, err := os.Stat(p.file("told"))
	p.must(err)

	p.isolateThenWrite(lost, echoPath+"/notes")
	c.Visit(c.pages)
	c.orders(c.Click, orderButton("decline"))
	p.check(p.ask(kept).service(serviceName).Active == "", "%s has taken over against the approver's word", kept)
	c.orders(c.Press, orderButton("approve"))
	p.servedBy(kept, p.begin, time.Minute)

	p.must(p.bed.world.Heal(p.ctx))
	sets := func() []string {
		dirs, _ := filepath.Glob(filepath.Join(p.host(lost).Dir(), "srv", ".hanode-*", "divergent", "[0-9]*")) // the pattern is good
		return dirs
	}
	p.until("the old active has set its writes aside", time.Minute, func() bool { return len(sets()) == 1 })
	p.applyWith(nodesLine, nodesLine) // a service with approvers is never called protected
	c.logInAgain().Visit(c.pages + "data")
	c.Sees(".standing", lost+" has ")
	c.Sees(".standing", "divergent write")
	c.Review("data-set-aside")
	c.orders(c.Click, orderButton("discard"), serviceName)
	p.check(len(sets()) == 0, "still there: %v", sets())

	c.orders(c.Click, orderButton("disconnect"))
	c.orders(c.Click, orderButton("replace"), serviceName)
	p.must(p.await(p.ctx, serviceName, "active", time.Minute))
	if c.closeDialog(); c.within(0, orderButton("connect")) {
		c.orders(c.Click, orderButton("connect"))
	}
	p.must(p.await(p.ctx, serviceName, "protected", time.Minute))
	verified, err := p.command(p.ctx, kept, "volume", "verify", serviceName)
	p.must(err)
	p.check(strings.Contains(string(verified), "identical to the active node") || strings.Contains(string(verified), "no differences in the rest"), "verify says %s", verified)

	p.must(p.host(witnessHost).Die(p.ctx))
	c.logInAgain().Visit(c.pages + "members")
	c.orders(c.Click, orderButton("remove&member="+witnessHost), witnessHost)
	p.check(len(p.ask(kept).Members) == 2, "the members: %+v", p.ask(kept).Members)
}

// TestConsoleDrawsARehearsal has the console draw what hanode try has printed.
func TestConsoleDrawsARehearsal(t *testing.T) {
	onlyForShots(t)
	alongside(t)
	dir := t.TempDir()
	c := startConsole(t, filepath.Join(dir, "none")).logIn(t, browser.Start(t))
	spec, report := filepath.Join(dir, "ha.hcl"), filepath.Join(dir, "report.json")
	must(t, os.WriteFile(spec, []byte("service \"web\" {\n  nodes = [\"a\", \"b\"]\n  vip \"10.0.0.50/24\" {}\n}\n"), 0o644))
	out, err := exec.CommandContext(t.Context(), c.hanode, "try", spec, "--json").Output()
	if err != nil {
		t.Fatalf("hanode try: %v: %s", err, out)
	}
	must(t, os.WriteFile(report, out, 0o644))
	c.Click("footer a[href='/rehearsal']")
	c.Sees("main button", "Show report")
	c.Choose("[name=report]", report)
	c.Press("form .main")
	c.Sees("h1", "The spec passed the failover test")
	c.Sees(".picture", "lease: ")
	c.Review("rehearsal")
}

// TestConsoleMovesBetweenSites moves a service to lyon and back, takes it over when paris is lost,
// claims it after lyon was off too, and removes paris.
func TestConsoleMovesBetweenSites(t *testing.T) {
	onlyForShots(t)
	o := twoOffices(t)
	o.linksAndShares()
	c := startConsole(t, o.at(lyon, api.DefaultSocket)).logIn(t, browser.Start(t))
	c.Visit(c.pages + "sites")
	c.orders(c.Click, orderButton("site-switchover"))
	o.servedAt(lyon, "first")
	o.followed()
	c.closeDialog()
	c.Sees(".picture", "served by lyon")
	c.Sees(".legend", "at paris")
	c.Sees("#service-db h2", "db is serving clients") // the forecast of an outage must not be the heading
	c.Review("sites-moved")
	c.orders(c.Press, orderButton("site-failback"))
	o.servedAt(nodeA, "first")
	o.followed()

	o.switchesOff(nodeA, nodeB, witnessHost)
	c.logInAgain().Sees("main", "paris owns db and is unreachable")
	c.Review("site-lost-now")
	c.orders(c.Click, orderButton("site-failover"), "db", "paris is off")
	t.Log(c.Text("#box .banner"))
	o.servedAt(lyon, "first")
	c.Click("#box a[href*='/decision/']")
	c.Sees("main .moments", "paris declared powered off")
	c.Sees("main .picture", "served by lyon")
	c.Review("site-lost-decision")

	o.switchesOff(lyon)
	o.switchesOn(lyon)
	c.logInAgain().Visit(c.pages + "sites")
	c.orders(c.Click, orderButton("site-claim"), "db", "paris is off")
	o.servedAt(lyon, "first")
	c.orders(c.Click, orderButton("site-remove"), "paris")
	o.until("paris is not linked", siteWait, func() bool { st := o.sites(lyon); return st.Site != "" && len(st.Links) == 0 })
}
