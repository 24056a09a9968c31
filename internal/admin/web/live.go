package web

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// How often a page is sent again, at most, and how often its age is told.
const (
	atMostEvery = 250 * time.Millisecond
	tickEvery   = time.Second
)

// maxStreams is how many pages are kept up to date at a time.
const maxStreams = 200

// live sends the changes of a page as they happen, and a tick each second: a browser that gets none for three seconds knows that its page is out of date.
// There is no replay. The first patch of each connection contains the whole page.
func (s *Server) live(w http.ResponseWriter, r *http.Request) {
	at, err := url.ParseRequestURI(r.URL.Query().Get("at"))
	if err != nil || at.Host != "" || at.Path == "/live" {
		http.Error(w, "The parameter at must be the path of a console page.", http.StatusBadRequest)
		return
	}
	defer s.streams.Add(-1)
	if s.streams.Add(1) > maxStreams {
		http.Error(w, fmt.Sprintf("The limit of %d open console pages has been reached. Close one and try again.", maxStreams), http.StatusServiceUnavailable)
		return
	}
	rc := http.NewResponseController(w)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the ticks back
	send := func(event string, data []byte) bool {
		_ = rc.SetWriteDeadline(time.Now().Add(10 * time.Second)) // fails only on a connection that is gone
		_, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", event, data)
		return err == nil && rc.Flush() == nil
	}
	asked := r.Clone(r.Context())
	asked.Method, asked.URL, asked.RequestURI = http.MethodGet, at, at.RequestURI()
	var f *feed
	if rest, ok := strings.CutPrefix(at.Path, "/c/"); ok {
		key, _, _ := strings.Cut(rest, "/")
		f = s.feed(key)
	}
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	var sent []string
	for {
		var news <-chan struct{}
		var ages <-chan time.Time
		if f != nil {
			seen := f.lookAfresh(r.Context())
			if news = seen.News; !seen.Old {
				ages = time.After(oldAfter - seen.Age)
			}
		}
		g := &region{header: http.Header{}}
		s.pages.ServeHTTP(g, asked)
		if !g.live {
			return
		}
		if chunks := chunksOf(g.body.String()); !slices.Equal(chunks, sent) {
			if !send("patch", patchFor(sent, chunks)) {
				return
			}
			sent = chunks
		}
		soonest := time.Now().Add(atMostEvery)
		select {
		case <-news:
			time.Sleep(time.Until(soonest))
		case <-ages:
		case <-tick.C: // ages grow without any news
			if _, id := s.sessions.visited(r); id == "" {
				send("gone", []byte("x"))
				return
			}
			if !send("tick", []byte("x")) {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}
