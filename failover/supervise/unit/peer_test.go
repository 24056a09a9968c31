package unit

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/tier"
)

var claim = Claim{Unit: "db.service", Service: "db", Slice: "hanode-a-db-db.slice", Self: "/usr/bin/hanode"}

const nodeSlice = "hanode-a.slice"

// peer answers over D-Bus as systemd does, for the unit of claim, whose main process is a real one. Like systemd, it reads the drop-in only at a reload.
// The tests of internal/test/machine check the same behaviour against systemd itself.
type peer struct {
	t     *testing.T
	group *cgroup.Group // stands for the slice

	mu    sync.Mutex
	conns []net.Conn

	loaded         string // the text of the drop-in at the last reload
	laterSlice     string // a later drop-in sets Slice=
	laterCondition bool   // a later drop-in clears ExecCondition=
	refusesReload  bool
	slow           bool // jobs last until finish is called
	ignoresStop    bool // the process survives a stop job
	beforeStart    func()
	after          map[string][]string
	daemonJob      uint32
	noMain         bool             // a start creates no real process
	overrides      map[string]props // by unit; the manager is "systemd1"
	refuse, ignore string           // methods that get an error, or no reply
	onRequest      func(method string)
	requests       []string // their methods

	active, cgroup string
	result         string
	main           *exec.Cmd
	job, lastJob   uint32
	stopping       bool // the job is a stop

	reloads, starts, looks int
}

func replace[T any](t *testing.T, variable *T, value T) {
	old := *variable
	*variable = value
	t.Cleanup(func() { *variable = old })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newPeer(t *testing.T) *peer {
	leaktest.Check(t)
	p := &peer{t: t, active: "inactive", result: "success", after: map[string][]string{}, overrides: map[string]props{}}
	var err error
	p.group, err = cgroup.Simulated(t.TempDir()).Group("db")
	must(t, err)
	must(t, p.group.Close())
	replace(t, &runtimeUnits, t.TempDir())
	replace(t, &leaves, t.TempDir())
	replace(t, &reloadPause, 0)
	replace(t, &answerTime, tier.Hang)
	replace(t, &verifyEvery, 10*time.Millisecond)
	replace(t, &verifySoon, 10*time.Millisecond)
	replace(t, &systemd, bus{mu: newLock()})
	replace(t, &config.mu, newLock())
	replace(t, &openSlice, func(string) (*cgroup.Group, error) { return p.group, nil })
	replace(t, &connect, func(ctx context.Context) (*dbus.Conn, error) {
		return dbus.NewConnection(func() (*godbus.Conn, error) {
			client, server := net.Pipe()
			go p.serve(server)
			c, err := godbus.NewConn(client, godbus.WithContext(ctx))
			if err != nil {
				return nil, err
			}
			return c, c.Auth([]godbus.Auth{godbus.AuthExternal("0")})
		})
	})
	seen.Store(true)
	config.reloaded, config.failure = time.Time{}, nil
	t.Cleanup(func() {
		p.do(func() { p.reexec(); p.kill() })
		lastActive.Clear()
	})
	return p
}

// simulate runs f in simulated time, with a unit that is ready to start. The unit has no main process.
func simulate(t *testing.T, f func(*testing.T, *peer, *Unit)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(boottime.Simulate(func() cluster.Instant { return cluster.Instant(time.Now().UnixNano()) }))
		answer, pause, every, soon := answerTime, reloadPause, verifyEvery, verifySoon
		p, u := ready(t)
		answerTime, reloadPause, verifyEvery, verifySoon = answer, pause, every, soon
		p.do(func() { p.noMain, p.requests = true, nil })
		f(t, p, u)
	})
}

// props are D-Bus properties of a unit.
type props = map[string]any

// refused is the text of the error for peer.refuse.
const refused = "access denied"

func (p *peer) set(name string, values props) { p.do(func() { p.overrides[name] = values }) }

// count returns how many requests have begun with prefix.
func (p *peer) count(prefix string) (n int) {
	p.do(func() { n = strings.Count("\n"+strings.Join(p.requests, "\n"), "\n"+prefix) })
	return n
}

// populate sets whether the slice has processes.
func (p *peer) populate(n int) {
	path := p.group.Path() + "/cgroup.events"
	if err := errors.Join(os.WriteFile(path+"~", fmt.Append(nil, "populated ", n), 0o600), os.Rename(path+"~", path)); err != nil {
		p.t.Error(err)
	}
}

