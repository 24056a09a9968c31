package lab

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"html"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/browser"
)

// onlyForAccess skips a test that is too slow for make test, or whose programs are missing.
func onlyForAccess(t *testing.T, programs ...string) {
	if os.Getenv("HANODE_ACCESS") == "" {
		t.Skip("takes minutes: make test-access")
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s", program)
		}
	}
}

func unusedPort(t *testing.T) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}

// serveOnLoopback runs a server until the test ends or stop is called, and waits until it accepts connections on a port.
func serveOnLoopback(t *testing.T, port string, argv ...string) (stop func()) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())
	stop = func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) // it may have exited
			_ = cmd.Wait()
		}
	}
	t.Cleanup(func() {
		stop()
		if log.Close(); t.Failed() {
			said, _ := os.ReadFile(log.Name())
			t.Logf("%s:\n%s", argv[0], said)
		}
	})
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if c, err := net.Dial("tcp", "127.0.0.1:"+port); err == nil {
			c.Close()
			return stop
		} else if time.Now().After(end) {
			t.Fatalf("%s does not listen: %v", argv[0], err)
		}
	}
}

// startNginx terminates TLS, and has nothing else but one location.
func startNginx(t *testing.T, port, location string) (stop func()) {
	dir := t.TempDir()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	pair := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	must(t, os.WriteFile(filepath.Join(dir, "pair.pem"), pair, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `daemon off; master_process off; pid pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  server {
    listen 127.0.0.1:%s ssl; ssl_certificate pair.pem; ssl_certificate_key pair.pem;
    %s
    location / { return 404; }
  }
}
`, port, location), 0o600))
	return serveOnLoopback(t, port, "nginx", "-p", dir, "-e", "stderr", "-c", filepath.Join(dir, "nginx.conf"))
}

// ssoUser is a browser with its own cookies.
type ssoUser struct {
	*webConsole
	name string
}

func (c *webConsole) user(t *testing.T, b *browser.Browser, name string) ssoUser {
	own := *c
	own.Tab = b.Open(t, "")
	own.Do("Security.setIgnoreCertificateErrors", browser.Object{"ignore": true})
	own.Dress(1440, "light")
	return ssoUser{&own, name}
}

// signsIn clicks a link to the provider, fills in its form, and gives consent if it is asked for.
func (u ssoUser) signsIn(link string) {
	u.Helper()
	const consent = "input[name=prompt][value=consent]"
	u.Click(link)
	u.Click("input[name=login]")
	u.Type(u.name)
	u.Click("input[name=password]")
	u.Type("any")
	u.Click("button[type=submit]")
	u.Until("document.readyState === 'complete' && (location.hostname === 'localhost' || !!document.querySelector('" + consent + "'))")
	if u.within(0, consent) {
		u.Click("button[type=submit]")
	}
	u.Until("document.readyState === 'complete' && location.hostname === 'localhost'")
}

