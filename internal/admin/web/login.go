package web

import (
	"cmp"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/admin/web/sso"
	"github.com/hanode/hanode/internal/api"
)

const (
	loginCommand = "hanode web login"
	ssoPath      = "/login/oidc"
	callbackPath = "/login/oidc/callback"
	maxNext      = 1024 // bytes of the address that a login returns to
)

// loginPage is the data of the template login.
type loginPage struct {
	Code    string // of a login link
	Command string
	SSO     string // the link that starts a login with OpenID Connect, if it is configured
	Wrong   string
}

// askToLogIn shows the ways to log in. The login continues with the page that the attempt names.
func (s *Server) askToLogIn(w http.ResponseWriter, r *http.Request, status int, a sso.Attempt, wrong string) {
	p := loginPage{Command: loginCommand, Wrong: wrong}
	if s.sso != nil {
		q := url.Values{"next": {localPath(a.Next)}}
		if a.Again {
			q.Set("again", "yes")
		}
		p.SSO = s.cfg.URL + ssoPath + "?" + q.Encode() // the cookie must be set at the address that the provider returns to
	}
	s.bare(w, r, status, "login", p)
}

// localPath returns next if it is the address of a console page, and otherwise the first page. It never leads to another site.
func localPath(next string) string {
	u, err := url.ParseRequestURI(next)
	if err != nil || len(next) > maxNext || !strings.HasPrefix(next, "/") || strings.ContainsAny(u.Path, "\\#") || strings.Contains(u.Path, "//") ||
		path.Clean(u.Path) != cmp.Or(strings.TrimSuffix(u.Path, "/"), "/") || slices.Contains([]string{"login", "logout", "live"}, firstSegment(u.Path)) {
		return "/"
	}
	return next
}

// known admits the requests that have a session.
func (s *Server) known(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if v, _ := s.sessions.visited(r); v != nil {
			next(w, v)
			return
		}
		if r.Method != http.MethodGet || r.URL.Path == "/live" {
			http.Error(w, "Your session has expired. Reload the page to log in again.", http.StatusUnauthorized)
			return
		}
		if strings.Contains(r.Header.Get("Accept"), "text/html") { // not an icon, or a request of a script
			s.sessions.jar.set(w, nextCookie, url.QueryEscape(localPath(r.URL.RequestURI())), false, loginTakes)
		}
		s.askToLogIn(w, r, http.StatusUnauthorized, sso.Attempt{Next: r.URL.RequestURI()}, "")
	}
}

// showLogin submits the code of a login link with a form, so that a program that previews links does not use it up.
func (s *Server) showLogin(w http.ResponseWriter, r *http.Request) {
	if code := r.URL.Query().Get("code"); code != "" {
		s.bare(w, r, http.StatusOK, "login", loginPage{Code: code})
		return
	}
	s.askToLogIn(w, r, http.StatusOK, sso.Attempt{}, "")
}

func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	id := s.sessions.enter(r.PostFormValue("code"))
	if id == "" {
		s.askToLogIn(w, r, http.StatusForbidden, sso.Attempt{}, "This login link has expired or has already been used.")
		return
	}
	s.replaceSession(w, r, id, s.needsSecure(r))
	http.Redirect(w, r, s.root(r)+"/login/done", http.StatusSeeOther)
}

// replaceSession gives the browser a new session, and ends the one that it had.
func (s *Server) replaceSession(w http.ResponseWriter, r *http.Request, id string, secure bool) {
	for _, old := range s.sessions.jar.values(r, sessionCookie) {
		s.sessions.leave(old)
	}
	s.sessions.jar.set(w, sessionCookie, id, secure, 0)
}

// loggedIn checks that the browser has kept the cookie, and continues with the page that it first asked for.
func (s *Server) loggedIn(w http.ResponseWriter, r *http.Request) {
	if v, _ := s.sessions.visited(r); v == nil {
		s.askToLogIn(w, r, http.StatusUnauthorized, sso.Attempt{},
			"The browser did not accept the login cookie. Allow cookies for this site, use HTTPS or an SSH tunnel, and log in again.")
		return
	}
	next := ""
	if c, err := r.Cookie(nextCookie); err == nil {
		next, _ = url.QueryUnescape(c.Value) // an invalid one leads to the first page
		s.sessions.jar.set(w, nextCookie, "", false, 0)
	}
	http.Redirect(w, r, s.root(r)+localPath(next), http.StatusSeeOther)
}