// stray makes the unit run outside its slice.
func (p *peer) stray() { p.active, p.cgroup = "active", "/system.slice/"+claim.Unit }

// do changes or reads the peer between two requests.
func (p *peer) do(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// until waits for a condition of the peer.
func (p *peer) until(what string, cond func() bool) {
	p.t.Helper()
	eventually(p.t, what, func() (ok bool) { p.do(func() { ok = cond() }); return ok })
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(tier.Timeout(30 * time.Second)); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting until " + what)
		}
	}
}

// awaitLooks waits until the unit has been read n more times.
func (p *peer) awaitLooks(n int) {
	p.t.Helper()
	p.do(func() { n += p.looks })
	p.until("the unit is read again", func() bool { return p.looks >= n })
}

// take takes the unit, and allows its start.
func (p *peer) take(limits Limits) *Unit {
	p.t.Helper()
	u, err := Take(p.t.Context(), claim, limits)
	must(p.t, err)
	must(p.t, u.Allow(""))
	return u
}

var generous = Limits{Start: 30 * time.Second, Stop: 30 * time.Second}

func tell(t *testing.T) error { return Tell(t.Context(), nodeSlice, []Claim{claim}) }

// ready returns a peer whose drop-in is in force, and its unit.
func ready(t *testing.T) (*peer, *Unit) {
	p := newPeer(t)
	must(t, tell(t))
	return p, p.take(generous)
}

// keep runs Keep until the test ends.
func keep(t *testing.T, u *Unit) {
	done := make(chan struct{})
	go func() { defer close(done); u.Keep(t.Context(), slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() { <-done })
}

func (p *peer) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReader(c)
	for _, answer := range []string{"REJECTED EXTERNAL\r\n", "OK 0123456789abcdef0123456789abcdef\r\n", ""} {
		if _, err := in.ReadString('\n'); err != nil {
			return
		}
		io.WriteString(c, answer)
	}
	p.do(func() { p.conns = append(p.conns, c) })
	for {
		call, err := godbus.DecodeMessage(in)
		if err != nil {
			return
		}
		p.do(func() {
			method := call.Headers[godbus.FieldMember].Value().(string)
			if p.requests = append(p.requests, method); p.onRequest != nil {
				p.onRequest(method)
			}
			if method == p.ignore || !slices.Contains(p.conns, c) {
				return
			}
			body, refusal := p.answer(method, call)
			headers := map[godbus.HeaderField]any{godbus.FieldReplySerial: call.Serial()}
			if refusal != "" {
				headers[godbus.FieldErrorName] = "org.freedesktop.DBus.Error.Failed"
				send(c, godbus.TypeError, headers, refusal)
				return
			}
			send(c, godbus.TypeMethodReply, headers, body...)
			if p.job != 0 && !p.slow {
				p.finish()
			}
		})
	}
}

func send(c net.Conn, kind godbus.Type, headers map[godbus.HeaderField]any, body ...any) {
	m := &godbus.Message{Type: kind, Headers: map[godbus.HeaderField]godbus.Variant{}, Body: body}
	for field, v := range headers {
		m.Headers[field] = godbus.MakeVariant(v)
	}
	if len(body) > 0 {
		m.Headers[godbus.FieldSignature] = godbus.MakeVariant(godbus.SignatureOf(body...))
	}
	_ = m.EncodeTo(c, binary.LittleEndian) // the other side may have gone
}

func jobPath(id uint32) godbus.ObjectPath {
	return godbus.ObjectPath(fmt.Sprint("/org/freedesktop/systemd1/job/", id))
}

func (p *peer) answer(method string, call *godbus.Message) (body []any, refusal string) {
	name := filepath.Base(string(call.Headers[godbus.FieldPath].Value().(godbus.ObjectPath)))
	name = strings.NewReplacer("_2e", ".", "_2d", "-").Replace(name)
	switch method {
	case p.refuse:
		return nil, refused
	case "GetAll":
		if name == claim.Unit {
			p.looks++
		}
		return []any{p.properties(name)}, ""
	case "Get":
		return []any{p.properties(name)[call.Body[1].(string)]}, ""
	case "Reload":
		if p.refusesReload {
			return nil, "Refusing to reload, not enough space available on /run/systemd"
		}
		p.reloads++
		p.reload()
		return nil, ""
	case "StartUnit", "StopUnit":
		if call.Body[0] != claim.Unit {
			p.lastJob++
			p.announce(p.lastJob)
			return []any{jobPath(p.lastJob)}, ""
		}
		if method == "StopUnit" {
			p.lastJob++
			p.job, p.stopping = p.lastJob, true
		} else if p.job == 0 {
			p.start()
		}
		return []any{jobPath(p.job)}, ""
	case "KillUnit":
		p.kill()
		p.cgroup = ""
		return nil, ""
	}
	return nil, "unknown method " + method
}

