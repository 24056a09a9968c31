package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// dirVersion is the format of a state directory. It is checked before anything in it is opened.
const dirVersion = "hanode state 1\n"

// Identity is what a state directory says of its member. After init or join only its addresses change.
type Identity struct {
	ClusterID string   `json:"cluster_id"`
	Cluster   string   `json:"cluster"`
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	Site      string   `json:"site"`
	NodeID    string   `json:"node_id"`
	Advertise []string `json:"advertise"`            // host:port, one for each link
	ReachedAt []string `json:"reached_at,omitempty"` // see Location
	First     bool     `json:"first,omitempty"`
}

// ID is the member's NodeID.
func (i *Identity) ID() (cluster.NodeID, error) { return cluster.ParseNodeID(i.NodeID) }

// Addrs are the advertised addresses.
func (i *Identity) Addrs() ([]netip.AddrPort, error) { return membership.ParseAddrs(i.Advertise) }

// Peer is how another member was last known to be reachable, for the time before the log says so.
type Peer struct {
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	Role  string   `json:"role"`
	Addrs []string `json:"addrs"`
	// ReachedAt is as in Location.
	ReachedAt []string `json:"reached_at,omitempty"`
	// Serial is that of its newest certificate, which is accepted though it has expired.
	Serial string `json:"serial,omitempty"`
	// Held is up to which entry of the log it has held everything that is committed: one whose log ends before that was set back, and gets no vote.
	Held uint64 `json:"held,omitempty"`
	// AsOf is the number of the newest decision in the log when this entry was written. Every change of an address is a decision.
	AsOf uint64 `json:"as_of,omitempty"`
}

// Dir is an opened state directory, locked against a second daemon.
type Dir struct {
	Path     string
	Identity Identity
	PKI      *pki.Identity
	CA       *pki.Authority // nil on a member that cannot sign
	Inc      cluster.Incarnation
	Boot     cluster.BootID
	lock     *os.File
}

// CreateDir makes a new state directory. It refuses one that holds anything of a cluster already.
func CreateDir(path string, ident Identity, id *pki.Identity, ca *pki.Authority, peers []Peer) error {
	if err := CheckFresh(path); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return fmt.Errorf("cannot create the state directory: %w", err)
	}
	if err := os.Chmod(path, 0o700); err != nil {
		return fmt.Errorf("cannot set the permissions of the state directory: %w", err)
	}
	if ca != nil {
		if err := ca.Save(path); err != nil {
			return err
		}
	}
	if err := id.Save(path); err != nil {
		return err
	}
	if err := (&Dir{Path: path}).SavePeers(peers); err != nil {
		return err
	}
	if err := writeIncarnation(path, 0); err != nil {
		return err
	}
	if err := pki.WriteSecret(filepath.Join(path, "VERSION"), []byte(dirVersion)); err != nil {
		return err
	}
	return writeJSON(filepath.Join(path, "identity.json"), ident) // last: it is what makes the directory one
}

// CheckFresh says whether a directory can become a new state directory.
func CheckFresh(path string) error {
	if err := CheckRemoved(path); err != nil {
		return err
	}
	if b, err := os.ReadFile(filepath.Join(path, "identity.json")); err == nil {
		var have Identity
		if json.Unmarshal(b, &have) == nil && have.Name != "" {
			return fmt.Errorf("%s is already the state directory of %s in cluster %q, so this machine needs no further setup (see hanode status). To use it for another cluster, remove it from this one first, or choose a different directory with --data", path, have.Name, have.Cluster)
		}
		return fmt.Errorf("%s already contains a member identity; choose a different directory with --data, or move this one away", path)
	}
	if _, err := os.Stat(filepath.Join(path, "raft", "raft.db")); err == nil {
		return fmt.Errorf("%s contains a Raft log but no member identity; choose a different directory with --data, or move this one away", path)
	}
	return nil
}

// OpenDir opens and locks a state directory and counts one more incarnation, durably, before anything can be said to
// anybody.
func OpenDir(path string) (*Dir, error) {
	d := &Dir{Path: path}
	v, err := os.ReadFile(filepath.Join(path, "VERSION"))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%s is not a state directory; create a cluster with hanode init, or join one with hanode join", path)
	case err != nil:
		return nil, fmt.Errorf("cannot read the state directory: %w", err)
	case string(v) != dirVersion:
		return nil, fmt.Errorf("%s has format %q, but this version supports %q; run the version that created it", path, strings.TrimSpace(string(v)), strings.TrimSpace(dirVersion))
	}
	if err := d.takeLock(); err != nil {
		return nil, err
	}
	if err := d.load(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Dir) takeLock() error {
	f, err := os.OpenFile(filepath.Join(d.Path, "lock"), os.O_RDWR|os.O_CREATE|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return fmt.Errorf("cannot lock the state directory: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return fmt.Errorf("%s %w; stop that daemon first, or choose a different directory with --data", d.Path, ErrDaemonRuns)
		}
		return fmt.Errorf("cannot lock the state directory %s: %w", d.Path, err)
	}
	d.lock = f
	return nil
}

