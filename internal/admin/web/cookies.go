package web

import (
	"net/http"
	"strings"
	"time"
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
func (j cookieJar) values(r *http.Request, name string) (out []string) {
	for _, c := range append(r.CookiesNamed(j.secureName(name)), r.CookiesNamed(name)...) {
		out = append(out, c.Value)
	}
	return out
}

// overHTTPS reports whether the browser sent a form over HTTPS. A plain proxy adds no header that says so, but it passes the Origin on.
func (s *Server) overHTTPS(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	return r.TLS != nil || strings.HasPrefix(origin, "https://") || s.url.Scheme == "https" && !strings.HasPrefix(origin, "http://")
}
