package jobs

import (
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
)

// Blocks of a service. @ stands for a temporary directory.
const (
	volume   = "volume \"data\" { path = \"/srv/db\" }\n"
	archived = volume + "rewind { dir = \"@/archive\" }\n"
	drilled  = archived + "drill {\nevery = \"24h\"\ntimeout = \"2m\"\nmemory_max = \"3GiB\"\n}\n"
)

func backupWith(keys string) string {
	return "backup \"tape\" {\nexec = [\"/tar\"]\nevery = \"24h\"\ntimeout = \"3m\"\n" + keys + "\n}\n"
}

func service(name, blocks string) string {
	return fmt.Sprintf("service %q {\nnodes = [\"a\", \"b\"]\nprocess \"p\" { start = [\"/%[1]s\"] }\n%s\n}\n", name, blocks)
}

var (
	bothJobs            = service("db", drilled+backupWith(""))
	theDrill, theBackup = Key{"db", cluster.JobDrill, ""}, Key{"db", cluster.JobBackup, "tape"}
)

// fixture is the runner of node a in fake time, with a fake recorder and a fake child. db is active on b.
type fixture struct {
	sockets.Network
	*Runner
	t    *testing.T
	c    *daemontest.Cluster
	dir  string
	node standby

	// Change these only while no job is being started.
	child  func(context.Context) (launch.Result, error)
	answer func(kind string, a *response) // may change an answer of the recorder

	lock   sync.Mutex
	events []string    // steps, requests to the recorder, and the input of each child
	mounts int         // that are open
	expire chan string // closes a mount with an error
}

// response has the fields of the recorder's responses that jobs use.
type response struct {
	Err    string
	Status recorder.Status
	Mounts []recorder.MountInfo
}

// withRunner accepts jobs on request, but does not run the schedule.
func withRunner(t *testing.T, spec string, test func(*fixture)) {
	withNewRunner(t, spec, func(f *fixture) {
		f.ctx = f.t.Context()
		close(f.started)
		test(f)
	})
}

func withNewRunner(t *testing.T, spec string, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, dir: t.TempDir(), answer: func(string, *response) {}, expire: make(chan string)}
		f.c = daemontest.New(t, daemontest.Config{Guests: "x", Spec: strings.ReplaceAll(spec, "@", f.dir)})
		f.c.Grant("db", "b")
		f.child = func(context.Context) (launch.Result, error) { return launch.Result{}, nil }
		f.Runner = New(Deps{Self: "a", StateDir: nstest.MemoryDir(t), Log: slog.New(slog.DiscardHandler), Cluster: f.c, News: f.c,
			API: f.c.Node("a"), Commits: f.c.Commits, Peers: f.c.Peers, Points: f, Member: f.c,
			Local: &f.node, Obstacle: func(context.Context, string) string { return f.node.obstacle }})
		f.want(os.Mkdir(f.dir+"/archive", 0o700), "<nil>")
		t.Cleanup(sockets.Simulate(f))
		t.Cleanup(launch.Simulate(func(ctx context.Context, p launch.Program) (launch.Result, error) {
			f.note(string(p.Input))
			time.Sleep(time.Second)
			return f.child(ctx)
		}))
		t.Cleanup(func() {
			f.all.Wait()
			if synctest.Wait(); f.mounts != 0 {
				t.Errorf("%d snapshots are still mounted", f.mounts)
			}
		})
		test(f)
	})
}

func hang(ctx context.Context) (launch.Result, error) {
	<-ctx.Done()
	return launch.Result{}, nil
}

func (f *fixture) note(event string) {
	f.lock.Lock()
	defer f.lock.Unlock()
	f.events = append(f.events, event)
}

func (f *fixture) progress(s api.Step) { f.note(s.Text) }

func (f *fixture) Recorder(service string) recorder.Client { return recorder.Client{Socket: service} }

