package web

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"github.com/hanode/hanode/internal/admin/web/sso"
	"github.com/hanode/hanode/internal/api/apitest"
)

// visitor is a client with cookies. It reaches the console as through a plain proxy, which replaces the Host header.
type visitor struct {
	*testing.T
	console *console
	jar     http.CookieJar
	strip   string // the part of the path that the proxy removes
}

func newVisitor(t *testing.T, c *console) *visitor {
	jar, _ := cookiejar.New(nil) // it cannot fail
	return &visitor{T: t, console: c, jar: jar}
}

// open requests an address, and follows the redirects within the console. It returns the last address.
func (v *visitor) open(address, form string) (at *url.URL, status int, body string) {
	v.Helper()
	at, err := url.Parse(address)
	for range 10 {
		if err != nil {
			v.Fatal(err)
		}
		r := v.console.request(v.T, map[bool]string{true: "GET", false: "POST"}[form == ""], strings.TrimPrefix(at.RequestURI(), v.strip), form)
		r.Header.Del("Cookie")
		r.Header.Set("Accept", "text/html")
		if form != "" {
			r.Header.Set("Origin", at.Scheme+"://"+at.Host)
		}
		for _, c := range v.jar.Cookies(at) {
			r.AddCookie(c)
		}
		var resp *http.Response
		if resp, err = plainly.Do(r); err != nil {
			v.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body) // a short page fails the test anyway
		resp.Body.Close()
		for _, c := range resp.Cookies() {
			if !c.Secure || at.Scheme == "https" { // as in Safari, which makes no exception for loopback addresses
				v.jar.SetCookies(at, []*http.Cookie{c})
			}
		}
		if resp.StatusCode/100 != 3 {
			return at, resp.StatusCode, string(text)
		}
		host := at.Host
		if at, err = at.Parse(resp.Header.Get("Location")); err == nil && at.Host != host {
			return at, resp.StatusCode, ""
		}
		form = ""
	}
	v.Fatal("too many redirects")
	return nil, 0, ""
}

func (v *visitor) loginFromShell(site string) (*url.URL, int, string) {
	_, code, _ := strings.Cut(v.console.Code(Visitor{User: "bob", Role: "operate"}), "code=")
	return v.open(site+"/login", "code="+code)
}

const publicURL = "https://ops.example.org/tools/hanode"

func TestALinkSurvivesALoginFromTheShell(t *testing.T) {
	for name, c := range map[string]struct{ url, strip, tunnel string }{
		"a tunnel":                        {},
		"a proxy":                         {url: "https://ops.example.org"},
		"a sub-path":                      {url: publicURL},
		"a sub-path that the proxy drops": {url: publicURL, strip: "/tools/hanode"},
		"a tunnel that bypasses a proxy":  {url: publicURL, tunnel: "/tools/hanode"},
	} {
		v := newVisitor(t, run(t, Config{Clusters: oneCluster(apitest.New()), URL: c.url}, "read"))
		site := c.url
		if v.strip = c.strip; site == "" || c.tunnel != "" {
			site = v.console.url + c.tunnel
		}
		link := site + "/c/lab/log?q=a%26b"
		if _, status, _ := v.open(link, ""); status != http.StatusUnauthorized {
			t.Errorf("%s: %d without a login", name, status)
		}
		if at, status, body := v.loginFromShell(site); at.String() != link || status != http.StatusOK {
			t.Errorf("%s: the login ends at %s with %d %s", name, at, status, body)
		}
		for _, page := range []string{"/", "/c/lab"} {
			if at, status, _ := v.open(site+page, ""); at.String() != site+"/c/lab/" || status != http.StatusOK {
				t.Errorf("%s: %s leads to %s with %d", name, page, at, status)
			}
		}
		plain, _ := url.Parse(strings.Replace(link, "https:", "http:", 1))
		if sent := v.jar.Cookies(plain); strings.HasPrefix(site, "https") && len(sent) > 0 {
			t.Errorf("%s: %v would be sent without HTTPS", name, sent)
		}
		v.open(site+"/logout", "x=y")
		if _, status, _ := v.open(link, ""); status != http.StatusUnauthorized {
			t.Errorf("%s: %d after logging out", name, status)
		}
	}
}

