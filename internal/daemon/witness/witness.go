// Package witness runs witnesses: members that vote and carry no data. One process, one listener, many clusters.
// The same process is the arbiter of any number of pairs of sites (internal/daemon/arbiter).
//
// Its data directory has one state directory per cluster, named by the cluster's id. Nothing is shared between the clusters but the
// port, and nothing of one can keep another from running: a member that fails is reported and left out until the next start.
//
// The commands here are those of `hanode witness` and of `hanode-witness`. What they do is given to them as functions (Funcs; Here has the real ones).
// Nothing here imports the language of the spec, netlink or eBPF: the program of the witness stays small.
package witness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
)

// ballast is what each cluster's log keeps free on a witness, which may be a small machine.
const ballast = 4 << 20

// Join makes this machine the witness of one more cluster. A running witness does it, because the port is its own, and takes the cluster up by itself.
func Join(ctx context.Context, dataDir string, o member.JoinOptions) (*member.Identity, error) {
	if c, err := net.Dial("unix", filepath.Join(dataDir, door)); err == nil {
		defer c.Close()
		return askToJoin(ctx, c, o)
	}
	return joinHere(ctx, dataDir, o)
}

func joinHere(ctx context.Context, dataDir string, o member.JoinOptions) (*member.Identity, error) {
	t, err := pki.ParseToken(o.Token)
	if err != nil {
		return nil, member.Misuse{Err: err}
	}
	o.Role, o.Dir = cluster.RoleWitness, filepath.Join(dataDir, t.ClusterID)
	if err := os.MkdirAll(dataDir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the state directory: %w", err)
	}
	return member.Join(ctx, o)
}

// Served is one cluster that this witness votes in.
type Served struct {
	Identity member.Identity
	Dir      string
	State    string // up, joining, failed
	Note     string
	Since    time.Time
	Member   *member.Member // nil unless it runs
}

// Witness is the process.
type Witness struct {
	dataDir  string
	version  string
	log      *slog.Logger
	ep       *link.Endpoint
	arbiters *arbiter.Server
	rt       rt.Report
	late     *rt.Histogram // one for the whole process: it is the machine that is late

	mu     sync.Mutex
	served map[string]*Served
}

// New makes the process punctual and opens the port for all clusters in the data directory.
func New(dataDir, version string, log *slog.Logger) (*Witness, error) {
	// One thread at a time is plenty for a voter, and spares the machine the waking up of others that would find nothing to do. A write to the disk
	// does not hold it: the runtime hands the work on within some 40 µs.
	runtime.GOMAXPROCS(1)
	o := rt.Daemon()
	o.GCPercent = 50 // small before quick: a witness has next to no garbage
	report := rt.Enter(o)
	if report.Err() != nil {
		log.Warn("cannot apply all real-time settings; heartbeats may be delayed under load", "err", report.Err())
	}
	return listen(dataDir, version, log, report)
}

// listen is the part of New that does not change the process.
func listen(dataDir, version string, log *slog.Logger, report rt.Report) (*Witness, error) {
	w := &Witness{dataDir: dataDir, version: version, log: log, rt: report, served: map[string]*Served{}, late: rt.NewHistogram(lateWindow)}
	dirs, err := Dirs(dataDir)
	if err != nil {
		return nil, err
	}
	seats, err := arbiter.List(dataDir)
	if err != nil {
		return nil, err
	}
	if len(dirs)+len(seats) == 0 {
		return nil, fmt.Errorf("no cluster found in %s: join one with hanode-witness join --token TOKEN", dataDir)
	}
	var addrs []netip.AddrPort
	for _, d := range dirs {
		var id member.Identity
		if err := member.ReadIdentity(d, &id); err != nil {
			log.Error("skipping a cluster with unreadable state", "dir", d, "err", err)
			continue
		}
		a, err := id.Addrs()
		if err != nil {
			log.Error("skipping a cluster with unreadable state", "dir", d, "err", err)
			continue
		}
		for _, ap := range a {
			if !slices.Contains(addrs, ap) {
				addrs = append(addrs, ap)
			}
		}
	}
	for _, s := range seats {
		if s.Err != nil {
			log.Error("skipping an arbiter with unreadable state", "err", s.Err)
		} else if !slices.Contains(addrs, s.Listen) {
			addrs = append(addrs, s.Listen)
		}
	}
	w.arbiters = arbiter.NewServer(dataDir, log)
	w.ep, err = link.Listen(link.Config{Listen: addrs, Log: log, Other: w.arbiters.Accept})
	return w, err
}