func (s *Server) logout(w http.ResponseWriter, r *http.Request) {
	if known, _ := s.sessions.visited(r); known != nil && r.PostFormValue("everywhere") != "" {
		s.sessions.leaveAll(sessionOf(known).User)
	}
	s.replaceSession(w, r, "", s.needsSecure(r))
	s.askToLogIn(w, r, http.StatusOK, sso.Attempt{Again: true}, "You have logged out.")
}

// attemptSecret returns the secret that ties logins with OpenID Connect to this browser, or "". Over HTTPS it ignores an insecure cookie.
func (s *Server) attemptSecret(r *http.Request) string {
	name := attemptCookie
	if s.url.Scheme == "https" {
		name = s.sessions.jar.secureName(name)
	}
	if c, err := r.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

// beginSSO sends the browser to the provider. Its tabs share one secret, so they can log in at the same time.
func (s *Server) beginSSO(w http.ResponseWriter, r *http.Request) {
	a := sso.Attempt{Next: localPath(r.URL.Query().Get("next")), Again: r.URL.Query().Has("again")}
	secret := cmp.Or(s.attemptSecret(r), rand.Text())
	to, err := s.sso.Begin(r.Context(), secret, a)
	if err != nil {
		s.refuseSSO(w, r, a, sso.Identity{}, err)
		return
	}
	s.sessions.jar.set(w, attemptCookie, secret, s.url.Scheme == "https", loginTakes)
	http.Redirect(w, r, to, http.StatusSeeOther)
}

func (s *Server) finishSSO(w http.ResponseWriter, r *http.Request) {
	a, id, err := s.sso.Finish(r.Context(), s.attemptSecret(r), r.URL.Query())
	if err != nil {
		s.refuseSSO(w, r, a, id, err)
		return
	}
	s.cfg.Log.Info("logged in with OpenID Connect", "who", id.User, "role", id.Role, "subject", id.Subject)
	v := Visitor{User: id.User, Role: id.Role, How: "You logged in with single sign-on"}
	s.replaceSession(w, r, s.sessions.begin(v, id.Authenticated, true), s.url.Scheme == "https")
	s.sessions.jar.set(w, nextCookie, "", false, 0)
	http.Redirect(w, r, s.root(r)+localPath(a.Next), http.StatusSeeOther)
}

// refuseSSO explains a refusal to the user. The details of any other failure go only to the log, because the user is not authenticated.
func (s *Server) refuseSSO(w http.ResponseWriter, r *http.Request, a sso.Attempt, id sso.Identity, err error) {
	refusal, refused := errors.AsType[*api.Error](err)
	if !refused {
		s.cfg.Log.Error("login with OpenID Connect failed", "err", err)
		s.askToLogIn(w, r, http.StatusBadGateway, a, "Single sign-on failed. The provider is unreachable, or its response was not accepted. The console's log has the details.")
		return
	}
	s.cfg.Log.Warn("login refused", "who", id.User, "subject", id.Subject, "why", refusal.Why)
	a.Again = a.Again || id.Subject != "" // otherwise the provider would choose the same account
	text := "You cannot log in, because " + ui.Clean(refusal.Why) + "."
	if refusal.Do != "" {
		text += " " + strings.ToUpper(refusal.Do[:1]) + refusal.Do[1:] + "."
	}
	s.askToLogIn(w, r, http.StatusForbidden, a, text)
}

// LoginAgain is the link with which a user of single sign-on authenticates again and returns to a page. For other users it is "".
func (v *session) LoginAgain(next string) string {
	if !v.sso {
		return ""
	}
	return ssoPath + "?" + url.Values{"again": {"yes"}, "next": {next}}.Encode()
}

// loginHint says how the user gets a recent login.
func (v *session) loginHint() string {
	if v.sso {
		return "Click your user name, and then Log in again"
	}
	return "Log in again: " + loginCommand
}

// lesserRole returns the role that allows less.
func lesserRole(a, b string) string {
	if slices.Index(api.RemoteRoles, a) < slices.Index(api.RemoteRoles, b) {
		return a
	}
	return b
}