func TestNoPageLinksOutsideTheRoot(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(troubled()), URL: publicURL}, "admin")
	v := newVisitor(t, c)
	v.loginFromShell(publicURL)
	links, n := regexp.MustCompile(` ([a-z-]+)="(/[^"]*)"`), 0
	for _, page := range append(c.addresses(), "/login", "/login?code=x") {
		_, _, body := v.open(publicURL+page, "")
		for _, m := range links.FindAllStringSubmatch(body, -1) {
			if n++; !strings.HasPrefix(m[2], "/tools/hanode/") && m[1] != "data-at" && m[1] != "data-key" {
				t.Errorf("%s has%s", page, m[0])
			}
		}
	}
	if n < 100 {
		t.Errorf("only %d links were found", n)
	}
}

func TestALoginNeverContinuesAtAnotherSite(t *testing.T) {
	for _, next := range []string{"", "//other.example", "/\\other.example", "/\t/other.example", "/./\\other.example", "/x/..//other.example", "https://other.example/", "*",
		"/../app", "/%2e%2e/app", "/login/oidc", "/" + strings.Repeat("x", maxNext)} {
		if got := localPath(next); got != "/" {
			t.Errorf("%q leads to %q", next, got)
		}
	}
}

// forger is a provider that signs whatever a test asks for. TestSingleSignOnBehindNginx in the lab uses a real one.
type forger struct {
	*httptest.Server
	key   *ecdsa.PrivateKey
	token atomic.Value
	down  atomic.Bool
}

func startForger(t *testing.T) *forger {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	f, mux := &forger{key: key}, http.NewServeMux()
	keys := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "k", Algorithm: oidc.ES256}}, Algorithms: []string{oidc.ES256}}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if f.down.Load() {
			panic(http.ErrAbortHandler)
		}
		keys.ServeHTTP(w, r)
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"access_token": "t", "token_type": "Bearer", "id_token": f.token.Load()})
	})
	f.Server = httptest.NewUnstartedServer(mux)
	keys.SetIssuer("http://" + f.Listener.Addr().String())
	f.Start()
	t.Cleanup(f.Close)
	return f
}

func (f *forger) console(t *testing.T, clusters []Cluster) *console {
	return run(t, Config{Clusters: clusters, URL: publicURL, OIDC: &sso.Config{Issuer: f.URL, ClientID: "hanode",
		Rules: []sso.Rule{{Role: "read", Claim: "groups", Value: "staff"}, {Role: "admin", Claim: "groups", Value: "root"}}}}, "read")
}

// authorize starts a login at a page, and returns the callback with which the provider would answer. The token has the changed claims.
func (f *forger) authorize(v *visitor, page string, key *ecdsa.PrivateKey, changed map[string]any) string {
	v.Helper()
	_, _, body := v.open(publicURL+page, "")
	link := regexp.MustCompile(`href="([^"]*/login/oidc[^"]*)"`).FindStringSubmatch(body)
	if link == nil {
		v.Fatalf("%s has no link to log in: %s", page, body)
	}
	at, _, _ := v.open("https://ops.example.org"+strings.TrimPrefix(html.UnescapeString(link[1]), "https://ops.example.org"), "")
	q := at.Query()
	claims := map[string]any{"iss": f.URL, "aud": "hanode", "sub": "1", "exp": time.Now().Add(time.Hour).Unix(), "nonce": q.Get("nonce"), "email": "ann@example.org", "groups": []string{"root"}}
	for name, value := range changed {
		claims[name] = value
	}
	encoded, _ := json.Marshal(claims)
	f.token.Store(oidctest.SignIDToken(key, "k", oidc.ES256, string(encoded)))
	return q.Get("redirect_uri") + "?code=c&state=" + q.Get("state")
}

