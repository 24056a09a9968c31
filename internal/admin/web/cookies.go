package web

import (
	"net/http"
	"net/url"
	"time"

	"github.com/hanode/hanode/internal/admin/web/sso"
)

// The console's cookies, without their prefix.
const (
	sessionCookie = "hanode"
	nextCookie    = "hanode-next" // the page to show after a login from the shell
	attemptCookie = "hanode-sso"  // the browser's secret during a login with OpenID Connect
)

// cookieName is the name of the session cookie over HTTPS, without a root.
const cookieName = "__Host-" + sessionCookie

// loginTakes is how long a user may take to log in.
const loginTakes = 15 * time.Minute

// cookieJar names and scopes the cookies of a console below a root.
//
// They are SameSite=Lax, so that a link in an alert finds the user logged in. That is safe because a GET changes nothing. They are
// Secure only over HTTPS. Plain HTTP is limited to loopback addresses, where Safari rejects a Secure cookie.
type cookieJar struct{ root string }

// secureName has a prefix that makes browsers accept the cookie only over HTTPS. __Host- also excludes other hosts, but requires the path /.
func (j cookieJar) secureName(name string) string {
	if j.root == "" {
		return "__Host-" + name
	}
	return "__Secure-" + name
}

// set stores a cookie for a time, or until the browser closes if lasts is 0. An empty value deletes it.
func (j cookieJar) set(w http.ResponseWriter, name, value string, secure bool, lasts time.Duration) {
	if secure {
		name = j.secureName(name)
	}
	c := &http.Cookie{Name: name, Value: value, Path: j.root + "/", Secure: secure, HttpOnly: true, SameSite: http.SameSiteLaxMode, MaxAge: int(lasts.Seconds())}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

// values returns every cookie with a name, Secure ones first. Another console on the same host may have set one too.
// Any host of the domain can set a cookie without the prefix, so it does not count where the console itself terminates TLS.
func (j cookieJar) values(r *http.Request, name string) (out []string) {
	cookies := r.CookiesNamed(j.secureName(name))
	if r.TLS == nil {
		cookies = append(cookies, r.CookiesNamed(name)...)
	}
	for _, c := range cookies {
		out = append(out, c.Value)
	}
	return out
}

// needsSecure reports whether the response to a form must set a Secure cookie. It must, unless the browser uses plain HTTP on its own machine,
// so that a login through a proxy without HTTPS fails. A plain proxy adds no header about the browser's address, but it passes the Origin on.
func (s *Server) needsSecure(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if r.TLS != nil || origin == "" {
		return r.TLS != nil || s.url.Scheme == "https"
	}
	u, err := url.Parse(origin)
	return err != nil || u.Scheme != "http" || !sso.Private(u)
}