func (f *fixture) ResolvePoint(_ context.Context, q api.PointQuery) (delta.Found, error) {
	if q.When != "yesterday" {
		return delta.Found{}, api.Errorf(api.CodeNotFound, "no such restore point")
	}
	return delta.Found{Pos: cluster.Position{Seq: 5}, Time: time.Unix(1000, 0)}, nil
}

// halfCloser writes to a pipe of its own, which can be closed separately.
type halfCloser struct {
	net.Conn
	out *io.PipeWriter
}

func (c halfCloser) Write(b []byte) (int, error) { return c.out.Write(b) }
func (c halfCloser) CloseWrite() error           { return c.out.Close() }
func (c halfCloser) Close() error                { c.out.Close(); return c.Conn.Close() }

// Dial connects to the recorder of a service.
func (f *fixture) Dial(_ context.Context, _ net.Dialer, service string) (net.Conn, error) {
	client, server := net.Pipe()
	in, out := io.Pipe()
	go f.serve(service, in, gob.NewEncoder(server))
	return halfCloser{client, out}, nil
}

func (f *fixture) serve(service string, in io.Reader, out *gob.Encoder) {
	var q struct {
		Pos   cluster.Position
		Mount recorder.MountRequest
	}
	if gob.NewDecoder(in).Decode(&q) != nil {
		return
	}
	kind, a := "status", new(response)
	switch when := q.Mount.When; {
	case q.Mount.Purpose != "":
		kind, a.Mounts = "mount", []recorder.MountInfo{{Point: delta.Found{Time: time.Now()}, Paths: map[string]string{"data": "/snapshot/" + service}}}
		if when.Pos != nil {
			f.note("mount " + service + " at " + delta.FormatPosition(*when.Pos))
		} else {
			f.note(fmt.Sprint("mount ", service, " at ", when.Times))
		}
	case q.Pos.Seq != 0:
		kind = "wait"
	default:
		a.Status.Status = archive.Status{Phase: archive.Recording, Current: time.Now(), MinFreeBytes: 77}
	}
	if f.answer(kind, a); out.Encode(a) != nil || kind != "mount" || a.Err != "" {
		return
	}
	count := func(n int) { f.lock.Lock(); f.mounts += n; f.lock.Unlock() }
	count(1)
	defer count(-1)
	closed := make(chan struct{})
	go func() { io.Copy(io.Discard, in); close(closed) }()
	select {
	case <-closed:
	case a.Err = <-f.expire:
	}
	out.Encode(a)
}

// failRecorder makes the recorder refuse one kind of request.
func (f *fixture) failRecorder(kind string) {
	f.answer = func(asked string, a *response) {
		if asked == kind {
			a.Err = "cannot " + kind
		}
	}
}

// runJob requests a job of db, and returns its outcome or its error.
func (f *fixture) runJob(key Key, r api.JobRequest) any {
	if r.Service = key.Service; key.Kind == cluster.JobDrill {
		return either(f.DrillRun(f.t.Context(), api.DrillRequest{JobRequest: r}, f.progress))
	}
	return either(f.VolumeBackup(f.t.Context(), api.VolumeBackupRequest{JobRequest: r, Name: key.Name}, f.progress))
}

var here = api.JobRequest{Node: "a"}

// inBackground requests a job on this node, and waits until its child runs.
func (f *fixture) inBackground(key Key) <-chan any {
	result := make(chan any, 1)
	go func() { result <- f.runJob(key, here) }()
	pass(2 * time.Second)
	return result
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func either[T any](value T, err error) any {
	if err != nil {
		return err
	}
	return value
}

func (f *fixture) want(got any, parts ...string) {
	f.t.Helper()
	wantText(f.t, got, parts...)
}

// wantText checks that a value, printed with the names of its fields, contains texts.
func wantText(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text := fmt.Sprintf("%+v", got); !strings.Contains(text, part) {
			t.Errorf("%q is missing from %s", part, text)
		}
	}
}

// lastReport returns the whole report of the newest run.
func (f *fixture) lastReport() api.JobReport {
	return f.reports.list(api.JobQuery{ID: f.reports.list(api.JobQuery{Limit: 1})[0].ID, Limit: 1})[0]
}