// lateWindow is over what time the lateness is counted.
const lateWindow = 5 * time.Minute

// leftMark is in the name of the state directory of a cluster that the witness has left.
const leftMark = ".left-"

func hasLeft(dir string) bool { return strings.Contains(filepath.Base(dir), leftMark) }

// Dirs lists the state directories of the clusters that a witness serves.
func Dirs(dataDir string) ([]string, error) {
	dirs, err := allDirs(dataDir)
	return slices.DeleteFunc(dirs, hasLeft), err
}

// allDirs includes the clusters that the witness has left.
func allDirs(dataDir string) ([]string, error) {
	ents, err := os.ReadDir(dataDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the witness's state directory: %w", err)
	}
	var out []string
	for _, e := range ents {
		if _, err := os.Stat(filepath.Join(dataDir, e.Name(), "identity.json")); err == nil && e.IsDir() {
			out = append(out, filepath.Join(dataDir, e.Name()))
		}
	}
	return out, nil
}

// lookEvery is how often the data directory is looked through for clusters that were joined meanwhile.
const lookEvery = time.Second

// Run votes in all clusters until ctx ends.
func (w *Witness) Run(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	listening, closePort := context.WithCancel(context.WithoutCancel(ctx)) // the members need the port during their shutdown
	defer closePort()
	var voters errgroup.Group
	g.Go(func() error { return w.ep.Run(listening) })
	g.Go(func() error { return member.NotifyOf(gctx, "", w.members) })
	g.Go(func() error { w.openDoor(gctx); return nil })
	look := func() {
		dirs, err := Dirs(w.dataDir)
		if err != nil {
			w.log.Error("cannot list the clusters", "err", err)
		}
		for _, d := range dirs {
			w.take(&voters, gctx, d)
		}
		w.arbiters.Look()
	}
	g.Go(func() error {
		defer w.arbiters.Close()
		defer closePort()
		look()
		rt.Every(gctx, lookEvery, look)
		return voters.Wait()
	})
	return g.Wait()
}

// members are those that run now.
func (w *Witness) members() []*member.Member {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []*member.Member
	for _, s := range w.served {
		if s.Member != nil {
			out = append(out, s.Member)
		}
	}
	return out
}

// take starts voting in the cluster of a directory, if it does not run yet.
func (w *Witness) take(g *errgroup.Group, ctx context.Context, dir string) {
	w.mu.Lock()
	s := w.served[dir]
	if s != nil {
		w.mu.Unlock()
		return
	}
	s = &Served{Dir: dir, State: "joining", Since: time.Now()}
	w.served[dir] = s
	w.mu.Unlock()
	g.Go(func() error {
		err := w.serve(ctx, s)
		if err != nil && ctx.Err() == nil {
			w.log.Error("this witness no longer votes in a cluster", "cluster", s.Identity.Cluster, "dir", dir, "err", err)
		}
		w.mu.Lock()
		s.Member, s.State = nil, "failed"
		if err != nil {
			s.Note = err.Error()
		}
		w.mu.Unlock()
		return nil // the others go on
	})
}

func (w *Witness) serve(ctx context.Context, s *Served) error {
	id := member.Identity{ClusterID: filepath.Base(s.Dir)}
	_ = member.ReadIdentity(s.Dir, &id) // the status names a cluster that fails to start, and OpenDir reports the error
	w.mu.Lock()
	s.Identity = id
	w.mu.Unlock()
	d, err := member.OpenDir(s.Dir)
	if err != nil {
		return err
	}
	defer d.Close()
	log := w.log.With("cluster", d.Identity.Cluster)
	// Only a node can be granted a service, so a witness never has to answer a Close.
	m, err := member.New(member.Config{Dir: d, Local: member.Nothing{}, Endpoint: w.ep, Version: w.version, Log: log, Ballast: ballast, Slow: member.FaultDisk(log),
		Lateness: w.late, Realtime: w.rt.Realtime()})
	if err != nil {
		return err
	}
	w.mu.Lock()
	s.Identity, s.Member, s.State = d.Identity, m, "up"
	w.mu.Unlock()
	return m.RunUntilShutdown(context.WithoutCancel(ctx), ctx)
}

// List says what is served.
func (w *Witness) List() []Served {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []Served
	for _, s := range w.served {
		out = append(out, *s)
	}
	slices.SortFunc(out, func(a, b Served) int { return slices.Compare([]byte(a.Dir), []byte(b.Dir)) })
	return out
}
