package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"
)

// frame is one line of a stream: a step, an event, or the end (result or error). A stream without an end was cut off.
type frame struct {
	Step   *Step           `json:"step,omitempty"`
	Event  *Event          `json:"event,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  *Error          `json:"error,omitempty"`

	// A result that is too long for one line is sent in parts. End follows the last one.
	Part []byte `json:"part,omitempty"`
	End  bool   `json:"end,omitempty"`
}

// headerParts is set by a client that can join the parts of a result.
const headerParts = "Hanode-Result-Parts"

type errorBody struct {
	Error *Error `json:"error"`
}

// routes serves the table of operations. GET returns one object. POST returns a stream of frames,
// because an operation may take a long time.
func (s *Server) routes() http.Handler {
	mux := http.NewServeMux()
	for _, op := range table {
		mux.HandleFunc(op.Route, func(w http.ResponseWriter, r *http.Request) {
			p := peerOf(r.Context())
			if e := forbidden(p, op); e != nil {
				s.cfg.Log.Warn("operation refused", "path", r.URL.Path, "who", p.who, "why", e.Why)
				refuse(w, e)
				return
			}
			op.typed.serveHTTP(s, w, r)
		})
	}
	if s.cfg.Metrics != nil {
		mux.Handle("GET /metrics", s.cfg.Metrics)
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { refuse(w, unsupported(r.Method+" "+r.URL.Path)) })
	return s.guard(mux)
}

// guard lets nobody in who may not operate, and nobody keep us waiting.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(plain http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(plain)
		w := &patient{ResponseWriter: plain, rc: rc, patience: s.cfg.Patience}
		if r.Method == http.MethodPost {
			_ = rc.SetReadDeadline(time.Now().Add(s.cfg.Patience)) // fails only on a connection that is gone
		}
		r = withPeer(r)
		if p := peerOf(r.Context()); p.denied != nil {
			s.cfg.Log.Warn("request refused", "path", r.URL.Path, "who", p.who, "why", p.denied.Why)
			refuse(w, p.denied)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (o Op[R, A]) serveHTTP(s *Server, w http.ResponseWriter, r *http.Request) {
	if o.Method() == http.MethodPost {
		post(w, r, func(ctx context.Context, req R, st *stream) (any, error) {
			if err := s.strictly(peerOf(ctx), o.restricted(req)); err != nil {
				return nil, err
			}
			return o.Call(ctx, s.cfg.Backend, req, func(step Step) { st.step(ForCaller(ctx, step)) })
		})
		return
	}
	var req R
	if err := o.readQuery(r.URL.Query(), &req); err != nil {
		refuse(w, AsError(err))
		return
	}
	switch a, err := o.Get(r.Context(), s.cfg.Backend, req); {
	case err != nil:
		refuse(w, AsError(errorFor(r.Context(), err)))
	case o.Response.Kind() == reflect.Slice && reflect.ValueOf(a).IsNil():
		reply(w, http.StatusOK, []None{}) // a list is never null
	default:
		reply(w, http.StatusOK, ForCaller(r.Context(), a))
	}
}

func (o EventFeed) serveHTTP(s *Server, w http.ResponseWriter, r *http.Request) {
	post(w, r, func(ctx context.Context, q EventQuery, st *stream) (any, error) {
		return None{}, o.Call(ctx, s.cfg.Backend, q, func(e Event) error { return st.line(frame{Event: ForCaller(ctx, &e)}) })
	})
}

// post reads the body of a request and streams the response.
func post[R any](w http.ResponseWriter, r *http.Request, answer func(context.Context, R, *stream) (any, error)) {
	var req R
	if err := readBody(w, r, &req); err != nil {
		refuse(w, AsError(err))
		return
	}
	if o, ok := any(&req).(ordered); ok {
		stamp(o.order(), peerOf(r.Context()))
		o.order().shorten()
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	switch r.Header.Get(headerWait) {
	case "":
		ctx = WithoutWaitForReady(ctx)
	case "1":
		ctx = context.WithValue(ctx, noConfirmKey{}, true)
	}
	st := &stream{w: w, rc: http.NewResponseController(w), cancel: cancel, parts: r.Header.Get(headerParts) != ""}
	w.Header().Set("Content-Type", "application/x-ndjson")
	result, err := answer(ctx, req, st)
	st.end(ForCaller(ctx, result), errorFor(ctx, err))
}

// stamp records who ordered. On the Unix socket the kernel says it; a member is trusted to say it.
func stamp(o *Order, p peer) {
	if p.member == "" {
		o.Who, o.Via = p.who, ""
		return
	}
	o.Via = p.member
	if o.Who == "" {
		o.Who = "unknown user on " + p.member
	}
}

// readBody reads one JSON object of at most MaxRequest bytes. An unknown key is refused: half an order is none.
func readBody(w http.ResponseWriter, r *http.Request, into any) error {
	if t, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || t != "application/json" {
		return Errorf(CodeUsage, "unsupported Content-Type %.60q: expected application/json", r.Header.Get("Content-Type"))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxRequest))
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return &Error{Code: CodeUsage, What: "request refused", Why: fmt.Sprintf("it is larger than %d bytes", MaxRequest),
			Do: "move large content out of the spec into separate files"}
	case err != nil:
		return Errorf(CodeUsage, "incomplete request: %w", err)
	}
	if err := http.NewResponseController(w).SetReadDeadline(time.Time{}); err != nil {
		return err // an order may take longer than its arrival
	}
	if err := strict(body, into); err != nil {
		return &Error{Code: CodeUsage, What: "invalid request", Why: err.Error(),
			Do: "compare the client and daemon versions with hanode version", cause: err}
	}
	return nil
}

func reply(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		refuse(w, Errorf(CodeFailed, "cannot encode the response: %w", err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

func refuse(w http.ResponseWriter, e *Error) {
	reply(w, e.Code.row().http, errorBody{withExit(e)})
}

func withExit(e *Error) *Error {
	c := *e
	c.Exit = e.Code.row().exit
	return &c
}

// stream writes lines. When a write fails, because the client is gone or does not read, the request's context ends.
type stream struct {
	mu     sync.Mutex
	w      http.ResponseWriter
	rc     *http.ResponseController
	cancel context.CancelFunc
	err    error
	parts  bool // the client can join the parts of a result
}

func (s *stream) step(st Step) { _ = s.line(frame{Step: &st}) }

func (s *stream) line(f frame) error {
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}
	if len(b) >= MaxLine {
		return Errorf(CodeFailed, "a response line of %d bytes exceeds the limit of %d", len(b), MaxLine)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	if _, s.err = s.w.Write(append(b, '\n')); s.err == nil {
		s.err = s.rc.Flush()
	}
	if s.err != nil {
		s.cancel()
	}
	return s.err
}

func (s *stream) end(v any, err error) {
	if err == nil {
		var b []byte
		if b, err = json.Marshal(v); err == nil {
			if err = s.result(b); err == nil {
				return
			}
		}
	}
	_ = s.line(frame{Error: withExit(AsError(err))})
}

// result sends the result of a request, in several lines if necessary.
func (s *stream) result(b []byte) error {
	const partSize = MaxLine / 2 // leaves room for base64
	if !s.parts || len(b) <= partSize {
		return s.line(frame{Result: b})
	}
	for part := range slices.Chunk(b, partSize) {
		if err := s.line(frame{Part: part}); err != nil {
			return err
		}
	}
	return s.line(frame{End: true})
}

// serveHTTP streams a file. An error on the way cuts the stream, so that the client does not take half of it for the whole.
func (o Download) serveHTTP(s *Server, w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/gzip")
	out := &begun{Writer: w}
	if err := o.Call(r.Context(), s.cfg.Backend, out); err != nil {
		if !out.any {
			refuse(w, AsError(errorFor(r.Context(), err)))
			return
		}
		s.cfg.Log.Warn("download aborted", "operation", o.Name, "why", err)
		panic(http.ErrAbortHandler)
	}
}

// patient gives every write a deadline of its own.
type patient struct {
	http.ResponseWriter
	rc       *http.ResponseController
	patience time.Duration
}

func (p *patient) Unwrap() http.ResponseWriter { return p.ResponseWriter }

func (p *patient) Write(b []byte) (int, error) {
	_ = p.rc.SetWriteDeadline(time.Now().Add(p.patience)) // fails only on a connection that is gone
	return p.ResponseWriter.Write(b)
}

// begun tells whether anything was written.
type begun struct {
	io.Writer
	any bool
}

func (d *begun) Write(b []byte) (int, error) {
	d.any = true
	return d.Writer.Write(b)
}
