package data

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link/linktest"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/volume"
)

// runArchives gives the service a rewind block, and runs recorders until stop is called.
func (r *rig) runArchives(record func(control io.Reader) error) (a *Archives, stop func()) {
	r.spec.Rewind = new(cluster.RewindSpec)
	r.v.EmbedRecorder = func() (net.Conn, <-chan error) {
		ours, theirs := net.Pipe()
		exited := make(chan error, 1)
		go func() { exited <- errors.Join(record(theirs), theirs.Close()) }()
		return ours, exited
	}
	a = NewArchives()
	a.Set([]cluster.ServiceSpec{r.spec}, nil)
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { a.Run(ctx, &r.v.World, cgroup.Simulated(r.TempDir())) })
	synctest.Wait()
	return a, func() { cancel(); running.Wait() }
}

func TestAnArchiveIsDeletedOnlyIfItsServiceStaysWithoutIt(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*cluster.ServiceSpec)
		kept      bool
		recorders int32
	}{
		"the service is removed":       {func(s *cluster.ServiceSpec) { s.Name, s.Rewind = "another", nil }, true, 0},
		"the service leaves this node": {func(s *cluster.ServiceSpec) { s.Nodes = []string{"b"} }, true, 0},
		"the retention changes":        {func(s *cluster.ServiceSpec) { s.Rewind.Keep = time.Hour }, true, 1},
		"the block is removed":         {func(s *cluster.ServiceSpec) { s.Rewind = nil }, false, 0},
		"another node archives":        {func(s *cluster.ServiceSpec) { s.Rewind.Nodes = []string{"b"} }, false, 0},
		"the directory changes":        {func(s *cluster.ServiceSpec) { s.Rewind.Dir = s.RewindDir() + "2" }, false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var recorders atomic.Int32
			r := newRig(t)
			a, stop := r.runArchives(func(control io.Reader) error {
				recorders.Add(1)
				defer recorders.Add(-1)
				_, err := io.Copy(io.Discard, control)
				return err
			})
			defer stop()
			dir := r.spec.RewindDir()
			r.must(os.Mkdir(dir, 0o700))
			r.must(os.WriteFile(dir+"/format", []byte("hanode rewind archive 1\nservice db\n"), 0o600))

			next := r.spec
			next.Rewind = new(cluster.RewindSpec)
			c.change(&next)
			a.Set([]cluster.ServiceSpec{next}, nil)
			if r.pass(time.Minute); !exists(dir) {
				t.Errorf("%s: the archive was deleted although the replica may have a patch", name)
			}
			r.must(os.MkdirAll(r.spec.Volumes[0].Backing+"/tree", 0o700))
			r.pass(recorderPoll)
			if kept, err := archive.CheckDir(dir, "db"); kept != c.kept || recorders.Load() != c.recorders {
				t.Errorf("%s: the archive exists: %v (%v), with %d recorders", name, kept, err, recorders.Load())
			}
		})
	}
}

func TestARecorderThatKeepsExitingIsRestartedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var starts atomic.Int32
		r := newRig(t)
		a, stop := r.runArchives(func(io.Reader) error {
			if starts.Add(1) > 20 {
				panic("the recorder is restarted without a backoff")
			}
			return errors.New("bad disk")
		})
		defer stop()
		r.pass(gapAlarmAfter - time.Second)
		r.wantAlarm(nil, "")
		r.pass(gapAlarmAfter)
		r.wantAlarm(alarm.RewindGap, "bad disk")
		for service, why := range map[string]string{"db": "bad disk", "web": recorder.ErrNotRunning.Error()} {
			_, err := a.Status(service)
			r.wantText(err, why)
		}
		a.Set(nil, nil)
		synctest.Wait()
		r.wantAlarm(nil, "")
	})
}

func TestAlarmsFollowTheStatusOfTheRecorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		k := &archiveKeeper{World: &r.v.World, service: "db"}
		for _, c := range []struct {
			change func(*recorder.Status)
			kind   *alarm.Kind
			text   string
		}{
			{func(s *recorder.Status) { s.Phase = archive.Syncing }, nil, ""},
			{func(s *recorder.Status) { s.Phase, s.Why = archive.Paused, "disk full" }, alarm.RewindGap, "disk full"},
			{func(s *recorder.Status) { s.Stalled = gapAlarmAfter }, alarm.RewindGap, "cannot keep up"},
			{func(s *recorder.Status) { s.Short = "only an hour" }, alarm.RewindShort, "only an hour"},
			{func(s *recorder.Status) { s.Damaged = "bad checksum" }, alarm.RewindDamaged, "bad checksum"},
		} {
			var healthy recorder.Status
			healthy.Phase = archive.Recording
			changed := healthy
			c.change(&changed)
			time.Sleep(gapAlarmAfter)
			k.note(&changed, nil)
			r.wantAlarm(c.kind, c.text)
			k.note(&healthy, nil)
			r.wantAlarm(nil, "")
		}
	})
}