func TestOnlyAValidTokenForThisBrowserLogsIn(t *testing.T) {
	f := startForger(t)
	c := f.console(t, oneCluster(apitest.New()))
	refused := func(what string, v *visitor, callback string) {
		t.Helper()
		_, status, _ := v.open(callback, "")
		if _, after, _ := v.open(publicURL+"/me", ""); status < 400 || after != http.StatusUnauthorized {
			t.Errorf("%s: %d, then %d", what, status, after)
		}
	}
	v, other := newVisitor(t, c), newVisitor(t, c)
	for claim, value := range map[string]any{"iss": "https://other.example", "aud": "other", "azp": "other", "exp": 1, "nonce": "old", "sub": "", "groups": []string{"guests"}, "email_verified": false} {
		refused(claim, v, f.authorize(v, "/me", f.key, map[string]any{claim: value}))
	}
	refused("a second audience without azp", v, f.authorize(v, "/me", f.key, map[string]any{"aud": []string{"hanode", "other"}}))
	otherKey, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	refused("another key", v, f.authorize(v, "/me", otherKey, nil))
	callback := f.authorize(v, "/c/lab/log?q=x", f.key, nil)
	refused("a browser without the cookie", other, callback)
	f.authorize(other, "/me", f.key, nil)
	refused("another browser", other, callback)
	callback = f.authorize(v, "/c/lab/log?q=x", f.key, nil)
	refused("an error of the provider", v, callback+"&error=access_denied")
	if at, status, body := v.open(callback, ""); at.String() != publicURL+"/c/lab/log?q=x" || status != http.StatusOK || !strings.Contains(body, "ann@example.org") {
		t.Errorf("a valid login ends at %s with %d", at, status)
	}
}

func TestAnOldSessionAtTheProviderIsNotARecentLogin(t *testing.T) {
	f := startForger(t)
	v := newVisitor(t, f.console(t, oneCluster(apitest.New())))
	for _, c := range []struct {
		page     string // with a session, /me offers to log in again
		authTime any
		recent   bool
	}{{"/", nil, false}, {"/me", time.Now().Add(-time.Hour).Unix(), false}, {"/me", time.Now().Unix(), true}, {"/me", nil, true}} {
		v.open(f.authorize(v, c.page, f.key, map[string]any{"auth_time": c.authTime}), "")
		if _, _, body := v.open(publicURL+"/c/lab/order", "do=remove&member=b"); strings.Contains(body, "requires a login within") == c.recent {
			t.Errorf("%+v: %s", c, body)
		}
	}
}

func TestTheCredentialOfAConsoleDoesNotRaiseTheRoleOfAUser(t *testing.T) {
	f, daemon := startForger(t), apitest.New()
	clusters := oneCluster(daemon)
	clusters[0].User, clusters[0].Role = "console", "admin"
	c := f.console(t, clusters)
	reader, admin := newVisitor(t, c), newVisitor(t, c)
	reader.open(f.authorize(reader, "/", f.key, map[string]any{"groups": "staff"}), "")
	if _, status, _ := reader.open(publicURL+"/c/lab/order", "do=switchover&service=db"); status != http.StatusForbidden {
		t.Errorf("a reader's switchover: %d", status)
	}
	admin.open(f.authorize(admin, "/", f.key, nil), "")
	admin.open(publicURL+"/c/lab/order", "do=switchover&service=db&reason=test")
	if given := c.feeds[0].orders.recent(); len(given) != 1 || given[0].Reason != "requested by ann@example.org: test" {
		t.Errorf("%+v", given)
	}
}

func TestTheShellLoginWorksWhileTheProviderIsDown(t *testing.T) {
	f := startForger(t)
	f.down.Store(true)
	v := newVisitor(t, f.console(t, oneCluster(apitest.New())))
	if _, status, body := v.open(publicURL+ssoPath, ""); status != http.StatusBadGateway || !strings.Contains(body, loginCommand) || strings.Contains(body, f.URL) {
		t.Errorf("%d %s", status, body)
	}
	if _, status, _ := v.loginFromShell(publicURL); status != http.StatusOK {
		t.Errorf("the login from the shell: %d", status)
	}
}

func TestOnlyALoopbackAddressGetsACookieThatWorksWithoutHTTPS(t *testing.T) {
	s := new(Server)
	for origin, want := range map[string]bool{"http://127.0.0.1:7443": false, "http://localhost:8000": false, "http://[::1]:7443": false,
		"http://ops.example.org": true, "http://192.0.2.1": true, "https://localhost": true, "null": true} {
		if got := s.needsSecure(&http.Request{Header: http.Header{"Origin": {origin}}}); got != want {
			t.Errorf("%s: Secure is %v", origin, got)
		}
	}
	r := httptest.NewRequest(http.MethodGet, "https://ops.example.org/", nil)
	r.Header.Set("Cookie", sessionCookie+"=plain; "+cookieName+"=secure")
	if got := (cookieJar{}).values(r, sessionCookie); len(got) != 1 || got[0] != "secure" {
		t.Errorf("over HTTPS, the cookies %q count", got)
	}
}