// Close gives the lock back.
func (d *Dir) Close() {
	if d.lock != nil {
		_ = syscall.Flock(int(d.lock.Fd()), syscall.LOCK_UN) // a child process shares the lock between its fork and its exec
		d.lock.Close()
	}
}

func (d *Dir) load() error {
	if err := ReadIdentity(d.Path, &d.Identity); err != nil {
		return err
	}
	id, err := pki.LoadIdentity(d.Path)
	if errors.Is(err, pki.ErrReadableByOthers) {
		return err // which says what to do
	}
	if err != nil {
		return fmt.Errorf("%w; %s", err, joinAnew(d.Path, d.Identity.Name))
	}
	d.PKI = id
	if want, err := d.Identity.ID(); err != nil || id.Subject.ID != want || id.Subject.ClusterID != d.Identity.ClusterID {
		return fmt.Errorf("%s contains files from two different members (the certificate does not match identity.json); %s", d.Path, joinAnew(d.Path, d.Identity.Name))
	}
	switch ca, err := pki.LoadAuthority(d.Path, d.Identity.ClusterID); {
	case err == nil:
		d.CA = ca
	case !errors.Is(err, os.ErrNotExist):
		return err
	}
	if d.Boot, err = bootID(); err != nil {
		return err
	}
	return d.nextIncarnation()
}

// joinAnew is what leads out of a damaged state directory. A copy of its files must never come back: it has forgotten what this member promised.
func joinAnew(path, name string) string {
	return fmt.Sprintf("move %s away and join this machine as a new member (run hanode member replace %s on another node)", path, name)
}

// ReadIdentity reads the identity of a state directory that need not be opened. The addresses are those of a pending move, if there is one.
func ReadIdentity(path string, into *Identity) error {
	if err := readIdentityFile(path, into); err != nil {
		return err
	}
	moves, err := readMoves(path)
	at := moved(moves, into.NodeID, into.Location())
	into.Advertise, into.ReachedAt = at.Addrs, at.ReachedAt
	return err
}

func readIdentityFile(path string, into *Identity) error {
	b, err := os.ReadFile(filepath.Join(path, "identity.json"))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s is not a state directory; create a cluster with hanode init, or join one with hanode join", path)
	}
	if err != nil {
		return fmt.Errorf("cannot read the state directory: %w", err)
	}
	if err := json.Unmarshal(b, into); err != nil || into.ClusterID == "" || into.NodeID == "" {
		return fmt.Errorf("%s/identity.json is corrupt (%v); %s", path, err, joinAnew(path, "NAME"))
	}
	return nil
}

