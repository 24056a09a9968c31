package data

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

// Archives runs a recorder for each service that keeps an archive on this node. Recorders outlive tenures and volume servers.
// Nothing else in the daemon waits for them.
type Archives struct {
	// Repair repairs an archive from those of other nodes. It is set before Run.
	Repair func(ctx context.Context, service string) error

	mu        sync.Mutex
	keepers   map[string]*archiveKeeper
	wanted    map[string]*cluster.ServiceSpec
	lifetimes map[string]Lifetime
	changed   chan struct{}
}

// Lifetime changes whenever a service or all of its volumes are removed and added again. Both fields are from state.Service.
type Lifetime struct {
	No    cluster.ServiceNo
	Files uint32
}

// NewArchives starts nothing: Run does.
func NewArchives() *Archives {
	return &Archives{keepers: map[string]*archiveKeeper{}, changed: make(chan struct{}, 1)}
}

// Set takes the services of this node. If one of them no longer has an archive here, that archive is deleted.
// The archive of a service that is missing from the list stays on disk, like its replica.
func (a *Archives) Set(services []cluster.ServiceSpec, lifetimes map[string]Lifetime) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wanted, a.lifetimes = map[string]*cluster.ServiceSpec{}, lifetimes
	for _, s := range services {
		if len(s.Volumes) > 0 {
			a.wanted[s.Name] = &s
		}
	}
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// Run works until ctx ends, and then stops the recorders.
func (a *Archives) Run(ctx context.Context, w *World, root *cgroup.Root) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.changed:
		}
		a.mu.Lock()
		for name := range a.wanted {
			if a.keepers[name] == nil {
				k := &archiveKeeper{World: w, root: root, service: name, changed: make(chan struct{}, 1), damaged: make(chan uint64)}
				a.keepers[name] = k
				wg.Go(func() { k.run(ctx) })
				wg.Go(func() { k.keepRepairing(ctx, a.Repair) })
			}
		}
		for name, k := range a.keepers {
			k.set(a.wanted[name], a.lifetimes[name])
		}
		a.mu.Unlock()
	}
}

// Status returns what the recorder of a service reported within the last seconds, or why that is unknown.
func (a *Archives) Status(service string) (recorder.Status, error) {
	a.mu.Lock()
	k := a.keepers[service]
	a.mu.Unlock()
	if k == nil {
		return recorder.Status{}, recorder.ErrNotRunning
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.last == nil {
		return recorder.Status{}, cmp.Or(k.err, recorder.ErrNotRunning)
	}
	return *k.last, nil
}

const (
	recorderMemory = 2 << 30
	recorderPoll   = time.Second
	recorderWait   = 3 * time.Second  // for its status
	recorderStop   = 10 * time.Second // for its last flush
	// gapAlarmAfter is longer than a restart of the volume server, which leaves no gap.
	gapAlarmAfter = 30 * time.Second
)

// addArchiveFacts adds what the volume server needs from the rewind block. It runs on the loop, so it cannot examine the file system of dir.
func (v *Copy) addArchiveFacts(f *cluster.Facts) {
	if s := v.Spec(); s.Rewind != nil {
		f.Archived, f.MinFree = true, s.Rewind.MinFree
		f.LeaveFree = f.Rewind.InPlace || s.Rewind.Dir == "" && s.ArchivesOn(v.Dir.Identity.Name)
	}
}

// archiveKeeper supervises the recorder of one service.
type archiveKeeper struct {
	*World
	root    *cgroup.Root
	service string
	changed chan struct{}
	damaged chan uint64 // receives the number of findings while the archive needs a repair

	recorded   time.Time // when it was last seen recording, or was first wanted
	configured Lifetime  // to which the configuration that run uses belongs

	mu       sync.Mutex
	spec     *cluster.ServiceSpec // nil: this node does not have the service
	lifetime Lifetime
	last     *recorder.Status
	err      error
}

func (k *archiveKeeper) set(s *cluster.ServiceSpec, lifetime Lifetime) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.spec, k.lifetime = s, lifetime
	select {
	case k.changed <- struct{}{}:
	default:
	}
}

func (k *archiveKeeper) currentLifetime() Lifetime {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lifetime
}

func (k *archiveKeeper) path(name string) string {
	return filepath.Join(rewindRoot(k.Dir.Path), k.service, name)
}

// config returns how the recorder is to run. Its Dir is empty if none is to.
func (k *archiveKeeper) config() (cfg recorder.Config, hosted bool) {
	k.mu.Lock()
	s := k.spec
	k.mu.Unlock()
	if !s.ArchivesOn(k.Dir.Identity.Name) {
		return cfg, s != nil && slices.Contains(s.Nodes, k.Dir.Identity.Name)
	}
	r := s.Rewind
	var routine []string
	for _, b := range s.Backups {
		routine = append(routine, fmt.Sprintf("%.*s", delta.MaxBookmark, "backup-"+b.Name))
	}
	return recorder.Config{Service: k.service, Dir: s.RewindDir(), Socket: Recorder(k.Dir, k.service).Socket, Feed: feedSocket(k.Dir, k.service), Mounts: k.path("snapshots"),
		Boot: bootID(), Volumes: s.Volumes,
		Limits: archive.Limits{Keep: r.Keep, MaxSize: r.MaxSize, MinFree: r.MinFree, Shared: disks.SharesFileSystem(s), Routine: routine,
			Scrub: cluster.ArchiveScrub(s.Volumes), ReadRate: cluster.SharedResyncRate(s.Volumes)}}, true
}