// A node dies. The person on call follows the link in the alert, logs in at a real OpenID provider, and works in the console on a sub-path of nginx.
func TestSingleSignOnBehindNginx(t *testing.T) {
	onlyForAccess(t, "nginx", "node")
	browser.Need(t)
	if os.Getenv("HANODE_OIDC_PROVIDER") == "" {
		t.Skip("needs the npm package oidc-provider: make test-access")
	}
	const secret, root = "a secret + of the/client", "/tools/hanode"
	proxyPort, providerPort, consolePort := unusedPort(t), unusedPort(t), unusedPort(t)
	site := "https://localhost:" + proxyPort + root
	p := openCluster(t, 10*time.Minute, func(p *product) { p.profile, p.bed.every = "wan", 250*time.Millisecond })
	p.applyWith("cluster {", fmt.Sprintf("alert \"pager\" {\n  exec = [\"/bin/sh\", \"-c\", \"cat >> %s\"]\n}\n\ncluster {\n  console_url = %q", p.file("alerts"), site))
	p.start()

	secretFile := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secretFile, []byte(secret+"\n"), 0o600))
	c := startConsole(t, filepath.Join(p.dataDir(p.standby), "hanode.sock"), "--listen", "127.0.0.1:"+consolePort, "--url", site,
		"--oidc-issuer", "http://127.0.0.1:"+providerPort, "--oidc-client-id", "hanode", "--oidc-client-secret-file", secretFile,
		"--oidc-role", "read:groups=staff", "--oidc-role", "operate:groups=oncall", "--oidc-role", "admin:groups=ha-admins")
	stopProvider := serveOnLoopback(t, providerPort, "node", "testdata/provider.mjs", os.Getenv("HANODE_OIDC_PROVIDER"), providerPort, site+"/login/oidc/callback", secret)
	stopNginx := startNginx(t, proxyPort, fmt.Sprintf("location %s/ { proxy_pass http://127.0.0.1:%s; }", root, consolePort))

	p.killDaemon(p.active)
	var alert struct{ Incident, URL string }
	p.until("an alert has a link", time.Minute, func() bool {
		for line := range strings.Lines(p.read("alerts")) {
			if json.Unmarshal([]byte(line), &alert) == nil && alert.URL != "" {
				return true
			}
		}
		return false
	})
	p.Logf("the alert links to %s", alert.URL)
	p.check(strings.HasPrefix(alert.URL, site+"/incidents/"+alert.Incident), "the link is %s", alert.URL)
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><a id="alert" href="%s">alert</a>`, html.EscapeString(alert.URL))
	}))
	defer chat.Close()
	followsAlert := func(u ssoUser) {
		u.Visit(chat.URL)
		u.Click("#alert")
	}
	seesIncident := func(u ssoUser) {
		u.Helper()
		u.Until(fmt.Sprintf("location.href.startsWith(%q) && location.pathname.endsWith(%q)", site+"/c/", alert.Incident))
		u.Sees("main", p.active+" is unreachable")
	}

	b := browser.Start(t)
	oncall := c.user(t, b, "oncall")
	followsAlert(oncall)
	oncall.signsIn("#sso")
	seesIncident(oncall)
	oncall.Sees(".me", "oncall@example.org · operate")
	followsAlert(oncall) // the session is sent along from another site
	seesIncident(oncall)

	oncall.Visit(site + "/c/here/sites") // it rarely changes, so a buffering proxy would hold back its ticks
	lost := oncall.JS(`new Promise(done => { let lost = 0, n = 0; const timer = setInterval(() => {
		lost += document.body.classList.contains("lost"); if (++n === 100) { clearInterval(timer); done(lost); } }, 100); })`)
	p.check(lost == "0", "a quiet page said that the connection was lost in %s of 100 samples", lost)

	p.must(p.startDaemon(p.ctx, p.active))
	p.must(p.waitProtected(p.ctx, protectedWithin))
	oncall.Visit(site + "/c/here/service/" + serviceName)
	oncall.orders(oncall.Click, orderButton("switchover"))
	p.prints(p.standby, []string{"oncall@example.org (web)"}, "events", "--json")

	post := func(u ssoUser, form string) string {
		return u.JS(fmt.Sprintf("fetch(%q, {method: 'POST', body: new URLSearchParams(%q)}).then(r => r.text())", site+"/c/here/order", form))
	}
	const remove = "do=remove&member=" + witnessHost
	p.check(strings.Contains(post(oncall, remove), "requires the role admin"), "an operator removes a member: %s", post(oncall, remove))

	stopNginx() // the other form of proxy_pass removes the root from the path
	startNginx(t, proxyPort, fmt.Sprintf("location %s/ { proxy_pass http://127.0.0.1:%s/; }", root, consolePort))
	reader := c.user(t, b, "reader")
	reader.Visit(site)
	reader.signsIn("#sso")
	reader.Sees(".me", "reader@example.org · read")
	p.check(strings.Contains(post(reader, "do=pause&service=echo&for=1h"), "requires the role operate"), "a reader can pause a service")
	reader.Visit(site + "/me")
	reader.Click("form[action$='/logout'] button")
	reader.Sees("main", "You have logged out")
	reader.Visit(site + "/me")
	reader.Sees("#sso", "Log in")

	stranger := c.user(t, b, "stranger")
	followsAlert(stranger)
	stranger.signsIn("#sso")
	stranger.Sees("main", "stranger@example.org has no role")

	admin := c.user(t, b, "admin")
	admin.Visit(site + "/me")
	admin.signsIn("#sso")
	p.check(strings.Contains(post(admin, remove), "requires a login within"), "a login of unknown age counts as recent: %s", post(admin, remove))
	admin.signsIn("a[href*='again=yes']")
	p.check(strings.Contains(post(admin, remove), "type &#34;"+witnessHost), "after logging in again: %s", post(admin, remove))

	stopProvider()
	shell := c.user(t, b, "root")
	followsAlert(shell)
	shell.Sees("main", "hanode web login")
	address := shell.loginAddress()
	p.check(strings.HasPrefix(address, site+"/login?code="), "hanode web login prints %s", address)
	shell.Visit(address)
	seesIncident(shell)
}

// Safari's engine rejects a Secure cookie over HTTP even on a loopback address, which is what a browser sees of an SSH tunnel.
func TestLoginOverPlainHTTPInWebKit(t *testing.T) {
	onlyForAccess(t, "WebKitWebDriver", "xvfb-run")
	p := openCluster(t, 5*time.Minute, func(p *product) { p.profile, p.bed.every = "wan", 250*time.Millisecond })
	c, port := p.consoleOn(nodeA), unusedPort(t)
	c.Tab = &browser.Tab{T: t}
	serveOnLoopback(t, port, "env", "HOME="+t.TempDir(), "xvfb-run", "--auto-servernum", "WebKitWebDriver", "--port="+port)
	command := func(method, path string, request any) (value any) {
		t.Helper()
		body, err := json.Marshal(request)
		must(t, err)
		r, err := http.NewRequestWithContext(p.ctx, method, "http://127.0.0.1:"+port+"/session"+path, bytes.NewReader(body))
		must(t, err)
		r.Close = true
		resp, err := new(http.Transport).RoundTrip(r)
		must(t, err)
		defer resp.Body.Close()
		var answer struct{ Value any }
		must(t, json.NewDecoder(resp.Body).Decode(&answer))
		return answer.Value
	}
	type object = map[string]any
	opened := command("POST", "", object{"capabilities": object{}})
	id, ok := opened.(object)["sessionId"].(string)
	if !ok {
		t.Fatalf("WebKit does not start: %v", opened)
	}
	defer command("DELETE", "/"+id, object{})
	run := func(script string) string {
		return fmt.Sprint(command("POST", "/"+id+"/execute/sync", object{"script": script, "args": []any{}}))
	}
	sees := func(words string) {
		t.Helper()
		p.until("the page says "+words, time.Minute, func() bool { return strings.Contains(run("return document.body.innerText"), words) })
	}
	for _, host := range []string{"127.0.0.1", "localhost"} {
		address := strings.Replace(c.loginAddress(), "127.0.0.1", host, 1)
		site, _, _ := strings.Cut(address, "/login")
		command("POST", "/"+id+"/url", object{"url": site + "/me"})
		sees("hanode web login")
		command("POST", "/"+id+"/url", object{"url": address})
		sees("You requested this login from a shell")
		p.Logf("logged in at %s with %s", site, run("return navigator.userAgent"))
		run(`document.querySelector("form[action='/logout']").submit()`)
		sees("You have logged out")
	}
}
