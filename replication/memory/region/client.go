// Package region replicates an application's memory to the standby of a hanode service. When a checkpoint returns, the contents
// of the region are in the standby's memory and survive a failover.
//
//	app, err := region.Dial("")                                    // uses the socket in HANODE_MEMORY
//	calls, err := app.Open("calls", region.Options{Size: 1 << 20}) // contains the latest checkpoint
//	epoch, err := app.WaitActive(ctx)                              // a hot standby blocks here until it is promoted
//	for req := range requests {
//		calls.Update(func(b []byte) { apply(b, req) })
//		if err := calls.Checkpoint(); err != nil { ... } // returns when the standby has the change
//		answer(req)
//	}
//
// An image is the content of a region at a checkpoint. A checkpoint is replicated when every in-sync node has its image.
//
// # Rules for callers
//
//   - Write to a region only inside [Region.Update], or only from the goroutine that creates its checkpoints. A write that
//     runs concurrently with a checkpoint may or may not be included in it.
//   - Reply to a client only after the checkpoint that contains its change has returned.
//   - Call [App.MayAct] before any action that must not happen twice.
//   - Do not write to a region on a standby.
//   - Do not store Go pointers in a region. They are meaningless in another process.
//
// # How it works
//
// By default the kernel tracks changed pages, using userfaultfd with asynchronous write protection and PAGEMAP_SCAN (Linux 6.7
// or later). Alternatively, the application declares the ranges that it writes, or the library compares the region with the
// previous checkpoint. See [Tracking].
//
// An image is always consistent. Checkpoint waits for a running Update, then collects, write-protects and copies the changed
// pages before the next Update starts. The standby uses an image only after all of it has arrived.
package region

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/boottime"
	"github.com/hanode/hanode/internal/base/page"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Socket is the environment variable that contains the path of the memory server's socket.
const Socket = "HANODE_MEMORY"

// Role is the role of this process in its service.
type Role uint16

// The roles of a process.
const (
	Idle    = Role(wire.Idle)
	Standby = Role(wire.Standby)
	Active  = Role(wire.Active)
	Fenced  = Role(wire.Fenced)
)

func (r Role) String() string {
	switch r {
	case Idle:
		return "idle"
	case Standby:
		return "standby"
	case Active:
		return "active"
	case Fenced:
		return "fenced"
	}
	return fmt.Sprintf("role(%d)", uint16(r))
}

// App is a connection to the memory server of a service. It is safe for concurrent use.
type App struct {
	path, service string
	page          *page.Reader

	line   *line
	ear    *net.UnixConn
	wmu    sync.Mutex
	out    []byte
	nextID atomic.Uint64
	acting atomic.Bool // active, and every region has the newest image

	mu      sync.Mutex
	role    Role
	epoch   uint64
	was     Role  // what it was when the connection was lost
	err     error // why the connection is away
	closed  bool
	asked   map[uint64]question
	regions []*Region
	early   map[uint32]bool // regions of which an image was told before Open had returned
	changed chan struct{}   // closed and replaced at each change of role, epoch or err
	onRole  func(Role, uint64)
	notices chan notice // from the reader to the keeper
	done    chan struct{}
	wg      sync.WaitGroup
}

// notice is one that came on a connection; without one, it wakes the keeper.
type notice struct {
	l *line
	m wire.App
}

// question is what waits for an answer. done is called first, by whoever reads it; it must not wait.
type question struct {
	ch   chan reply
	done func(err error)
}

func (q question) answer(r reply) {
	if q.done != nil {
		err := r.err
		if err == nil && r.m.Status != wire.OK {
			err = &answerError{r.m.Status, ""}
		}
		q.done(err)
	}
	q.ch <- r
}

type reply struct {
	m   wire.App
	fds []int
	err error
}