func (k *archiveKeeper) run(ctx context.Context) {
	for backoff := time.Duration(0); ctx.Err() == nil; {
		k.configured = k.currentLifetime()
		cfg, hosted := k.config()
		if k.configured != k.currentLifetime() {
			continue
		}
		var retry <-chan time.Time
		var err error
		if hosted {
			if err = k.relocate(cfg.Dir); err != nil && !errors.Is(err, errArchiveNeeded) {
				k.Log.Warn("cannot delete the former archive", "service", k.service, "err", err)
			}
		}
		if errors.Is(err, errArchiveNeeded) {
			k.recorded = cmp.Or(k.recorded, time.Now())
			k.note(nil, err)
			retry = time.After(recorderPoll)
		} else if cfg.Dir == "" {
			k.recorded = time.Time{}
			for _, kind := range []*alarm.Kind{alarm.RewindGap, alarm.RewindSpace, alarm.RewindShort, alarm.RewindDamaged} {
				k.Clear(kind, k.service)
			}
		} else {
			began := time.Now()
			k.recorded = cmp.Or(k.recorded, began)
			err := k.supervise(ctx, cfg)
			if k.note(nil, err); err == nil {
				continue
			}
			k.Log.Warn("the recorder has exited", "service", k.service, "err", err)
			if backoff = min(max(2*backoff, 250*time.Millisecond), 10*time.Second); time.Since(began) > shortRun {
				backoff = 0
			}
			retry = time.After(backoff)
		}
		select {
		case <-ctx.Done():
		case <-k.changed:
		case <-retry:
		}
	}
}

var errArchiveNeeded = errors.New("an unfinished rewind may need the former archive")

// checkUnneeded applies R10 on the node itself, because the log of a second site has no record of the rewind.
func (k *archiveKeeper) checkUnneeded(dir string) error {
	k.mu.Lock()
	s := cmp.Or(k.spec, new(cluster.ServiceSpec))
	k.mu.Unlock()
	if exists, _ := archive.CheckDir(dir, k.service); exists && recorder.Staging(s.Volumes).NeedsArchive() {
		return fmt.Errorf("%w in %s. It is kept until the replica is readable and has no rewind. To use it, apply the previous rewind block", errArchiveNeeded, dir)
	}
	return nil
}

// relocate deletes the archive that this node had in another directory, and remembers the present one.
// It leaves the archive of an earlier lifetime, because apply has not asked for a confirmation to delete that.
func (k *archiveKeeper) relocate(dir string) error {
	note := k.path("dir")
	former, _ := os.ReadFile(note)
	lifetime := fmt.Sprintf("%d.%d", k.configured.No, k.configured.Files)
	formerLifetime, _ := os.ReadFile(k.path("lifetime"))
	same := string(formerLifetime) == lifetime
	if string(former) == dir && (same || dir == "") {
		return nil
	}
	if len(former) > 0 && same {
		if err := k.checkUnneeded(string(former)); err != nil {
			return err
		}
		k.Log.Info("deleting the archive, because the spec no longer has it", "service", k.service, "dir", string(former))
		if err := archive.Delete(string(former), k.service); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(note), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(note, []byte(dir), 0o600); err != nil {
		return err
	}
	return os.WriteFile(k.path("lifetime"), []byte(lifetime), 0o600)
}

// supervise runs one recorder. It returns nil if it has stopped the recorder itself.
func (k *archiveKeeper) supervise(ctx context.Context, cfg recorder.Config) error {
	group, err := k.root.Group(k.service + ".rewind")
	if err != nil {
		return err
	}
	defer group.Remove()
	if err := group.LimitMemory(recorderMemory); err != nil {
		k.Log.Debug("the recorder has no memory limit", "service", k.service, "why", err)
	}
	control, exited, kill, err := k.start(group)
	if err != nil {
		return fmt.Errorf("cannot start the recorder: %w", err)
	}
	defer recorder.RemoveMounts(cfg.Mounts)
	poll := time.NewTicker(recorderPoll)
	defer poll.Stop()
	for sent := (recorder.Config{}); ctx.Err() == nil; {
		next, _ := k.config()
		if next.Dir != cfg.Dir || k.configured != k.currentLifetime() {
			break
		}
		control.SetWriteDeadline(time.Now().Add(recorderWait))
		if !reflect.DeepEqual(next, sent) && json.NewEncoder(control).Encode(next) != nil {
			kill()
		}
		sent = next
		select {
		case err := <-exited:
			control.Close()
			return err
		case <-poll.C:
			k.poll(ctx)
		case <-k.changed:
		case <-ctx.Done():
		}
	}
	control.Close()
	for range 2 { // a process that waits for a failed disk cannot be killed
		select {
		case <-exited:
			return nil
		case <-time.After(recorderStop):
			kill()
		}
	}
	return nil
}

func (k *archiveKeeper) start(group *cgroup.Group) (control recorderControl, exited <-chan error, kill func(), err error) {
	if k.EmbedRecorder != nil {
		conn, exited := k.EmbedRecorder()
		return conn, exited, func() { conn.Close() }, nil
	}
	theirs, control, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, err
	}
	defer theirs.Close()
	out, outW, err := os.Pipe()
	if err != nil {
		control.Close()
		return nil, nil, nil, err
	}
	defer outW.Close()
	child, err := launch.Start(launch.Program{Argv: []string{launch.Own(), recorder.Subcommand, k.service}, Env: launch.BaseEnv("", ""), Cgroup: group,
		Stdout: outW, Stderr: outW, Files: []*os.File{theirs}})
	if err != nil {
		return nil, nil, nil, errors.Join(err, control.Close(), out.Close())
	}
	notStarted := child.Exec(10 * time.Second)
	kill = func() { child.Signal(syscall.SIGKILL) }
	if notStarted != nil {
		kill()
	}
	done := make(chan error, 1)
	go func() {
		defer out.Close()
		var last string
		for lines := bufio.NewScanner(out); lines.Scan(); {
			last = lines.Text()
			k.Log.Info(last, "service", k.service, "process", recorder.Subcommand)
		}
		io.Copy(io.Discard, out)
		status, err := child.Wait()
		if strings.HasPrefix(last, "level=") { // a log line, not the reason for the exit
			last = ""
		}
		done <- cmp.Or(notStarted, err, errors.New(cmp.Or(last, fmt.Sprint("the recorder has exited: ", status))))
	}()
	return control, done, kill, nil
}

