package server

import (
	"context"
	"net"

	"github.com/hanode/hanode/internal/base/page"
)

// Embed is Launch for tests in simulated time: the server runs in this process, and has no memory regions.
// ours and theirs are the ends of its control socket. The caller must have called volume.Simulate.
func Embed(ctx context.Context, cfg Config, ours, theirs packets) (*Server, Ready, error) {
	reader, err := page.OpenFD(int(cfg.Page.Fd()))
	if err != nil {
		return nil, Ready{}, err
	}
	s := attach(cfg, &wire{conn: ours, buf: make([]byte, maxPacket)})
	s.wg.Go(func() {
		defer s.over()
		defer reader.Close()
		defer theirs.Close()
		var w *works
		control := &wire{conn: theirs, buf: make([]byte, maxPacket)}
		err := serve(control, reader, cfg.Page, s.log, func(h *host, start Start) (_ engine, err error) {
			s.embedded, h.embedded = h, true
			w, err = newWorks(h, start)
			return w, err
		})
		if err != nil {
			s.log.Error("the volume server is exiting", "err", err)
		}
		if w != nil {
			w.mine.Close() // as the exit of a process does
		}
	})
	ready, err := s.begin(ctx)
	if err != nil {
		s.Kill()
		<-s.done
		return nil, Ready{}, err
	}
	s.wg.Go(func() { s.watch(aliveEvery) })
	return s, ready, nil
}

// giveEmbedded passes a connection that has no file descriptor.
func (s *Server) giveEmbedded(k Conn, c net.Conn) error {
	context.AfterFunc(s.embedded.ctx, func() { c.Close() }) // as the exit of a process does
	s.mu.Lock()
	s.seq++
	k.Embedded = s.seq
	s.given = append(s.given, c)
	s.mu.Unlock()
	s.embedded.passed.Store(k.Embedded, c)
	return s.post(message{Kind: kindConn, Conn: &k})
}

// killEmbedded ends a server in this process. That server runs until it notices the end of its control socket, so its
// connections are closed here: a killed process receives and acknowledges nothing more.
func (s *Server) killEmbedded() {
	s.hangUp()
	s.mu.Lock()
	given := s.given
	s.given = nil
	s.mu.Unlock()
	for _, c := range given {
		c.Close()
	}
}