// Dial connects to the memory server at path. If path is empty, it uses HANODE_MEMORY.
func Dial(path string) (*App, error) {
	if path == "" {
		if path = os.Getenv(Socket); path == "" {
			return nil, fmt.Errorf("%s is not set: run this program as a process of a service with a memory block, or specify the socket path", Socket)
		}
	}
	a := &App{path: path, asked: map[uint64]question{}, early: map[uint32]bool{}, changed: make(chan struct{}), notices: make(chan notice, 64), done: make(chan struct{})}
	role, epoch, err := a.connect()
	if err != nil {
		return nil, err
	}
	a.setRole(role, epoch)
	a.wg.Go(a.keep)
	return a, nil
}

// connect makes the connections, one for questions and one for notices, and returns what the server says that this process is.
func (a *App) connect() (Role, uint64, error) {
	conn, first, err := a.greet(wire.HelloQuestions)
	if err != nil {
		return Idle, 0, err
	}
	l, err := newLine(conn)
	if err != nil {
		return Idle, 0, fmt.Errorf("cannot connect to the memory server: %w", err)
	}
	ear, r, err := a.greet(wire.HelloNotices) // a notice that is quicker than the answer says the role too
	if err != nil {
		l.conn.Close()
		l.box.close()
		return Idle, 0, err
	}
	a.mu.Lock()
	a.line, a.ear, a.service, a.err = l, ear, string(first.m.Body), nil
	a.mu.Unlock()
	a.wg.Go(func() { a.listen(l, ear) })
	a.wg.Go(func() { a.drain(l) })
	return Role(r.m.Flags), r.m.Value, nil
}

// greet makes a connection and says hello; the answer has role and epoch.
func (a *App) greet(what uint16) (*net.UnixConn, reply, error) {
	conn, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: a.path, Net: "unixpacket"})
	if err != nil {
		return nil, reply{}, fmt.Errorf("cannot connect: %w: %w", ErrAway, err)
	}
	name := []byte(os.Args[0])
	b := wire.AppendApp(nil, &wire.App{Kind: wire.Hello, Flags: what, ID: 1, Value: wire.Version, Body: name[:min(len(name), 64)]})
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Write(b); err != nil {
		conn.Close()
		return nil, reply{}, fmt.Errorf("cannot connect: %w: %w", ErrAway, err)
	}
	r := receive(conn, make([]byte, wire.MaxApp))
	conn.SetDeadline(time.Time{})
	if r.err == nil && r.m.Status != wire.OK {
		r.err = &answerError{r.m.Status, string(r.m.Body)}
	}
	if r.err == nil && len(r.fds) > 0 && a.page == nil {
		a.page, r.err = page.OpenFD(r.fds[0])
	}
	for _, fd := range r.fds {
		unix.Close(fd)
	}
	if r.err != nil {
		conn.Close()
		return nil, r, fmt.Errorf("cannot connect to the memory server: %w", r.err)
	}
	return conn, r, nil
}

func receive(conn *net.UnixConn, buf []byte) reply {
	var oob [64]byte
	n, oobn, flags, _, err := conn.ReadMsgUnix(buf, oob[:])
	if err != nil {
		return reply{err: err}
	}
	return parse(buf[:n], oob[:oobn], flags)
}

// listen gives notices to the keeper until the connection ends.
func (a *App) listen(l *line, ear *net.UnixConn) {
	defer ear.Close()
	buf := make([]byte, wire.MaxApp)
	for {
		r := receive(ear, buf)
		if r.err != nil {
			a.lose(l, r.err)
			return
		}
		r.m.Body = nil
		select {
		case a.notices <- notice{l, r.m}:
		case <-a.done:
		}
	}
}

// lose notes that the connection is away; everybody who waits is told.
func (a *App) lose(l *line, err error) {
	l.conn.Close()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.line != l || a.err != nil {
		return
	}
	a.ear.Close()
	close(l.over)
	if a.err = away(a.service, err); a.role == Active {
		a.was = Active
	}
	a.acting.Store(false)
	a.role = Idle
	for id, q := range a.asked {
		delete(a.asked, id)
		q.answer(reply{err: a.err})
	}
	a.tell()
	select {
	case a.notices <- notice{}:
	default: // it looks after each that waits
	}
}

// tell wakes those who wait for a change (a.mu is held).
func (a *App) tell() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// start sends a question; the answer comes to the channel, which must have room for all of it.
func (a *App) start(m *wire.App, room int, done func(error), fds ...int) (*answers, error) {
	return a.submit(m, room, done, false, fds)
}

