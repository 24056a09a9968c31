package handlertest

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"net"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/recorder"
	"github.com/hanode/hanode/replication/server"
)

// Local is a local.Services with one Runner for all services.
type Local struct {
	local.Services
	e        *Env
	Runner   *Runner   // nil: no service is set up
	Why      string    // why not
	RemadeAt time.Time // until then, the services restart for a new spec
}

// NotSetUp removes the services from this node.
func NotSetUp(e *Env) { e.Local.Runner, e.Local.Why = nil, "its user is missing" }

func (l *Local) Service(string) local.Service {
	if l.Runner == nil {
		return nil
	}
	return l.Runner
}

func (l *Local) BeingMade(string) bool { return time.Now().Before(l.RemadeAt) }
func (l *Local) Unmade(string) string  { return l.Why }
func (l *Local) Retry()                { _ = l.e.Call("retry setup") }

// Runner is a local.Service.
type Runner struct {
	local.Service
	e        *Env
	Replica  *Replica
	Active   bool
	Failure  string
	Restarts atomic.Uint64
}

// ActiveHere grants a service to this node, whose runner and volume server then serve it.
func ActiveHere(service string) Step {
	return All(Grant(service, "a"), func(e *Env) { e.Local.Runner.Active, e.Local.Runner.Replica.Leading = true, true })
}

func (r *Runner) IsActive() bool       { return r.Active }
func (r *Runner) IsSettled() bool      { return true }
func (r *Runner) WhyUnwell() string    { return r.Failure }
func (r *Runner) WhyUnready() string   { return r.Failure }
func (r *Runner) RestartsDone() uint64 { return r.Restarts.Load() }
func (r *Runner) Copies() local.Copies { return r.Replica }

func (r *Runner) OrderRestart(decide.Restart) {
	if r.e.Call("restart") == nil {
		r.Restarts.Add(1)
	}
}

func (r *Runner) AroundMark(_ context.Context, _ string, mark func() error) (bool, error) {
	if err := mark(); err != nil {
		return false, err
	}
	return true, r.e.Call("after-mark hook")
}

// Replica is a local.Copies.
type Replica struct {
	local.Copies
	e        *Env
	Leading  bool
	Hung     bool
	Server   server.Status
	State    data.Standing
	Verified server.Verified
	Dirs     []string // the backing directories that exist
	Result   any      // of every request to the volume server
}

// EditReplica changes this node's replica.
func EditReplica(change func(*Replica)) Step { return func(e *Env) { change(e.Local.Runner.Replica) } }

// ServerReturns sets the result of requests to the volume server.
func ServerReturns(result any) Step { return EditReplica(func(r *Replica) { r.Result = result }) }

func (r *Replica) Status() (server.Status, time.Duration, string) { return r.Server, time.Minute, "" }
func (r *Replica) Standing(context.Context) data.Standing         { return r.State }
func (r *Replica) Leads() bool                                    { return r.Leading }
func (r *Replica) Late() bool                                     { return r.Hung }
func (r *Replica) Present() []string                              { return r.Dirs }
func (r *Replica) Rate(int) (int64, int64)                        { return 4096, 1 }
func (r *Replica) Refresh(context.Context)                        { _ = r.e.Call("refresh") }
func (r *Replica) CompareAnew(context.Context) error              { return r.e.Call("compare") }
func (r *Replica) Disconnect(off bool) error                      { return r.e.Call("disconnect", off) }
func (r *Replica) Tenure() cluster.Epoch                          { return 1 }
func (r *Replica) Replace(_ context.Context, dirs []string, _ cluster.Epoch) error {
	return r.e.Call("replace", dirs)
}

func (r *Replica) Release(_ context.Context, at cluster.Position) error {
	return r.e.Call("release at", at.Seq)
}

func (r *Replica) Verify(_ context.Context, volume string, _ api.Progress) (server.Verified, error) {
	return r.Verified, r.e.Call("verify", volume)
}

func (r *Replica) Order(_ context.Context, o server.Order) (json.RawMessage, error) {
	if err := r.e.Call("server", o.What, string(o.Args)); err != nil {
		return nil, err
	}
	return json.Marshal(r.Result)
}

const recorderSocket = "recorder"

// Points is the real catalog of restore points with a fake recorder, and a fixed list of all archives.
type Points struct {
	KeepMs api.Millis
	restorepoints.Catalog
	e        *Env
	Nodes    []api.Archive
	Response RecorderResponse // to every request
}

// RecorderResponse has the fields of the recorder's protocol that handlers use.
type RecorderResponse struct {
	Err      string
	Status   recorder.Status
	Point    delta.Found
	Mounts   []recorder.MountInfo
	History  archive.History
	Restored archive.Restored
}

func newPoints(e *Env) *Points {
	p := &Points{e: e}
	p.Deps = restorepoints.Deps{Self: "a", Cluster: e.Cluster, Peers: e.Peers, Recorders: p,
		RecorderOf: func(string) recorder.Client { return recorder.Client{Socket: recorderSocket} }}
	p.Response.Status.Phase = archive.Recording
	p.Response.Point = delta.Found{Pos: cluster.Position{Epoch: 1, Gen: 1, Seq: 7}, Time: Epoch.Add(-time.Hour), Bookmark: "good"}
	return p
}

// Archives sets the archives of all nodes.
func Archives(nodes ...api.Archive) Step { return func(e *Env) { e.Points.Nodes = nodes } }

// EditRecorder changes the response of the recorder.
func EditRecorder(change func(*RecorderResponse)) Step {
	return func(e *Env) { change(&e.Points.Response) }
}

func (p *Points) Status(string) (recorder.Status, error) { return p.Response.Status, nil }

func (p *Points) Archives(_ context.Context, service string) (*api.Archives, error) {
	if err := p.e.Call("archives"); err != nil {
		return nil, err
	}
	return &api.Archives{Service: service, KeepMs: p.KeepMs, Nodes: p.Nodes}, nil
}

func (p *Points) serveRecorder(c net.Conn) {
	var request struct {
		Kind, Limit int
		Pos         cluster.Position
		Mount       recorder.MountRequest
		ID, To      string
		Volume      uint8
		Path        []string
	}
	if gob.NewDecoder(c).Decode(&request) != nil {
		return
	}
	p.e.Note("recorder", request)
	response, kinds := p.Response, []string{1: "status", "resolve", "wait", "mount", "unmount", "find", "restore"}
	if err := p.e.Call("recorder", kinds[request.Kind]); err != nil {
		response = RecorderResponse{Err: err.Error()}
	}
	_ = gob.NewEncoder(c).Encode(response) // the client reports a failure
}
