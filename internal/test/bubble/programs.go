package bubble

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/failover/supervise"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// StartTime and StopTime are how long the processes of a service take to start, and to stop gracefully.
const (
	StartTime = 200 * time.Millisecond
	StopTime  = 100 * time.Millisecond
)

func (w *World) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// Call is one run of a short program, such as a check, a hook, an alert or a fence agent.
type Call struct {
	Context context.Context `json:"-"`
	Node    string
	Name    string // the last word of its command line, or "drill" or "backup"
	Env     []string
	Input   string
}

// OnProgram sets the exit status and the output of programs by Call.Name. All others succeed without output.
// No program is executed, but its path must exist: use ["/bin/true", NAME].
func (w *World) OnProgram(name string, f func(Call) (status int, output string)) {
	w.locked(func() { w.programs[name] = f })
}

// ServeHTTP returns the URL of a server that responds to each node with the given status, until the test ends.
func (w *World) ServeHTTP(status func(node string) int) (url string) {
	const address = "127.0.0.1:8080"
	ln, err := w.net.Listen(address)
	w.Must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		from := netip.MustParseAddrPort(r.RemoteAddr).Addr()
		out.WriteHeader(status(w.machines[slices.IndexFunc(w.machines, func(m *Machine) bool { return m.Addr == from })].Name))
	})}
	go server.Serve(ln)
	w.Cleanup(func() { server.Close() })
	return "http://" + address + "/health"
}

// Calls returns the runs of a program so far. The names "start" and "stop" select the starts and the graceful stops of
// active processes, with the service as Input.
func (w *World) Calls(name string) []Call {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.calls), func(c Call) bool { return c.Name != name })
}

func (w *World) runProgram(ctx context.Context, p launch.Program) (launch.Result, error) {
	call := Call{Context: ctx, Name: p.Argv[len(p.Argv)-1], Env: p.Env, Input: string(p.Input)}
	if m := machineOf(ctx); m != nil {
		call.Node = m.Name
	}
	var f func(Call) (int, string)
	w.locked(func() { w.calls, f = append(w.calls, call), w.programs[call.Name] })
	if f == nil {
		return launch.Result{}, nil
	}
	status, output := f(call)
	return launch.Result{Code: status, Output: []byte(output)}, ctx.Err()
}

// RunsOn returns the nodes on which the processes of a service are active, sorted and separated by spaces.
func (w *World) RunsOn(service string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var nodes []string
	for _, s := range w.active(service) {
		nodes = append(nodes, s.m.Name)
	}
	slices.Sort(nodes)
	return strings.Join(nodes, " ")
}

// active requires mu.
func (w *World) active(service string) (found []*supervisor) {
	for s := range w.supervisors {
		if s.Service == service && s.role == supervise.Active && s.m.power.Err() == nil {
			found = append(found, s)
		}
	}
	return found
}

// Break makes the processes of a service exit on this node, and fail at every start until Repair.
func (m *Machine) Break(service string) {
	var crashed *supervisor
	m.w.locked(func() {
		m.broken[service] = true
		for _, s := range m.w.active(service) {
			if s.m == m {
				crashed, s.role = s, ""
			}
		}
	})
	if s := crashed; s != nil {
		s.Events(supervise.Event{Kind: supervise.GaveUp, Service: service, Process: s.Specs[0].Name, Role: supervise.Active,
			Then: s.OnFailure.Then, Reason: errBroken.Error()})
	}
}

// Crash makes the first process of a service exit once on the active node. It returns after any restart by the supervisor.
func (m *Machine) Crash(service string) {
	var s *supervisor
	m.w.locked(func() { s = m.w.active(service)[0] })
	if s.OnFailure.Restarts == 0 {
		m.Break(service)
		m.Repair(service)
		return
	}
	m.w.Must(s.Kill(m.context()))
	s.Events(supervise.Event{Kind: supervise.Restarting, Service: service, Process: s.Specs[0].Name, Role: supervise.Active, Reason: errBroken.Error()})
	time.Sleep(s.OnFailure.Backoff)
	m.w.Must(s.Start(m.context(), supervise.Active, 0))
}