// submit is start. waits promises that the request is a checkpoint or a log record, and that the caller waits for the answer at once.
func (a *App) submit(m *wire.App, room int, done func(error), waits bool, fds []int) (*answers, error) {
	an := &answers{a: a, ch: make(chan reply, room)}
	m.ID = a.nextID.Add(1)
	a.mu.Lock()
	if a.err != nil || a.closed {
		defer a.mu.Unlock()
		if a.closed {
			return nil, errors.New("the connection to the memory server is closed")
		}
		return nil, a.err
	}
	a.asked[m.ID] = question{an.ch, done}
	an.l = a.line
	alone := len(a.asked) == 1 // so it cannot overtake a request on the socket
	a.mu.Unlock()
	a.wmu.Lock()
	defer a.wmu.Unlock()
	a.out = wire.AppendApp(a.out[:0], m)
	if waits && alone && an.l.box.expect(m.ID) {
		an.polled = m.ID
		if an.l.box.shared.Post(a.out) {
			return an, nil
		}
	}
	var oob []byte
	if len(fds) > 0 {
		oob = unix.UnixRights(fds...)
	}
	if err := an.l.conn.WriteMsg(a.out, oob); err != nil {
		an.l.conn.Close() // whoever reads tells all who wait
	}
	return an, nil
}

// ask sends a question and waits for its answer.
func (a *App) ask(m *wire.App, fds ...int) (reply, error) {
	an, err := a.start(m, 1, nil, fds...)
	if err != nil {
		return reply{}, err
	}
	return an.wait()
}

// keep follows the notices: takes images as a standby, and takes over.
func (a *App) keep() {
	for {
		select {
		case <-a.done:
			return
		case n := <-a.notices:
			switch {
			case n.l == nil || !a.on(n.l): // what a connection said that is over may come late
			case n.m.Kind == wire.Role:
				a.takeRole(Role(n.m.Flags), n.m.Value)
			case n.m.Kind == wire.Image:
				a.takeImage(n.m.Region)
			case n.m.Kind == wire.Save:
				for _, r := range a.all() {
					r.last()
				}
			}
			a.redial()
		}
	}
}

// on says whether there has been no other connection since this one.
func (a *App) on(l *line) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.line == l
}

// takeRole brings every region to the newest image before the process learns that it is active.
func (a *App) takeRole(role Role, epoch uint64) error {
	if role == Active && !a.acting.Load() {
		for _, r := range a.all() {
			if err := r.take(); err != nil {
				return err // the connection is away, or the role is over already
			}
		}
	}
	a.setRole(role, epoch)
	return nil
}

func (a *App) setRole(role Role, epoch uint64) {
	a.mu.Lock()
	if a.err != nil { // the connection that said so is away
		a.mu.Unlock()
		return
	}
	a.role, a.epoch = role, epoch
	a.acting.Store(role == Active)
	f := a.onRole
	a.tell()
	a.mu.Unlock()
	if f != nil {
		f(role, epoch)
	}
}

func (a *App) all() []*Region {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]*Region(nil), a.regions...)
}

func (a *App) takeImage(no uint32) {
	a.mu.Lock()
	i := slices.IndexFunc(a.regions, func(r *Region) bool { return r.no.Load() == no })
	if i < 0 { // it is being opened
		a.early[no] = true
		a.mu.Unlock()
		return
	}
	r := a.regions[i]
	a.mu.Unlock()
	if r.take() == nil && r.opt.OnImage != nil {
		r.opt.OnImage(r)
	}
}

// add notes a region that was opened. An image may have come for it before: nobody is told of the next one until it was taken.
func (a *App) add(r *Region) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.regions = append(a.regions, r)
	no, l := r.no.Load(), a.line
	if a.early[no] {
		delete(a.early, no)
		a.wg.Go(func() {
			select {
			case a.notices <- notice{l, wire.App{Kind: wire.Image, Region: no}}:
			case <-a.done:
			}
		})
	}
}

