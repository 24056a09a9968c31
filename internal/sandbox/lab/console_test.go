package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/test/browser"
)

// webConsole is a real hanode web on a node's socket. It listens on the test's loopback, where the
// browser reaches it.
type webConsole struct {
	*browser.Tab
	process            *os.Process
	hanode, dir, pages string
}

func startConsole(t *testing.T, socket string, flags ...string) *webConsole {
	t.Helper()
	dir, err := os.MkdirTemp("", "console") // t.TempDir is too long for a socket
	must(t, err)
	c := &webConsole{hanode: filepath.Join(programs(t), "hanode"), dir: dir}
	log, err := os.Create(filepath.Join(dir, "log"))
	must(t, err)
	cmd := exec.Command(c.hanode, append([]string{"web", "--socket", socket, "--listen", "127.0.0.1:0", "--login-socket", filepath.Join(dir, "door")}, flags...)...)
	cmd.Stderr = log
	must(t, cmd.Start())
	c.process = cmd.Process
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the test may have ended it
		_ = cmd.Wait()
		log.Close()
		os.RemoveAll(dir)
	})
	return c
}

func (p *play) consoleOn(node string) *webConsole {
	return startConsole(p.T, filepath.Join(p.dataDir(node), "hanode.sock"))
}

// logIn opens the address of hanode web login in a tab of its own.
func (c *webConsole) logIn(t *testing.T, b *browser.Browser) *webConsole {
	t.Helper()
	c.Tab = b.Open(t, "")
	c.Dress(1440, "light")
	return c.logInAgain()
}

func (c *webConsole) logInAgain() *webConsole {
	c.Visit(c.loginAddress())
	c.pages = c.JS("location.href")
	return c
}

func (c *webConsole) loginAddress() string {
	c.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		out, err := exec.Command(c.hanode, "web", "login", "--login-socket", filepath.Join(c.dir, "door")).Output()
		if err == nil {
			return strings.TrimSpace(string(out))
		}
		if time.Now().After(end) {
			c.Fatalf("no login: %v; the console says: %s", err, c.audit())
		}
	}
}

func (c *webConsole) audit() string {
	b, err := os.ReadFile(filepath.Join(c.dir, "log"))
	must(c.T, err)
	return string(b)
}

// orderButton finds the button of an order by the beginning of its query.
func orderButton(query string) string { return "main a[href*='do=" + query + "']" }

// within says whether the page comes to have what a selector finds.
func (c *webConsole) within(d time.Duration, selector string) bool {
	for end := time.Now().Add(d); c.JS(fmt.Sprintf("!!document.querySelector(%q)", selector)) != "true"; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// orders gives an order with a hand, which is Click or Press, and leaves the dialog open at its end.
// It begins anew, as a person does, when the world has moved or the page was old for a moment.
func (c *webConsole) orders(hand func(selector string), button string, typed ...string) {
	c.Helper()
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		c.closeDialog()
		hand(button)
		if c.within(10*time.Second, "#box") && c.within(0, "#box .main") {
			c.Sees(":focus", "Cancel")
			for i, words := range typed {
				c.TabTo(fmt.Sprintf("#box label:nth-child(%d of :has([name=typed])) input", i+1))
				c.Type(words)
			}
			if button == orderButton("switchover") {
				c.TabTo("#reason input")
				c.Type("seen in the lab")
			}
			hand("#box .main")
			if c.within(time.Minute, "#box [role=alert]") && c.within(0, "#box .banner[role=alert]:is(.good, .warn)") {
				return
			}
		}
		c.Logf("%s, once more: %s", button, c.Text("#box"))
	}
	c.Fatalf("%s was not carried out", button)
}

func (c *webConsole) closeDialog() {
	c.Key("Escape")
	c.Until("!document.querySelector('#box')")
}

// turnsGrey waits until the page says that it is old and has no buttons, and tells how long that took.
func (c *webConsole) turnsGrey(fault func()) time.Duration {
	c.Helper()
	const buttons = "[...document.querySelectorAll('.button[data-ask]')].some(b => b.checkVisibility({visibilityProperty: true}))"
	c.Until(buttons)
	began := time.Now()
	fault()
	c.Until("document.body.innerText.includes('Connection lost.') && getComputedStyle(document.querySelector('main')).filter !== 'none' && !" + buttons)
	return time.Since(began).Round(time.Millisecond)
}

// A person switches over and drains, by mouse and by keyboard alone, while clients use the service.
func TestConsoleOrdersByMouseAndByKeyboard(t *testing.T) {
	browser.Need(t)
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.bed.every = "normal", 25*time.Millisecond })
	c := p.consoleOn(nodeA).logIn(t, browser.Start(t))
	for name, hand := range map[string]func(string){"mouse": c.Click, "keyboard": c.Press} {
		for _, order := range []string{"switchover", "drain&member="} {
			p.start()
			c.Sees("#table .outlook", "automatic failover to "+p.standby)
			if order != "switchover" {
				order += p.active
			}
			c.orders(hand, orderButton(order))
			p.servedBy(p.standby, p.begin, time.Minute)
			saw := p.view(p.begin, probe.Now())
			p.Logf("%s by %s: %s; the longest wait of clients was %v", order, name, c.Text("#box .banner"), saw.Gap)
			p.check(saw.Dual == 0 && saw.Stale == 0 && saw.EpochAfter > p.epoch, "clients saw %+v", saw)
		}
		c.Sees(".standing", p.active+" is drained by root (web)")
		c.orders(hand, orderButton("undrain"))
	}
	p.check(strings.Contains(c.audit(), `"msg":"action completed","who":"root","cluster":"lab","command":"hanode switchover echo","reason":"seen in the lab"`), "the console's log: %s", c.audit())
	c.closeDialog()
	p.Logf("the daemon is killed, and the page says so after %v", c.turnsGrey(func() { p.killDaemon(nodeA) }))
	c.Sees("#old", "systemctl start hanode")
	if os.Getenv("HANODE_SHOTS") != "" {
		c.Review("now-daemon-killed")
	}
	p.must(p.startDaemon(p.ctx, nodeA))
	p.Logf("the console is killed, and the page says so after %v", c.turnsGrey(func() { p.must(c.process.Kill()) }))
}
