package arbiter

import (
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/boottime"
)

// Bounds of one seat. A caller beyond them is refused.
const (
	maxRegisters   = 4096
	maxServiceName = 200
	maxConnections = 256
	idleTime       = 30 * time.Second
)

// Server answers for all seats of a data directory.
type Server struct {
	dataDir string
	log     *slog.Logger

	mu    sync.Mutex
	seats map[string]*openSeat // by id; only Look and Close change it
}

// openSeat is one run of a seat. Once Err is set it answers nothing more.
type openSeat struct {
	dataDir string
	log     *slog.Logger
	lock    *os.File
	tls     *tls.Config
	callers chan struct{}

	mu sync.Mutex
	seatFile
	running map[string]*ticket.Register
	asked   cluster.Instant
}

// NewServer opens nothing yet: see Look.
func NewServer(dataDir string, log *slog.Logger) *Server {
	return &Server{dataDir: dataDir, log: log}
}

// Look opens the seats that were added or have failed, and closes those that were removed. One
// goroutine calls it, again and again, and Close in the end.
func (s *Server) Look() {
	ids, err := seatIDs(s.dataDir)
	if err != nil {
		s.log.Error("cannot list the arbiters", "err", err)
		return
	}
	next := map[string]*openSeat{}
	for _, id := range ids {
		var failed error
		if old := s.seats[id]; old != nil {
			if failed = old.describe().Err; failed == nil {
				next[id] = old
				continue
			}
			old.close()
		}
		seat := &openSeat{dataDir: s.dataDir, callers: make(chan struct{}, maxConnections), running: map[string]*ticket.Register{}}
		err := seat.open(id)
		seat.Err, seat.log, next[id] = err, s.log.With("arbiter", seat.Name), seat
		if err == nil {
			seat.log.Info("the arbiter is ready")
		} else if failed == nil {
			seat.log.Error("the arbiter is unavailable", "err", err)
		}
	}
	s.replaceSeats(next)
}

// Close ends all seats.
func (s *Server) Close() { s.replaceSeats(nil) }

func (s *Server) replaceSeats(next map[string]*openSeat) {
	s.mu.Lock()
	old := s.seats
	s.seats = next
	s.mu.Unlock()
	for id, seat := range old {
		if next[id] == nil {
			seat.close()
		}
	}
}

// List says how the seats are, by name.
func (s *Server) List() (out []Seat) {
	s.mu.Lock()
	seats := slices.Collect(maps.Values(s.seats))
	s.mu.Unlock()
	for _, seat := range seats {
		out = append(out, seat.describe())
	}
	slices.SortFunc(out, func(a, b Seat) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Accept is link.Config.Other: a node names the seat's id as the TLS server.
func (s *Server) Accept(id string) (*tls.Config, func(*tls.Conn)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seat := s.seats[id]; seat != nil {
		return seat.tls, seat.serve
	}
	return nil, nil
}

// open writes the file anew: the previous run may have ended before its last write was durable.
func (s *openSeat) open(id string) (err error) {
	s.ID, s.Name = id, id
	if s.lock, err = os.Open(seatDir(s.dataDir, id)); err != nil {
		return err
	}
	if err := syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("%s is locked by another process: %w", s.lock.Name(), err)
	}
	if s.seatFile, err = loadSeat(s.dataDir, id); err != nil {
		return err
	}
	for service, kept := range s.Registers {
		s.running[service] = ticket.OpenRegister(kept, boottime.Now(), rand.Uint64())
	}
	if s.tls, err = tlsConfig(s.Seed); err != nil {
		return err
	}
	return s.save(s.dataDir)
}

func (s *openSeat) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Err == nil {
		s.Err = errors.New("the arbiter was stopped or removed")
	}
	s.lock.Close()
}

func (s *openSeat) describe() Seat {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.Seat
	if out.Heard = -time.Millisecond; s.asked != 0 {
		out.Heard = boottime.Now().Sub(s.asked)
	}
	return out
}

// serve answers on one connection until the first refusal. It reads nothing from a stranger.
func (s *openSeat) serve(tc *tls.Conn) {
	c, peer := newLineConn(tc), tc.ConnectionState()
	s.mu.Lock()
	err := s.admit(peer)
	s.mu.Unlock()
	if err == nil {
		select {
		case s.callers <- struct{}{}:
			defer func() { <-s.callers }()
		default:
			err = fmt.Errorf("the arbiter has reached its limit of %d connections", maxConnections)
		}
	}
	for err == nil {
		var req request
		var answers []ticket.Answer
		if c.SetDeadline(time.Now().Add(idleTime)) != nil || c.receive(&req) != nil {
			return
		}
		if answers, err = s.answer(peer, req); err == nil && c.send(reply{Answers: answers}) != nil {
			return
		}
	}
	_ = c.send(reply{Refused: err.Error()})
}

func (s *openSeat) admit(peer tls.ConnectionState) error {
	if !hasKey(peer, s.Caller) {
		return errors.New("the token has already been used")
	}
	return s.Err
}

func (s *openSeat) answer(peer tls.ConnectionState, req request) (answers []ticket.Answer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.admit(peer); err != nil {
		return nil, err
	}
	if len(s.Sites) == 0 {
		return nil, s.join(req)
	}
	s.asked = boottime.Now()
	for _, q := range req.Questions {
		if s.running[q.Service] != nil {
			continue
		}
		if len(s.running) >= maxRegisters || len(q.Service) > maxServiceName {
			return nil, fmt.Errorf("the arbiter can track at most %d services, including deleted ones: join a new arbiter", maxRegisters)
		}
		s.running[q.Service] = ticket.OpenRegister(ticket.Kept{}, s.asked, rand.Uint64())
	}
	changed := false
	for _, q := range req.Questions {
		register := s.running[q.Service]
		answers = append(answers, register.Answer(s.asked, q))
		if register.Kept != s.Registers[q.Service] {
			s.Registers[q.Service], changed = register.Kept, true
			s.log.Info("ticket changed", "service", q.Service, "register", register.Kept)
		}
	}
	if changed {
		err = s.store()
	}
	return answers, err
}

// join replaces the token's key with one that only the sites know.
func (s *openSeat) join(req request) error {
	switch {
	case len(req.JoinKey) != ed25519.PublicKeySize || len(req.Sites) == 0:
		return errors.New("no sites have joined the arbiter")
	case time.Now().After(s.Expires):
		return errors.New("the token has expired")
	}
	s.Caller, s.Sites = req.JoinKey, req.Sites
	s.log.Info("sites joined the arbiter", "sites", req.Sites)
	return s.store()
}

func (s *openSeat) store() error {
	if s.Err = s.save(s.dataDir); s.Err != nil {
		s.log.Error("the arbiter is unavailable", "err", s.Err)
	}
	return s.Err
}