// redial connects again after the server has ended; the regions' memory is brought along.
func (a *App) redial() {
	for {
		a.mu.Lock()
		lost := a.err != nil && !a.closed
		a.mu.Unlock()
		if !lost {
			return
		}
		if a.reconnect() == nil {
			return
		}
		select {
		case <-a.done:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (a *App) reconnect() error {
	role, epoch, err := a.connect()
	if err != nil {
		a.mu.Lock()
		if a.err == nil {
			a.err = err
		}
		a.mu.Unlock()
		return err
	}
	a.mu.Lock()
	l, was := a.line, a.was
	a.role = Idle
	a.mu.Unlock()
	a.acting.Store(false)
	if was == Active && role == Standby {
		// The new server does not lead yet. What it holds may be older than this memory: it must not be shown in its place.
		err := errors.New("the restarted memory server has not been promoted yet")
		a.lose(l, err)
		return err
	}
	for _, r := range a.all() {
		if err := r.reopen(); err != nil {
			a.lose(l, err)
			return err
		}
	}
	if was == Active { // its memory is what counts
		a.setRole(role, epoch)
	} else if err := a.takeRole(role, epoch); err != nil {
		a.lose(l, err)
		return err
	}
	a.mu.Lock()
	if a.err == nil { // else it is lost again, and was noted anew
		a.was = Idle
	}
	a.mu.Unlock()
	return nil
}

// Service returns the name of the service.
func (a *App) Service() string { return a.service }

// Role returns the current role of this process and the current epoch.
func (a *App) Role() (Role, cluster.Epoch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.role, cluster.Epoch(a.epoch)
}

// OnRole registers a function that is called, on one of the library's goroutines, whenever the role or epoch changes. When it
// is called with [Active], every region contains the latest image.
func (a *App) OnRole(f func(Role, uint64)) {
	a.mu.Lock()
	a.onRole = f
	a.mu.Unlock()
}

// WaitActive blocks until this process is active and every region contains the latest image. It returns the epoch, or
// [ErrFenced] if the process has been fenced.
func (a *App) WaitActive(ctx context.Context) (cluster.Epoch, error) {
	for {
		a.mu.Lock()
		role, epoch, changed, closed := a.role, a.epoch, a.changed, a.closed
		a.mu.Unlock()
		switch {
		case closed:
			return 0, errors.New("the connection to the memory server is closed")
		case role == Active:
			return cluster.Epoch(epoch), nil
		case role == Fenced:
			return 0, fmt.Errorf("service %s: %w: fenced in epoch %d", a.service, ErrFenced, epoch)
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-changed:
		}
	}
}

// MayAct reports whether this process is active, has loaded the latest image of every region, and has an unexpired lease. It
// only reads the clock and a shared memory page and takes well under a microsecond, so call it before every action.
func (a *App) MayAct() bool {
	if !a.acting.Load() {
		return false
	}
	return a.page == nil || a.page.MayAct(boottime.Now())
}

// Ready notifies the daemon that this process has assumed its role in epoch e.
func (a *App) Ready(e cluster.Epoch) error {
	_, err := a.ask(&wire.App{Kind: wire.Ready, Value: uint64(e)})
	return err
}

// Heartbeat reports to the daemon that this process is healthy.
func (a *App) Heartbeat() error {
	_, err := a.ask(&wire.App{Kind: wire.Heartbeat})
	return err
}

// Fail reports to the daemon that this process cannot continue, and gives the reason.
func (a *App) Fail(why string) error {
	_, err := a.ask(&wire.App{Kind: wire.Fail, Body: []byte(why[:min(len(why), 1024)])})
	return err
}

// Close closes the connection and unmaps all regions. Their memory must not be accessed afterwards.
func (a *App) Close() error {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return nil
	}
	a.closed = true
	a.acting.Store(false)
	l, ear, regions := a.line, a.ear, a.regions
	a.regions = nil
	a.tell()
	a.mu.Unlock()
	close(a.done)
	a.lose(l, errors.New("connection closed"))
	ear.Close()
	a.wg.Wait()
	for _, r := range regions {
		r.unmap()
	}
	if a.page != nil {
		a.page.Close()
	}
	return nil
}