func (r *rig) archiveKeeper() *archiveKeeper {
	r.spec.Rewind = new(cluster.RewindSpec)
	return &archiveKeeper{World: &r.v.World, service: "db", spec: r.v.Spec(), root: cgroup.Simulated(r.TempDir())}
}

func TestAFormerArchiveIsRememberedUntilItIsDeleted(t *testing.T) {
	r := newRig(t)
	k, former := r.archiveKeeper(), t.TempDir()
	r.must(os.MkdirAll(r.spec.Volumes[0].Backing+"/tree", 0o700))
	r.must(os.WriteFile(former+"/format", []byte("hanode rewind archive 1\nservice db\n"), 0o600))
	for _, call := range []string{"^mkdir", "^write"} {
		r.wantFault(call, func() error { return k.relocate(former) })
	}
	r.must(k.relocate(former))
	r.wantFault("^unlink .*format", func() error { return k.relocate("") })
	r.must(k.relocate(""))
	r.equal("the archive exists", exists(former), false)
}

func TestARecorderThatCannotStartLeavesNoCgroup(t *testing.T) {
	r := newRig(t)
	k := r.archiveKeeper()
	for _, call := range []string{"^mkdir", "^pipe"} {
		r.wantFault(call, func() error { return k.supervise(t.Context(), recorder.Config{}) })
	}
	r.equal("the cgroup exists", exists(k.root.Path()+"/db.rewind"), false)
}

// closeCounter counts kills too, because an embedded recorder is killed by closing its connection.
type closeCounter struct {
	net.Conn
	n atomic.Int32
}

func (c *closeCounter) Close() error {
	c.n.Add(1)
	return c.Conn.Close()
}

func TestAHungRecorderIsKilledAndDelaysShutdownOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a, control := newRig(t), NewArchives(), new(closeCounter)
		control.Conn, _ = net.Pipe()
		r.v.EmbedRecorder = func() (net.Conn, <-chan error) { return control, nil }
		k := r.archiveKeeper()
		a.Set([]cluster.ServiceSpec{r.spec}, nil)
		ctx, took := r.within(5500*time.Millisecond), make(chan time.Duration)
		go func() { took <- timed(func() { a.Run(ctx, k.World, k.root) }) }()
		r.pass(recorderWait)
		r.equal("kills after an unread configuration", control.n.Load(), 1)
		r.equal("run time", <-took, 5500*time.Millisecond+2*recorderStop)
		r.equal("closes and kills", control.n.Load(), 4)
	})
}

func TestTheSnapshotsOfARecorderAreUnmountedWhenItExits(t *testing.T) {
	nstest.NeedRoot(t)
	r := newRig(t)
	k := r.archiveKeeper()
	cfg, _ := k.config()
	at := cfg.Mounts + "/1/v"
	r.must(os.MkdirAll(at, 0o700))
	deadMount(t, "fuse."+volume.SnapshotType, at)
	control, theirs := linktest.Pipe()
	exited := make(chan error, 1)
	exited <- errors.New("crashed")
	r.v.EmbedRecorder = func() (net.Conn, <-chan error) { return control, exited }
	r.wantText(k.supervise(t.Context(), cfg), "crashed")
	r.must(theirs.SetReadDeadline(time.Now().Add(tier.Hang)))
	r.must(errOf(io.ReadAll(theirs))) // the connection was closed
	r.equal("the mount point", errors.Is(errOf(os.Stat(at)), os.ErrNotExist), true)
}

// recorderSocket answers requests for the status, with the rig's fault for "recorder".
type recorderSocket struct {
	sockets.Network
	r *rig
}

func (s recorderSocket) Dial(context.Context, net.Dialer, string) (net.Conn, error) {
	var response struct {
		Err    string
		Status recorder.Status
	}
	s.r.set(func() { response.Err, response.Status.Phase = s.r.faults["recorder"], archive.Recording })
	client, socket := net.Pipe()
	go io.Copy(io.Discard, socket)
	go gob.NewEncoder(socket).Encode(response)
	return client, nil
}

func TestTheStatusOfARecorderIsKeptOnlyWhileItResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		defer sockets.Simulate(recorderSocket{r: r})()
		a, stop := r.runArchives(func(control io.Reader) error { return errOf(io.Copy(io.Discard, control)) })
		defer stop()
		r.pass(recorderPoll)
		st, err := a.Status("db")
		r.must(err)
		r.equal("phase", st.Phase, archive.Recording)
		r.inject("recorder", "bad disk")
		r.pass(recorderPoll)
		r.wantText(errOf(a.Status("db")), "bad disk")
	})
}
