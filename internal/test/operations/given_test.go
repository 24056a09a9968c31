package operations

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// env starts as the site paris, with the nodes a and b and the witness w.
type env struct {
	*bubble.World
	paris   []*bubble.Machine
	a, b, w *bubble.Machine
	c       *bubble.Machine // a further node of paris, see thirdNode
	x       *bubble.Machine // the only node of the site lyon
	arbiter *bubble.Machine

	saved  string // what a step has produced for the request, such as a token
	answer any    // of the runner's last call
}

type (
	step  = func(*env)
	steps []step
)

func scenario(t *testing.T, given steps, then ...step) {
	t.Helper()
	bubble.Run(t, func(w *bubble.World) {
		e := &env{World: w}
		for _, f := range slices.Concat(given, then) {
			f(e)
		}
	})
}

func paris(e *env) {
	e.paris = e.Site("paris", "a", "b", "w")
	e.a, e.b, e.w = e.paris[0], e.paris[1], e.paris[2]
}

func thirdNode(e *env) {
	e.c = e.Join("c", bubble.Do(e.a, api.OpTokenCreate, api.TokenRequest{Role: "node", TTLMs: hour}).Token)
	e.paris = append(e.paris, e.c)
	e.awaitStatus(e.c, "cluster.quorum=true", "members[c].state=up", "!cluster.not_admitted~", "members[a].state=up")
}

const (
	hour    = api.Millis(time.Hour)
	address = "192.0.2.1"

	header     = "cluster { profile = \"normal\" }\n"
	withVIP    = `vip "` + address + `/32" { interface = "lo" }`
	withCheck  = `check "ping" { exec = ["/bin/true", "ping"] }`
	withVolume = `volume "data" { path = "$DIR/db" }`
	withRewind = `rewind { min_free = "1MiB" }`
	withAlert  = `alert "pager" { exec = ["/bin/true", "pager"] }`
	manual     = `failover = "manual"`

	dataFile = "$DIR/db/file"
)

// block returns the spec of a service with one process. nodes is a list of names with spaces.
func block(name, nodes string, lines ...string) string {
	return fmt.Sprintf("service %q {\nnodes = %s\nprocess \"main\" { start = [\"/bin/true\"] }\n%s\n}\n",
		name, encode(strings.Fields(nodes)), strings.Join(lines, "\n"))
}

// db creates paris with the service db, which runs on a.
func db(lines ...string) step { return running(block("db", "a b", lines...)) }

// running creates paris if necessary, applies a spec, and waits until all services are settled.
func running(blocks ...string) step {
	return func(e *env) {
		e.Helper()
		text := e.Spec(header + strings.Join(blocks, "\n"))
		if e.a == nil {
			paris(e)
		}
		e.a.Apply(text)
		settled(e)
	}
}

// settled waits until each service at paris is active, and has a standby if it has a second node.
func settled(e *env) {
	e.Helper()
	e.Until("all services are settled", func() bool {
		st := e.a.Status()
		current := st.Cluster.Quorum && st.Cluster.NotAdmitted == "" // a daemon that has just started lists no services
		return current && !slices.ContainsFunc(st.Services, func(s api.Service) bool {
			standby := s.StandbyState == "ready" || s.StandbyState == "in-sync" || len(s.Nodes) == 1 || s.Run == "everywhere"
			return s.State != api.StateAway && (s.State != api.StateActive || !standby)
		})
	})
	time.Sleep(300 * time.Millisecond) // the next heartbeats tell the other members
}

// do is a step that runs an operation on a.
func do[R, A any](op api.Op[R, A], request R) step {
	return func(e *env) {
		bubble.Do(e.a, op, request)
		time.Sleep(20 * time.Millisecond) // the other members apply the result a moment later
	}
}

// until is a step that waits for a status on a.
func until(w ...string) step { return func(e *env) { e.awaitStatus(e.a, w...) } }

// shows is an effect that is visible in the answer to a query on a.
func shows[R, A any](op api.Op[R, A], request R, w ...string) func(*env) bool {
	return func(e *env) bool { return len(want(w).unmet(fieldsOf(bubble.Try(e.a, op, request)))) == 0 }
}

func inStatus(w ...string) func(*env) bool {
	return shows(api.OpStatus, api.StatusQuery{Local: true}, w...)
}

func runsOn(nodes string) func(*env) bool {
	return func(e *env) bool { return e.RunsOn("db") == nodes }
}

func ran(program string, times int) func(*env) bool {
	return func(e *env) bool { return len(e.Calls(program)) >= times }
}

func (e *env) awaitRunning(name, nodes string) {
	e.Helper()
	e.Until(fmt.Sprintf("%s runs on %q", name, nodes), func() bool { return e.RunsOn(name) == nodes })
}

func (e *env) equal(what string, got, expected any) {
	e.Helper()
	if got != expected {
		e.Errorf("%s: got %v, want %v", what, got, expected)
	}
}

func killB(e *env) {
	e.Kill(e.b)
	e.awaitStatus(e.a, "members[b].state=silent", "!cluster.leader=b", "!cluster.leader=")
	time.Sleep(time.Second) // its lease expires
}

// failedOver lets db fail over from b to a.
func failedOver(e *env) {
	running(block("db", "b a"))(e)
	e.Kill(e.b)
	e.awaitStatus(e.a, "services[db].active=a", "services[db].state=active", "alarms.code=failed-over", "incidents.object=b")
}

func write(content string) step { return func(e *env) { e.Must(e.a.WriteFile(dataFile, content)) } }

func (e *env) awaitFile(m *bubble.Machine, content string) {
	e.Helper()
	e.Until(fmt.Sprintf("%s has %q", m.Name, content), func() bool { return read(m, dataFile) == content })
}

// read returns the content of a file in a volume, or the error.
func read(m *bubble.Machine, path string) string {
	content, err := m.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return content
}

// plainFile is the effect that a has a file outside any volume.
func plainFile(path, content string) func(*env) bool {
	return func(e *env) bool {
		got, _ := os.ReadFile(e.a.Path(path))
		return string(got) == content
	}
}

// stale is the base of a plan that was made before the cluster had members.
var stale = api.Order{Base: 1}

var (
	moved     = fails(api.CodeMoved, "changed since the plan")
	noService = notFound("no service nope")
	noMember  = notFound("no member nope")
)