// nextIncarnation makes this start durable.
func (d *Dir) nextIncarnation() error {
	file := filepath.Join(d.Path, "incarnation")
	n := uint64(0)
	b, err := os.ReadFile(file)
	if err == nil {
		text, sum, ok := strings.Cut(strings.TrimSpace(string(b)), " ")
		n, err = strconv.ParseUint(text, 10, 64)
		if err != nil || !ok || sum != checkDigits(text) {
			return fmt.Errorf("%s is corrupt, so this member cannot determine which lease promises it made last; %s", file, joinAnew(d.Path, d.Identity.Name))
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot read the incarnation file: %w", err)
	} else {
		return fmt.Errorf("%s is missing although this member has run before; %s", file, joinAnew(d.Path, d.Identity.Name))
	}
	n++
	d.Inc = cluster.Incarnation(n)
	return writeIncarnation(d.Path, n)
}

func writeIncarnation(dir string, n uint64) error {
	text := strconv.FormatUint(n, 10)
	if err := smallfile.Update(filepath.Join(dir, "incarnation"), []byte(text+" "+checkDigits(text)+"\n")); err != nil {
		return fmt.Errorf("cannot write the incarnation file: %w", err)
	}
	return nil
}

// begunFile says that this member has a Raft log, from before it first spoke to anybody.
const begunFile = "raft-begun"

// checkLog refuses a member whose Raft log is gone: with an empty one it would vote again where it has voted, and for anybody.
func (d *Dir) checkLog() error {
	if _, err := os.Stat(filepath.Join(d.Path, begunFile)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	file := filepath.Join(d.Path, "raft", "raft.db")
	if st, err := os.Stat(file); err == nil && st.Size() > 0 {
		return nil
	} else if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot access the Raft log: %w", err)
	}
	return fmt.Errorf("%s is missing or empty although this member has run before, so its record of votes is lost; %s", file, joinAnew(d.Path, d.Identity.Name))
}

// logBegun remembers that there is a log.
func (d *Dir) logBegun() error {
	file := filepath.Join(d.Path, begunFile)
	if _, err := os.Stat(file); err == nil {
		return nil
	}
	return pki.WriteSecret(file, []byte("raft/raft.db was made\n"))
}

// ErrRemoved says that the group has taken this member out for good: its daemon ends, and need not be started again.
var ErrRemoved = errors.New("removed from the cluster")

// ErrSetBack says that this member's disk or machine was set back: it has forgotten entries of the log and votes, and must not take part again.
var ErrSetBack = errors.New("rolled back to an older state")

const (
	removedFile = "removed"
	setBackFile = "set-back"
)

// markSetBack remembers why this member must not take part again. Those who know it may be off when it starts the next time.
func (d *Dir) markSetBack(why error) error {
	return pki.WriteSecret(filepath.Join(d.Path, setBackFile), []byte(why.Error()+"\n"))
}

// wasSetBack is nil unless another member has found that this one was.
func (d *Dir) wasSetBack() error {
	why, err := os.ReadFile(filepath.Join(d.Path, setBackFile))
	if err != nil {
		return nil // checkLog and the others look again
	}
	return fmt.Errorf("%s was %w: %s. To recover, %s", d.Identity.Name, ErrSetBack, strings.TrimSpace(string(why)), joinAnew(d.Path, d.Identity.Name))
}

// markRemoved remembers that the group has taken this member out. The others no longer talk to it, so that it could not hear of it again, and would ask for votes for ever.
func (d *Dir) markRemoved() error {
	return pki.WriteSecret(filepath.Join(d.Path, removedFile), []byte("removed by a command in the cluster log\n"))
}

// WasRemoved reports whether this member has recorded its removal from the cluster.
func (d *Dir) WasRemoved() bool {
	_, err := os.Stat(filepath.Join(d.Path, removedFile))
	return err == nil
}

// CheckRemoved returns ErrRemoved, with the steps to join again, if the member of a state directory has recorded its removal.
func CheckRemoved(path string) error {
	if d := (&Dir{Path: path}); d.WasRemoved() && ReadIdentity(path, &d.Identity) == nil {
		return d.removed()
	}
	return nil
}

func (d *Dir) removed() error {
	return fmt.Errorf("%s was %w. To rejoin, %s. Then join with a new token (hanode token create)", d.Identity.Name, ErrRemoved, WipeAdvice(d.Identity.Role, d.Identity.Cluster))
}

// WipeAdvice describes how to delete the keys and state of a former member. A unit that stays enabled would fail after the next boot.
func WipeAdvice(role, clusterName string) string {
	if role == cluster.RoleWitness.String() {
		return "run systemctl disable --now hanode-witness && hanode-witness leave " + clusterName + " --wipe on that machine, and enable the unit again if it serves other clusters"
	}
	return "run systemctl disable --now hanode && hanode leave --wipe on that machine"
}

// checkDigits is a small checksum (FNV-1a, 32 bits) against torn or flipped digits.
func checkDigits(s string) string {
	h := uint32(2166136261)
	for i := 0; i < len(s); i++ {
		h = (h ^ uint32(s[i])) * 16777619
	}
	return fmt.Sprintf("%08x", h)
}

func bootID() (cluster.BootID, error) {
	var out cluster.BootID
	text, err := boottime.BootID()
	if err != nil {
		return out, fmt.Errorf("cannot read the boot ID: %w", err)
	}
	id, err := cluster.ParseNodeID(strings.ReplaceAll(text, "-", ""))
	if err != nil {
		return out, fmt.Errorf("cannot read the boot ID: %w", err)
	}
	return cluster.BootID(id), nil
}

// Peers are the members that the directory remembers.
func (d *Dir) Peers() []Peer {
	var out []Peer
	if b, err := os.ReadFile(filepath.Join(d.Path, "peers.json")); err == nil {
		_ = json.Unmarshal(b, &out) // only a hint where to begin
	}
	return out
}

// SaveAddrs remembers where this member is to listen from its next start on.
func (d *Dir) SaveAddrs(at membership.Location) error {
	var ident Identity
	if err := readIdentityFile(d.Path, &ident); err != nil {
		return err
	}
	if len(at.Addrs) == 0 || ident.Location().Equal(at) {
		return nil
	}
	ident.Advertise, ident.ReachedAt = at.Addrs, at.ReachedAt
	return writeJSON(filepath.Join(d.Path, "identity.json"), ident)
}

// SavePeers remembers the members for the next start.
func (d *Dir) SavePeers(peers []Peer) error {
	b, _ := json.MarshalIndent(peers, "", "  ") // plain types always encode
	if err := smallfile.Update(filepath.Join(d.Path, "peers.json"), append(b, '\n')); err != nil {
		return fmt.Errorf("cannot write the member list: %w", err)
	}
	return nil
}

func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return pki.WriteSecret(path, append(b, '\n'))
}
