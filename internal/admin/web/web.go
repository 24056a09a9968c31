package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/internal/admin/web/sso"
	"github.com/hanode/hanode/internal/api"
)

// Config is what a Server needs.
type Config struct {
	Clusters []Cluster
	Hosts    []string    // names by which browsers may ask for it, beside the address on which it listens
	URL      string      // at which browsers reach it, for example through a proxy; may have a path, and may be ""
	OIDC     *sso.Config // nil: users log in only from a shell; requires URL
	ReadOnly bool        // nobody may order anything
	Zone     *time.Location
	Log      *slog.Logger // each order is a line of it
	Version  string
	// CheckSpec finds what is wrong with a spec without asking any member.
	CheckSpec func(file string, text []byte) []api.Diagnostic
	Now       func() time.Time // nil: time.Now; for the sessions
}

// Server is the console. It starts nothing until Run.
type Server struct {
	cfg      Config
	feeds    []*feed
	sessions *sessions
	pages    *http.ServeMux // what stands below a login
	hosts    []string
	url      url.URL      // Config.URL, parsed
	sso      *sso.Client  // nil without Config.OIDC
	streams  atomic.Int32 // open ones of live
}

// New checks cfg and fills its defaults.
func New(cfg Config) (*Server, error) {
	if len(cfg.Clusters) == 0 {
		return nil, errors.New("no cluster is configured")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Zone == nil {
		cfg.Zone = time.Local
	}
	s := &Server{cfg: cfg, sessions: newSessions(cfg.Now)}
	if err := s.configureAccess(); err != nil {
		return nil, err
	}
	for _, c := range cfg.Clusters {
		if s.feed(c.Key) != nil || c.Key == "" || strings.ContainsAny(c.Key, "/?#%") {
			return nil, fmt.Errorf("the cluster key %q is invalid or not unique", c.Key)
		}
		s.feeds = append(s.feeds, newFeed(c))
	}
	s.routes()
	return s, nil
}

// configureAccess checks the console's address and its OpenID provider.
func (s *Server) configureAccess() (err error) {
	if s.cfg.URL != "" {
		u, err := s.parseURL(s.cfg.URL)
		if err != nil {
			return err
		}
		s.url, s.cfg.URL, s.cfg.Hosts, s.sessions.jar = *u, u.String(), append(slices.Clone(s.cfg.Hosts), u.Hostname()), cookieJar{u.Path}
	}
	switch {
	case s.cfg.OIDC == nil:
	case s.cfg.URL == "":
		err = errors.New("a login with OpenID Connect requires --url, the address at which browsers reach the console")
	default:
		s.sso, err = sso.New(*s.cfg.OIDC, s.cfg.URL+callbackPath)
	}
	return err
}

// URL is Config.URL in its normal form.
func (s *Server) URL() string { return s.cfg.URL }

func (s *Server) feed(key string) *feed {
	for _, f := range s.feeds {
		if f.Key == key {
			return f
		}
	}
	return nil
}

// Code makes a login that works once, for a minute. The path is relative to the console's URL.
func (s *Server) Code(v Visitor) (path string) { return "/login?code=" + s.sessions.code(v) }

// Run serves ln, and asks the clusters, until ctx ends. Orders that run then are given up.
func (s *Server) Run(ctx context.Context, ln net.Listener) error {
	if host, _, err := net.SplitHostPort(ln.Addr().String()); err == nil {
		s.hosts = append(slices.Clone(s.cfg.Hosts), host)
		if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
			s.hosts = append(s.hosts, "localhost")
		}
	}
	asking, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var feeds sync.WaitGroup
	for _, f := range s.feeds {
		f.orders.begin(asking)
		feeds.Go(func() { f.run(asking) })
	}
	hs := &http.Server{
		Handler:           s.Handler(),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	done := make(chan error, 1)
	go func() { done <- hs.Serve(ln) }()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		_ = hs.Shutdown(grace)
		cancel()
		_ = hs.Close()
		<-done
	}
	stop()
	feeds.Wait()
	return err
}

// Handler answers browsers. Nothing behind it is reached without a known host, and next to nothing without a login.
func (s *Server) Handler() http.Handler {
	outer := http.NewServeMux()
	outer.HandleFunc("GET /static/{name}", s.static)
	outer.HandleFunc("GET /login", s.showLogin)
	outer.HandleFunc("POST /login", s.login)
	outer.HandleFunc("GET /login/done", s.loggedIn)
	outer.HandleFunc("POST /logout", s.logout)
	outer.HandleFunc("GET /live", s.known(s.live))
	outer.HandleFunc("/", s.known(s.pages.ServeHTTP))
	if s.sso != nil {
		outer.HandleFunc("GET "+ssoPath, s.beginSSO)
		outer.HandleFunc("GET "+callbackPath, s.finishSSO)
	}
	sameOrigin := http.NewCrossOriginProtection()
	if s.cfg.URL != "" { // older browsers are checked against the Host header, which a proxy replaces
		_ = sameOrigin.AddTrustedOrigin(s.url.Scheme + "://" + s.url.Host) // parseURL has checked both
	}
	return s.guard(s.belowRoot(sameOrigin.Handler(outer)))
}

const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxForm bounds what a browser may send: a spec, with what escaping adds.
const maxForm = 4 * api.MaxRequest

// guard answers only to names by which this console is known, so that no foreign name can be pointed at it, and tells browsers how little a page may do.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin") // with no-referrer, forms would not send their Origin
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		host := r.Host
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		if !slices.ContainsFunc(s.hosts, func(known string) bool { return strings.EqualFold(known, strings.Trim(host, "[]")) }) {
			http.Error(w, "This host name is not allowed. To allow it, start the console with hanode web --host NAME.", http.StatusMisdirectedRequest)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}
