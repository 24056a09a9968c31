package status

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/smallfile"
)

// Moves remembers the last move of each service. The log keeps some hundred decisions of the whole cluster: many orders about one service would hide why another one
// is where it is. Each node remembers for itself; nothing is decided by it.
type Moves struct {
	path string

	mu    sync.Mutex
	of    map[string]state.Decision
	dirty bool
}

// OpenMoves reads what the run before has left.
func OpenMoves(dir string) *Moves {
	m := &Moves{path: filepath.Join(dir, "last-moves.json"), of: map[string]state.Decision{}}
	if b, err := os.ReadFile(m.path); err == nil && json.Unmarshal(b, &m.of) != nil {
		m.of = map[string]state.Decision{} // it is for people only, and comes again with the next moves
	}
	return m
}

// Applied runs on the loop after a command that made or added to a decision.
func (m *Moves) Applied(s *state.State, id uint64) {
	d := s.Decision(id)
	if d == nil {
		return
	}
	svc := s.ServiceByName(d.Service)
	if svc == nil || svc.LastMove != id {
		return
	}
	c := *d
	c.Steps = slices.Clone(d.Steps)
	m.mu.Lock()
	m.of[svc.Name], m.dirty = c, true
	m.mu.Unlock()
}

// Last is the last move of a service, whether the log still has it or not; nil: it is not known here.
func (m *Moves) Last(s *state.State, svc *state.Service) *state.Decision {
	if d := s.Decision(svc.LastMove); d != nil {
		return d
	}
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if d, ok := m.of[svc.Name]; ok && d.ID == svc.LastMove && d.ID != 0 {
		return &d
	}
	return nil
}

// ByID finds a move that the log does not have any more.
func (m *Moves) ByID(id uint64) *state.Decision {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.of {
		if d.ID == id {
			return &d
		}
	}
	return nil
}

// save writes what is new, and forgets services that the spec has no more.
func (m *Moves) save(exists func(string) bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirty {
		return nil
	}
	maps.DeleteFunc(m.of, func(name string, _ state.Decision) bool { return !exists(name) })
	b, err := json.Marshal(m.of)
	if err != nil {
		return err
	}
	if err := smallfile.ReplaceSoon(m.path, b, 0o600); err != nil {
		return fmt.Errorf("cannot save the last move of each service: %w", err)
	}
	m.dirty = false
	return nil
}

// SaveMoves runs from time to time.
func (b *Reporter) SaveMoves() error {
	if b.Moves == nil {
		return nil
	}
	names := map[string]bool{}
	c := b.Cluster.Snapshot()
	if err := c.Err(); err != nil {
		return nil // the daemon ends
	}
	for i := range c.State().Services {
		names[c.State().Services[i].Name] = true
	}
	return b.Moves.save(func(name string) bool { return names[name] })
}

// Forgotten says that a decision was made and is kept no more; nil: it never was.
func Forgotten(target string, s *state.State) error {
	id, ok := strings.CutPrefix(strings.ToUpper(target), "D-")
	n, err := strconv.ParseUint(id, 10, 64)
	if !ok || err != nil || n == 0 || n > s.LastDecision || s.Decision(n) != nil || len(s.Decisions) == 0 {
		return nil
	}
	return api.Errorf(api.CodeNotFound, "D-%d is no longer in the log; the oldest decision is D-%d. The last move of each service is always kept: run hanode explain SERVICE", n, s.Decisions[0].ID)
}