func (p *peer) reload() {
	b, _ := os.ReadFile(dropInOf(claim.Unit))
	p.loaded = string(b)
}

// revert is systemctl revert.
func (p *peer) revert() {
	os.RemoveAll(filepath.Dir(dropInOf(claim.Unit)))
	p.reload()
}

func (p *peer) setting(key string) string {
	if m := regexp.MustCompile(`(?m)^` + key + `=(.*)$`).FindStringSubmatch(p.loaded); m != nil {
		return m[1]
	}
	return ""
}

func (p *peer) slice() string {
	for _, slice := range []string{p.laterSlice, p.setting("Slice")} {
		if slice != "" {
			return slice
		}
	}
	return "system.slice"
}

func (p *peer) properties(name string) map[string]godbus.Variant {
	type jobRef struct {
		ID   uint32
		Path godbus.ObjectPath
	}
	type command struct {
		Path          string
		Argv          []string
		IgnoreFailure bool
	}
	all := map[string]any{"Id": name, "Version": "257", "LoadState": "loaded", "ActiveState": "active", "After": append([]string{}, p.after[name]...)}
	switch name {
	case daemonUnit:
		all["Job"] = jobRef{p.daemonJob, "/"}
	case claim.Unit:
		all["ActiveState"], all["Result"], all["Job"], all["Slice"], all["ControlGroup"] = p.active, p.result, jobRef{p.job, "/"}, p.slice(), p.cgroup
		if p.main != nil {
			all["MainPID"] = uint32(p.main.Process.Pid)
		}
		if p.loaded != "" {
			all["DropInPaths"] = []string{dropInOf(name)}
		}
		if argv := strings.Fields(strings.ReplaceAll(p.setting("ExecCondition"), `"`, "")); len(argv) > 0 && !p.laterCondition {
			all["ExecCondition"] = []command{{Path: argv[0], Argv: argv}}
		}
	}
	maps.Copy(all, p.overrides[name])
	out := map[string]godbus.Variant{}
	for key, v := range all {
		out[key] = godbus.MakeVariant(v)
	}
	return out
}

// start begins a start job.
func (p *peer) start() {
	if p.beforeStart != nil {
		p.beforeStart()
	}
	p.starts++
	p.lastJob++
	p.job, p.stopping, p.active, p.cgroup = p.lastJob, false, "activating", "/"+p.slice()+"/"+claim.Unit
	if p.slice() == claim.Slice {
		p.populate(1)
	}
	if p.noMain {
		return
	}
	p.main = exec.Command("sleep", "300")
	if err := p.main.Start(); err != nil {
		p.t.Error(err)
	}
}

// finish completes the job.
func (p *peer) finish() {
	p.active = "active"
	if p.stopping {
		p.active = "inactive"
		if !p.ignoresStop {
			p.kill()
			p.cgroup = ""
		}
	}
	p.announce(p.job)
	p.job = 0
}

func (p *peer) announce(job uint32) {
	for _, c := range p.conns {
		send(c, godbus.TypeSignal, map[godbus.HeaderField]any{godbus.FieldPath: godbus.ObjectPath("/org/freedesktop/systemd1"),
			godbus.FieldInterface: "org.freedesktop.systemd1.Manager", godbus.FieldMember: "JobRemoved"}, job, jobPath(job), "", "done")
	}
}

func (p *peer) kill() {
	p.populate(0)
	if p.main != nil {
		p.main.Process.Kill()
		p.main.Wait()
		p.main = nil
	}
}

// reexec closes all connections, as systemctl daemon-reexec does. Jobs survive.
func (p *peer) reexec() {
	for _, c := range p.conns {
		c.Close()
	}
	p.conns = nil
}
