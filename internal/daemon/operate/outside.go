package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/sockets"
)

// What load balancers and monitoring ask from outside: read-only, without a login, only where --health says so.
//
//	GET /service/NAME/active    200 where the service is active on this node, else 503
//	GET /service/NAME/standby   200 where this node would take it over now, else 503
//	GET /service/NAME/serving   for package client: see servingPage
//	GET /status                 the status as JSON
//	GET /metrics                figures for Prometheus

func (b *Backend) outside(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	answer := func(w http.ResponseWriter, ok bool, text string) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if !ok {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, text+"\n")
	}
	service := func(pick func(s *api.Service, self string) bool, word string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			st, err := b.Reporter.Status(r.Context(), api.StatusQuery{Local: true})
			if err != nil {
				answer(w, false, "not known")
				return
			}
			s := st.Service(r.PathValue("name"))
			if s == nil {
				http.Error(w, "no such service", http.StatusNotFound)
				return
			}
			ok := pick(s, st.Node)
			text := word
			if !ok {
				text = "not " + word
			}
			answer(w, ok, text)
		}
	}
	mux.HandleFunc("GET /service/{name}/active", service(func(s *api.Service, self string) bool {
		return s.Active == self && s.State == api.StateActive && b.mayServe(s.Name)
	}, "active"))
	mux.HandleFunc("GET /service/{name}/serving", b.servingPage())
	mux.HandleFunc("GET /service/{name}/standby", service(func(s *api.Service, self string) bool {
		return s.Standby == self && (s.StandbyState == "ready" || s.StandbyState == "in-sync") && s.Active != self
	}, "standby"))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) {
		st, err := b.Reporter.Status(r.Context(), api.StatusQuery{Local: true})
		if err != nil {
			answer(w, false, "not known")
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(api.Redact(st)) // the client is gone: nobody could be told
	})
	mux.Handle("GET /metrics", metrics)
	return mux
}

// CheckHealth refuses what is no address to listen on.
func CheckHealth(addr string) error {
	if addr == "" {
		return nil
	}
	if ap, err := netip.ParseAddrPort(addr); err != nil || ap.Port() == 0 {
		return fmt.Errorf("invalid --health %s: expected a local address and port, such as 127.0.0.1:9744", addr)
	}
	return nil
}

// ServeHealth answers from outside, where that was asked for.
func (b *Backend) ServeHealth(ctx context.Context, addr string, metrics http.Handler) error {
	return ServeHTTP(ctx, "--health", addr, b.outside(metrics))
}

// ServeHTTP answers on the address that a flag names; "": nobody asks.
func ServeHTTP(ctx context.Context, flag, addr string, h http.Handler) error {
	if addr == "" {
		return nil
	}
	l, err := sockets.ListenTCP(addr)
	if err != nil {
		return fmt.Errorf("%s %s: %w", flag, addr, err)
	}
	srv := &http.Server{Handler: h, ReadTimeout: 5 * time.Second, WriteTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()
	if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("%s %s: %w", flag, addr, err)
	}
	return nil
}

// strict says whether only administrators may apply a spec.
func (b *Backend) strict() bool {
	c := b.cfg.Member.Snapshot()
	return c.State().Compiled() != nil && c.State().Compiled().ApplyNeedsAdmin
}

// Serve answers on the operators' socket, for root and the group, and to other members. metrics are the figures for Prometheus.
func (b *Backend) Serve(ctx context.Context, socket, group string, metrics http.Handler) error {
	srv, err := api.NewServer(api.Config{Backend: b, Socket: socket, Group: group, Log: b.cfg.Log, Metrics: metrics, Strict: b.strict})
	if err != nil {
		return err
	}
	l := b.cfg.Member.Mesh().Listener(link.API, func(p link.Peer) bool { return p.IsNode() || b.Members.OperatorRole(p.ID) != "" })
	done := make(chan error, 1)
	go func() {
		done <- srv.ServeMembers(ctx, l, func(_ context.Context, c net.Conn) (api.Caller, error) {
			p, ok := link.PeerOf(c)
			switch {
			case !ok:
				return api.Caller{}, errors.New("the peer is not authenticated")
			case p.Role == pki.RoleOperator:
				b.cfg.Log.Info("a remote operator has connected", "who", p.Name, "from", c.RemoteAddr())
				return api.Caller{Operator: p.Name, Role: func() string { return b.Members.OperatorRole(p.ID) }}, nil
			}
			return api.Caller{Member: p.Name}, nil
		})
	}()
	err = srv.Run(ctx)
	l.Close()
	return errors.Join(err, <-done)
}