func (k *archiveKeeper) poll(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, recorderWait)
	defer cancel()
	if st, err := Recorder(k.Dir, k.service).Status(limited); err == nil {
		k.note(&st, nil)
	} else if ctx.Err() == nil {
		k.note(nil, err)
	}
}

// note keeps a status for others to read, and raises or clears the alarms.
func (k *archiveKeeper) note(st *recorder.Status, err error) {
	k.mu.Lock()
	k.last, k.err = st, err
	k.mu.Unlock()
	node := k.Dir.Identity.Name
	why := fmt.Sprint(err)
	if st == nil && err == nil {
		return
	} else if st != nil {
		why = st.Why
		initial := st.Phase == archive.Syncing && st.Earliest.IsZero() && st.For < initialCopyWait
		if st.Phase == archive.Recording && st.Stalled >= gapAlarmAfter {
			why = "the recorder cannot keep up, or is waiting for its disk"
		} else if st.Phase == archive.Recording || initial {
			k.recorded = time.Now()
			k.Clear(alarm.RewindGap, k.service)
		}
		if st.Tight == "" {
			k.Clear(alarm.RewindSpace, k.service)
		} else {
			k.Raise(alarm.RewindSpace, k.service, node, st.Tight)
		}
		if st.Short == "" {
			k.Clear(alarm.RewindShort, k.service)
		} else {
			k.Raise(alarm.RewindShort, k.service, node, st.Short)
		}
		if st.Damaged == "" {
			k.Clear(alarm.RewindDamaged, k.service)
		} else {
			k.Raise(alarm.RewindDamaged, k.service, node, st.Damaged)
		}
		if st.NeedsRepair {
			select {
			case k.damaged <- st.Findings:
			default: // a repair is running
			}
		}
	}
	if time.Since(k.recorded) >= gapAlarmAfter || st != nil && st.Phase == archive.Paused {
		k.Raise(alarm.RewindGap, k.service, node, why)
	}
}

// keepRepairing repairs new damage at once. A failed attempt may have read much, so it is repeated less and less often.
func (k *archiveKeeper) keepRepairing(ctx context.Context, repair func(context.Context, string) error) {
	var tried uint64
	var backoff time.Duration
	for next := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case findings := <-k.damaged:
			if findings != tried {
				tried, backoff = findings, 0
			} else if time.Now().Before(next) {
				continue
			}
		}
		began := time.Now()
		if err := repair(ctx, k.service); err != nil {
			k.Log.Warn("the archive is still damaged", "service", k.service, "err", err)
		}
		backoff = min(max(2*backoff, 2*time.Second), 2*time.Minute)
		next = time.Now().Add(backoff + 4*time.Since(began))
	}
}

// initialCopyWait is how long the first copy of a new archive may take without an alarm.
const initialCopyWait = 24 * time.Hour

// recorderControl carries the configuration to a recorder, which exits when it is closed.
type recorderControl interface {
	io.WriteCloser
	SetWriteDeadline(time.Time) error
}
