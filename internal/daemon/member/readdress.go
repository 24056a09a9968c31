package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// The members' addresses are in the log, and changing the log takes a quorum. When all addresses change at once, the operator therefore
// writes the new ones into every state directory (Readdress). A daemon prefers these pending moves to the log. Once it has a quorum,
// it commits the moves that have proved right, and forgets those that the log has.
//
// Identities, votes and the log are not touched, and TLS identifies every member. A wrong or missing address can only leave a member
// unreachable.

// movesFile lists the pending moves. It is replaced in one step.
const movesFile = "readdress.json"

// Move is a pending change of a member's addresses.
type Move struct {
	ID   string              `json:"id"`
	Name string              `json:"name"`
	From membership.Location `json:"from"` // as this member last had it from the log
	To   membership.Location `json:"to"`
}

func readMoves(dir string) ([]Move, error) {
	file := filepath.Join(dir, movesFile)
	var moves []Move
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &moves)
	}
	for i := 0; err == nil && i < len(moves); i++ {
		if _, _, err = moves[i].To.Parsed(); len(moves[i].To.Addrs) == 0 {
			err = errors.New("an entry has no address")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s (%v); remove it and run the readdress command again", file, err)
	}
	return moves, nil
}

func writeMoves(dir string, moves []Move) error {
	if len(moves) == 0 {
		return os.Remove(filepath.Join(dir, movesFile))
	}
	return writeJSON(filepath.Join(dir, movesFile), moves)
}

// moved returns where the member with this id is: at the target of its pending move, if it has one.
func moved(moves []Move, id string, at membership.Location) membership.Location {
	if i := slices.IndexFunc(moves, func(m Move) bool { return m.ID == id }); i >= 0 {
		return moves[i].To
	}
	return at
}

// remembered lists all members, this one first, with the addresses that the directory has from the log.
func (d *Dir) remembered() ([]Peer, error) {
	var self Identity
	if err := readIdentityFile(d.Path, &self); err != nil {
		return nil, err
	}
	return append([]Peer{{ID: self.NodeID, Name: self.Name, Addrs: self.Advertise, ReachedAt: self.ReachedAt}}, d.Peers()...), nil
}

// ErrDaemonRuns says that a state directory is locked by its daemon.
var ErrDaemonRuns = errors.New("is in use by a running daemon")

// WhileStopped runs f while no daemon can use the state directory.
func WhileStopped(path string, f func(*Dir) error) error {
	d := &Dir{Path: path}
	if err := readIdentityFile(path, &d.Identity); err != nil {
		return err
	}
	if err := d.takeLock(); err != nil {
		return err
	}
	defer d.Close()
	return f(d)
}

// Readdress records new addresses for members, by name, and returns where every member will be looked for. It can be repeated, also to
// correct or undo an earlier call.
func (d *Dir) Readdress(to map[string]membership.Location) ([]Move, error) {
	members, err := d.remembered()
	if err != nil {
		return nil, err
	}
	moves, err := readMoves(d.Path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range members {
		names = append(names, p.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(to)) {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, Misuse{fmt.Errorf("%s has no record of a member named %s; the members of cluster %s are %v", d.Identity.Name, name, d.Identity.Cluster, names)}
		}
		p := members[i]
		moves = append(slices.DeleteFunc(moves, func(m Move) bool { return m.ID == p.ID }), Move{ID: p.ID, Name: name, From: p.location(), To: to[name]})
	}
	var all []Move
	for _, p := range members {
		all = append(all, Move{ID: p.ID, Name: p.Name, From: p.location(), To: moved(moves, p.ID, p.location())})
	}
	if err := distinct(all); err != nil {
		return nil, Misuse{err}
	}
	return all, writeMoves(d.Path, moves)
}

// distinct refuses two members at one address. Members behind different NATs may have the same private address.
func distinct(all []Move) error {
	owner := map[string]string{}
	for _, m := range all {
		for _, a := range m.To.Addrs {
			if public := m.To.PublicOf(a); public != "" {
				a = public
			}
			if other, taken := owner[a]; taken {
				return fmt.Errorf("%s and %s would both have the address %s; each member needs a unique address", other, m.Name, a)
			}
			owner[a] = m.Name
		}
	}
	return nil
}

// settleEvery is how often pending moves are compared with the log.
const settleEvery = 500 * time.Millisecond

// settleMoves runs until no move is pending.
func (m *Member) settleMoves(ctx context.Context) error {
	t := time.NewTicker(settleEvery)
	defer t.Stop()
	warned := map[string]bool{}
	for len(*m.moves.Load()) > 0 {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		for _, move := range *m.moves.Load() {
			if err := m.settle(ctx, move); err != nil && ctx.Err() == nil && !warned[move.ID] {
				warned[move.ID] = true
				m.log.Warn("a new address is in use but is not yet recorded in the cluster log; retrying", "member", move.Name, "address", move.To.String(), "err", err)
			}
		}
	}
	return nil
}

// settle commits one move, forgets it, or leaves it for later. A node commits its own move. A witness may not change addresses, so
// a node commits the move of a witness that it reaches there.
func (m *Member) settle(ctx context.Context, move Move) error {
	id, err := cluster.ParseNodeID(move.ID)
	if err != nil {
		return m.forget(move)
	}
	var joined bool
	var logged state.Member
	_ = m.On(func(c *decide.Core) {
		if joined = c.Joined(); c.State().MemberByID(id) != nil {
			logged = *c.State().MemberByID(id)
		}
	})
	if !joined {
		return nil // the state may still be an old one
	}
	if len(logged.Addrs) == 0 || logged.Removed {
		return m.forget(move)
	}
	at, isNode := membership.LocationOf(&logged), m.mesh.Self().Role == cluster.RoleNode
	works := id == m.id && isNode || m.reaches(id)
	superseded := !at.Equal(move.From) && (!works || at.Addrs[0] == move.To.Addrs[0])
	switch {
	case at.Equal(move.To) || superseded:
		// The move may go only when the next start finds the log's addresses in the directory.
		if saved, err := m.cfg.Dir.remembered(); err != nil || !slices.ContainsFunc(saved, func(p Peer) bool { return p.ID == move.ID && p.location().Equal(at) }) {
			return errors.Join(err, m.loop.call(m.membersChanged))
		}
		return m.forget(move)
	case isNode && works && (id == m.id || logged.Role == cluster.RoleWitness):
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		o, err := m.Commit(ctx, &state.Command{Who: "readdress", MemberSet: &state.MemberSet{Name: logged.Name, Addrs: move.To.Addrs, ReachedAt: move.To.ReachedAt},
			Decision: &state.Decision{Kind: "member-set", OrderedBy: "readdress", Outcome: "done", Sentence: fmt.Sprintf("%s moved from %v to %v", logged.Name, at, move.To)}})
		return errors.Join(err, o.Err())
	}
	return nil
}

func (m *Member) reaches(id cluster.NodeID) bool {
	for _, l := range m.mesh.Links() {
		if l.Peer == id && l.Up {
			return true
		}
	}
	return false
}

func (m *Member) forget(move Move) error {
	rest := slices.DeleteFunc(slices.Clone(*m.moves.Load()), func(o Move) bool { return o.ID == move.ID })
	if err := writeMoves(m.cfg.Dir.Path, rest); err != nil {
		return err
	}
	m.moves.Store(&rest)
	return m.loop.call(m.membersChanged)
}

// Unreachable lists this member's addresses if none of them is on an interface, and is empty otherwise.
func (m *Member) Unreachable() []string {
	if absent := Absent(m.ident.Location()); len(absent) == len(m.ident.Advertise) {
		return absent
	}
	return nil
}
