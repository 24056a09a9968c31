package web

import (
	"context"
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
)

// How long a login lasts. All of it is in memory: whoever restarts the console logs everybody out.
const (
	codeFor     = time.Minute
	idleFor     = time.Hour      // without any request or open page
	sessionFor  = 12 * time.Hour // in all
	maxSessions = 1000
)

// Visitor is somebody who has logged in.
type Visitor struct {
	User string
	Role string // one of api.RemoteRoles
	How  string // how the console knows, for the page Me
}

type session struct {
	Visitor
	Began time.Time
	used  time.Time

	authenticated time.Time // with single sign-on, this can be long before Began
	sso           bool
}

// sessions are the logins, and the codes that become one. The names of both are random and never shown again.
type sessions struct {
	mu    sync.Mutex
	now   func() time.Time
	jar   cookieJar
	open  map[string]*session
	codes map[string]*session // Began: when the code was made
}

func newSessions(now func() time.Time) *sessions {
	return &sessions{now: now, open: map[string]*session{}, codes: map[string]*session{}}
}

// code makes a login that works once.
func (s *sessions) code(v Visitor) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tidy()
	if len(s.codes) >= maxSessions {
		clear(s.codes)
	}
	c := rand.Text()
	s.codes[c] = &session{Visitor: v, Began: s.now()}
	return c
}

// enter makes a session of a code, which is used up by it; "": there is no such code.
func (s *sessions) enter(code string) string {
	s.mu.Lock()
	s.tidy()
	c := s.codes[code]
	delete(s.codes, code)
	s.mu.Unlock()
	if c == nil {
		return ""
	}
	return s.begin(c.Visitor, s.now(), false)
}

// begin opens a session, and returns its name.
func (s *sessions) begin(v Visitor, authenticated time.Time, sso bool) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tidy()
	if len(s.open) >= maxSessions {
		s.dropOldest()
	}
	id := rand.Text() + rand.Text()
	s.open[id] = &session{Visitor: v, Began: s.now(), used: s.now(), authenticated: authenticated, sso: sso}
	return id
}

// find is the session of a name, which counts as used; nil: there is none.
func (s *sessions) find(id string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tidy()
	v := s.open[id]
	if v == nil {
		return nil
	}
	v.used = s.now()
	one := *v
	return &one
}

// ofUser are the logins of one person, the oldest first.
func (s *sessions) ofUser(user string) (out []session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.open {
		if v.User == user {
			out = append(out, *v)
		}
	}
	slices.SortFunc(out, func(a, b session) int { return a.Began.Compare(b.Began) })
	return out
}

// leaveAll ends every login of one person.
func (s *sessions) leaveAll(user string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.open, func(_ string, v *session) bool { return v.User == user })
}

func (s *sessions) leave(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
}

// tidy ends what is over. Called with mu held.
func (s *sessions) tidy() {
	now := s.now()
	for c, v := range s.codes {
		if now.Sub(v.Began) > codeFor {
			delete(s.codes, c)
		}
	}
	for id, v := range s.open {
		if now.Sub(v.used) > idleFor || now.Sub(v.Began) > sessionFor {
			delete(s.open, id)
		}
	}
}

func (s *sessions) dropOldest() {
	oldest := ""
	for id, v := range s.open {
		if oldest == "" || v.used.Before(s.open[oldest].used) {
			oldest = id
		}
	}
	delete(s.open, oldest)
}

type sessionKey struct{}

func sessionOf(r *http.Request) *session {
	s, _ := r.Context().Value(sessionKey{}).(*session)
	return s
}

// visited is r with whoever asks, and the name of the session; nil: nobody has logged in.
func (s *sessions) visited(r *http.Request) (*http.Request, string) {
	for _, id := range s.jar.values(r, sessionCookie) {
		if v := s.find(id); v != nil {
			return r.WithContext(context.WithValue(r.Context(), sessionKey{}, v)), id
		}
	}
	return nil, ""
}
