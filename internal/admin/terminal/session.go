package terminal

import (
	"context"
	"errors"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/hanode/hanode/internal/admin/ui"
	"github.com/hanode/hanode/internal/api"
)

const (
	tickEvery   = 500 * time.Millisecond
	statusEvery = time.Second
	// lateAfter is how long a request for the status may take before the screen stops claiming to be current.
	lateAfter = 3 * time.Second
	// A request may take four times as long as the previous one, within these bounds.
	minTimeout = 5 * time.Second
	maxTimeout = 20 * time.Second
)

// source is a request that is repeated while its response is on the screen.
type source struct {
	every time.Duration
	// fetch runs in the background. previous is the last response, which it must not modify.
	fetch func(ctx context.Context, b api.Backend, previous any) (any, error)

	value   any // the last successful response
	got     time.Time
	err     *api.Error // of the last request
	asked   time.Time
	took    time.Duration
	pending bool
	urgent  bool // repeat the request without waiting
}

// update is a message that changes the model. Background work returns one instead of touching the model.
type update func(*model) tea.Cmd

// interval grows with the cost of a request, so that a large cluster or a slow link is not kept busy.
func (s *source) interval() time.Duration { return max(s.every, min(3*s.took, minTimeout)) }

// poll returns the next request, if one is due.
func (s *source) poll(m *model, b api.Backend) tea.Cmd {
	if s.fetch == nil || s.pending || !s.urgent && m.now().Sub(s.asked) < s.interval()-tickEvery/2 {
		return nil
	}
	s.pending, s.urgent, s.asked = true, false, m.now()
	previous, timeout := s.value, min(max(4*s.took, minTimeout), maxTimeout)
	return func() tea.Msg {
		ctx, cancel := context.WithTimeout(m.ctx, timeout)
		defer cancel()
		value, err := s.fetch(ctx, b, previous)
		if err != nil && ctx.Err() != nil {
			err = api.Errorf(api.CodeTimeout, "no response within %s", ui.Span(timeout))
		}
		at := m.now()
		return update(func(*model) tea.Cmd {
			s.pending, s.took, s.err = false, at.Sub(s.asked), api.AsError(err)
			if err == nil {
				s.value, s.got = value, at
			}
			return nil
		})
	}
}

// reading repeats an operation that changes nothing.
func reading[R, A any](op api.Op[R, A], request R, every time.Duration) source {
	return source{every: every, fetch: func(ctx context.Context, b api.Backend, _ any) (any, error) { return op.Get(ctx, b, request) }}
}

// session is the state of the console for one cluster.
type session struct {
	Cluster
	status source
	saved  source  // the last known state on disk, read only until the daemon has responded once
	tabs   []*page // by number
	stack  []*page // the open tab, and the pages that were opened from it
}

func newSession(c Cluster) *session {
	s := &session{Cluster: c, status: reading(api.OpStatus, api.StatusQuery{}, statusEvery), tabs: tabs()}
	if c.StateDir != "" {
		s.saved = source{every: minTimeout, fetch: func(context.Context, api.Backend, any) (any, error) {
			return api.LoadLastStatus(c.StateDir, time.Now())
		}}
	}
	s.stack = []*page{s.tabs[0]}
	return s
}

func (s *session) page() *page { return s.stack[len(s.stack)-1] }

// failure returns why the cluster does not respond, or nil.
func (s *session) failure(now time.Time) *api.Error {
	if waited := now.Sub(s.status.asked); s.status.err == nil && s.status.pending && waited > lateAfter {
		return api.Errorf(api.CodeTimeout, "no response within %s", ui.Span(lateAfter))
	}
	return s.status.err
}

// snapshot returns what is known about the cluster. A status that is not current is marked as last known.
// It is nil if nothing is known.
func (s *session) snapshot(now time.Time) (st *api.Status, current bool) {
	st, _ = s.status.value.(*api.Status)
	age := now.Sub(s.status.got)
	if st != nil && s.failure(now) == nil && age <= s.status.interval()+lateAfter {
		return st, true
	}
	if st == nil {
		if st, _ = s.saved.value.(*api.Status); st == nil {
			return nil, false
		}
		age = now.Sub(st.At.Time)
	}
	last := *st
	last.Source, last.AgeMs = api.SourceLastKnown, api.Ms(max(age, 0))
	return &last, false
}

// name is the name of the cluster.
func (s *session) name(st *api.Status) string {
	if st != nil && st.Cluster.Name != "" {
		return ui.Clean(st.Cluster.Name)
	}
	return ui.Clean(s.Name)
}

// unreachable reports whether a request failed because the daemon is down or hung.
func unreachable(err error) bool {
	var e *api.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &e) && (e.Code == api.CodeUnreachable || e.Code == api.CodeTimeout)
}