// Repair undoes Break.
func (m *Machine) Repair(service string) { m.w.locked(func() { delete(m.broken, service) }) }

var errBroken = errors.New("exit status 1")

func (m *Machine) newRunner(c service.Config) (*service.Runner, error) {
	c.Sever = func([]netip.Addr) (int, error) { return 0, nil }
	c.Supervise = func(c supervise.Config) service.Supervisor {
		s := &supervisor{Config: c, m: m}
		m.w.locked(func() { m.w.supervisors[s] = true })
		return s
	}
	return service.New(c)
}

// supervisor stands for the processes of one service on one node. It fails the test on a split brain.
type supervisor struct {
	supervise.Config
	m    *Machine
	role string // "": not running
}

func (s *supervisor) Run(ctx context.Context) error {
	<-ctx.Done()
	return s.change(func() { delete(s.m.w.supervisors, s) })
}

func (s *supervisor) Start(ctx context.Context, role string, epoch cluster.Epoch) (err error) {
	w, promoted := s.m.w, false
	w.locked(func() {
		if s.m.broken[s.Service] {
			err = errBroken
			return
		}
		if role == supervise.Active && s.role != role {
			if others := w.active(s.Service); epoch != 0 && len(others) > 0 && s.m.power.Err() == nil {
				w.Errorf("split brain: %s starts on %s while it runs on %s", s.Service, s.m.Name, others[0].m.Name)
			}
			w.calls = append(w.calls, Call{Node: s.m.Name, Name: "start", Input: s.Service})
		}
		promoted, s.role = s.role == supervise.Standby && role == supervise.Active, role
	})
	if err != nil {
		return err
	}
	for _, p := range s.Specs {
		for began := time.Now(); promoted && len(p.Promote) > 0 && ctx.Err() == nil; {
			res, _ := w.runProgram(ctx, launch.Program{Argv: p.Promote})
			if res.Code == 0 {
				break
			}
			if time.Since(began) >= p.StartTimeout {
				return errors.New("promote: " + string(res.Output))
			}
			time.Sleep(StartTime)
		}
		s.Output(p.Name, []byte(strings.Join(p.Start, " ")+" started as "+role))
	}
	time.Sleep(StartTime)
	return ctx.Err()
}

func (s *supervisor) Stop(ctx context.Context) error {
	var takes time.Duration
	s.m.w.locked(func() {
		if s.role == supervise.Active && s.m.power.Err() == nil {
			takes, s.m.w.calls = StopTime, append(s.m.w.calls, Call{Node: s.m.Name, Name: "stop", Input: s.Service})
		}
	})
	time.Sleep(takes)
	return s.Kill(ctx)
}

func (s *supervisor) change(f func()) error {
	s.m.w.locked(f)
	return nil
}

func (s *supervisor) StopHung(ctx context.Context) error { return s.Kill(ctx) }
func (s *supervisor) Kill(context.Context) error         { return s.change(func() { s.role = "" }) }

// Freeze also takes the active role away: the runner thaws processes only to kill or demote them.
func (s *supervisor) Freeze(context.Context) error {
	return s.change(func() {
		if s.role != "" {
			s.role = supervise.Standby
		}
	})
}

func (s *supervisor) ResetRestarts(context.Context) {}
func (s *supervisor) Thaw() error                   { return nil }

// Demote stops a process that has a promote command, as the real supervisor does.
func (s *supervisor) Demote(ctx context.Context, _ cluster.Epoch) error {
	if slices.ContainsFunc(s.Specs, func(p cluster.ProcessSpec) bool { return len(p.Promote) > 0 }) {
		return s.Kill(ctx)
	}
	return s.Freeze(ctx)
}

func (s *supervisor) Processes() (all []supervise.ProcessState) {
	s.m.w.mu.Lock()
	defer s.m.w.mu.Unlock()
	for _, p := range s.Specs {
		one := supervise.ProcessState{Name: p.Name, State: "running", Role: s.role}
		if s.role == "" {
			one.State = "stopped"
		}
		all = append(all, one)
	}
	return all
}
