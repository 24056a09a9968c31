package memory

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/memory/image"
	"github.com/hanode/hanode/replication/memory/socket"
	"github.com/hanode/hanode/replication/memory/store"
	"github.com/hanode/hanode/replication/memory/wire"
)

// Peer is the process at the other end of the socket, as the kernel says.
type Peer struct {
	PID      int
	UID, GID uint32
	Cgroup   string // of the unified hierarchy
}

// maxSessions bounds the applications of one service, maxStrangers the processes that are being turned away, and maxPending what one application may have under way.
const (
	maxSessions  = 128
	maxStrangers = 8
	maxPending   = 1024
)

// AppConn carries the messages of one application, and the descriptors that go with them.
type AppConn interface {
	ReadMsg(b, oob []byte) (n, oobn, flags int, err error)
	WriteMsg(b, oob []byte) error
	Close() error
}

// Attach serves an application inside this process, without an admission check. Tests in simulated
// time use it, because that time stops while a goroutine waits on a socket.
func (s *Server) Attach(conn AppConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		conn.Close()
		return
	}
	c := &session{s: s, conn: conn, peer: Peer{PID: os.Getpid()}, open: map[uint32]*opened{}}
	s.sessions[c] = true
	s.wg.Go(c.run)
}

// session is one application's connection.
type session struct {
	s    *Server
	conn AppConn
	peer Peer
	why  *refused // it is none of the service's: that is what it hears, and it takes nobody's place
	met  bool     // it has said hello (s.mu, as what)
	what uint16   // the flags of that
	wmu  sync.Mutex
	out  []byte
	open map[uint32]*opened // the reader's own

	box       *socket.Mailbox // nil: none; the reader changes it, with wmu held
	poller    socket.Poller
	byMailbox bool // the last request that was polled for arrived there
}

// opened is a region of an application.
type opened struct {
	r      *region
	live   *os.File // the application's memory
	stage  *os.File // where it puts checkpoints
	size   uint64   // of live, in bytes as the application asked
	layout uint32
	stale  blocks // r.mu: those of live that differ from the image (standby)
	own    bool   // live was brought along, and nobody has compared it with the image
}

// release ends the application's view of the images.
func (o *opened) release() {
	o.r.mu.Lock()
	if o.r.view == o {
		o.r.view = nil
	}
	o.r.mu.Unlock()
}

func (s *Server) accept(ln net.Listener) {
	for {
		accepted, err := ln.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				s.log.Warn("cannot accept connections on the application socket", "err", err)
			}
			return
		}
		conn, err := socket.Take(accepted.(*net.UnixConn))
		if err == nil {
			err = conn.SetWriteDeadline(time.Now().Add(time.Second))
		}
		if err != nil {
			s.log.Warn("cannot set up an application connection", "err", err)
			continue
		}
		c := &session{s: s, conn: socket.NewEager(conn), open: map[uint32]*opened{}}
		most := maxSessions
		if err := c.admit(conn); err != nil {
			c.why, most = &refused{wire.Foreign, err.Error()}, maxStrangers
			conn.SetReadDeadline(time.Now().Add(time.Second))
		}
		s.mu.Lock()
		n := 0
		for o := range s.sessions {
			if (o.why == nil) == (c.why == nil) {
				n++
			}
		}
		full := n >= most || s.closed
		if !full {
			s.sessions[c] = true
		}
		s.mu.Unlock()
		if full {
			if c.why == nil {
				c.why = refuse(wire.Busy, "service %s has reached the limit of %d application connections", s.cfg.Service, maxSessions)
			}
			c.answer(&wire.App{Kind: wire.Hello}, c.why)
			conn.Close()
			continue
		}
		s.wg.Go(c.run)
	}
}

func (c *session) run() {
	defer c.end()
	buf, oob := make([]byte, wire.MaxApp+1), make([]byte, 128)
	greeted := false
	for {
		n, oobn, flags, err := c.next(buf, oob)
		if err != nil || n == 0 {
			return
		}
		fd := received(oob[:oobn])
		var m wire.App
		if flags&unix.MSG_TRUNC != 0 || n > wire.MaxApp {
			err = fmt.Errorf("the message is larger than %d bytes", wire.MaxApp)
		} else {
			err = wire.ParseApp(buf[:n], &m)
		}
		if err == nil && (m.Kind == wire.Hello) == greeted {
			err = errors.New("the hello message must be the first message and must be sent only once")
		}
		if err != nil {
			closeFD(fd)
			c.answer(&m, refuse(wire.Invalid, "service %s: %v; closing the connection without making changes", c.s.cfg.Service, err))
			return
		}
		if !greeted { // the question was read first: the answer would be lost otherwise
			if c.why != nil {
				closeFD(fd)
				c.s.log.Warn("rejected a connection from a process", "pid", c.peer.PID, "uid", c.peer.UID, "err", c.why)
				c.answer(&m, c.why)
				return
			}
			greeted = true
		}
		if err := c.serve(&m, fd); err != nil {
			c.answer(&m, err)
		}
	}
}

func (c *session) admit(conn *socket.Conn) error {
	var cred *unix.Ucred
	var err error
	if e := conn.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); e != nil || err != nil {
		return errors.Join(e, err)
	}
	c.peer = Peer{PID: int(cred.Pid), UID: cred.Uid, GID: cred.Gid}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", cred.Pid))
	if err != nil {
		return fmt.Errorf("cannot inspect process %d: %w", cred.Pid, err)
	}
	for _, line := range strings.Split(string(b), "\n") {
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			c.peer.Cgroup = path
		}
	}
	if c.s.cfg.Admit != nil {
		return c.s.cfg.Admit(c.peer)
	}
	if uid := os.Geteuid(); int(c.peer.UID) != uid {
		return fmt.Errorf("process %d of user %d may not use the memory of service %s: run it as user %d", c.peer.PID, c.peer.UID, c.s.cfg.Service, uid)
	}
	return nil
}

// OfService admits the processes in the service's cgroup (a path of the unified hierarchy; "" = any) of the given users (nil = any).
func OfService(service, cgroup string, uids []uint32) func(Peer) error {
	return func(p Peer) error {
		if cgroup != "" && p.Cgroup != cgroup && !strings.HasPrefix(p.Cgroup, strings.TrimSuffix(cgroup, "/")+"/") {
			return fmt.Errorf("process %d does not belong to service %s: its cgroup %q is not under %q; start it as a process of the service", p.PID, service, p.Cgroup, cgroup)
		}
		if uids != nil && !slices.Contains(uids, p.UID) {
			return fmt.Errorf("process %d of user %d may not use the memory of service %s, whose processes run as user %v", p.PID, p.UID, service, uids)
		}
		return nil
	}
}

func received(oob []byte) int {
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return -1
	}
	keep := -1
	for i := range msgs {
		fds, err := unix.ParseUnixRights(&msgs[i])
		if err != nil {
			continue
		}
		for _, fd := range fds {
			unix.CloseOnExec(fd)
			if keep < 0 {
				keep = fd
			} else {
				unix.Close(fd)
			}
		}
	}
	return keep
}

func closeFD(fd int) {
	if fd >= 0 {
		unix.Close(fd)
	}
}

// send writes one message; an application that does not read for a second is cut off.
func (c *session) send(m *wire.App, files ...*os.File) {
	c.wmu.Lock()
	defer c.wmu.Unlock()
	c.out = wire.AppendApp(c.out[:0], m)
	var oob []byte
	if len(files) > 0 {
		fds := make([]int, len(files))
		for i, f := range files {
			fds[i] = int(f.Fd())
		}
		oob = unix.UnixRights(fds...)
	}
	if err := c.conn.WriteMsg(c.out, oob); err != nil {
		c.conn.Close()
	}
}

// answer answers m with err.
func (c *session) answer(m *wire.App, err error) {
	var r *refused
	status := wire.Broken
	if errors.As(err, &r) {
		status = r.status
	} else if store.Lacks(err) > 0 {
		status = wire.TooBig
	}
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: m.Region, Status: status, Body: []byte(err.Error())})
}

func (c *session) tellRole() {
	s := c.s
	s.mu.Lock()
	m := wire.App{Kind: wire.Role, Flags: s.role, Value: uint64(s.epoch())}
	quiet := !c.met || c.what == wire.HelloQuestions
	s.mu.Unlock()
	if !quiet {
		c.send(&m)
	}
}

// ears are the connections on which the owner of a region is told of images (s.mu).
func (c *session) ears() (out []*session) {
	if c.what != wire.HelloQuestions {
		return []*session{c}
	}
	for o := range c.s.sessions {
		if o.what == wire.HelloNotices && o.peer.PID == c.peer.PID {
			out = append(out, o)
		}
	}
	return out
}

// epoch is the epoch that applications are told (s.mu).
func (s *Server) epoch() cluster.Epoch { return s.act.Facts().Epoch }

// end is the end of the connection: the application's regions are free again. What it had sent completely is an image like any other.
func (c *session) end() {
	c.conn.Close()
	c.closeMailbox()
	s := c.s
	for _, o := range c.open {
		c.drop(o)
	}
	s.mu.Lock()
	delete(s.sessions, c)
	s.mu.Unlock()
}

func (c *session) drop(o *opened) {
	c.s.mu.Lock()
	o.r.owner = nil
	c.s.mu.Unlock()
	o.release()
	o.live.Close()
	o.stage.Close()
	delete(c.open, o.r.no)
}

func (c *session) serve(m *wire.App, fd int) error {
	if m.Kind != wire.Open {
		closeFD(fd)
	}
	switch m.Kind {
	case wire.Hello:
		return c.hello(m)
	case wire.Open:
		return c.opens(m, fd)
	case wire.Checkpoint:
		return c.checkpoint(m)
	case wire.Mailbox:
		return c.openMailbox(m)
	case wire.Heartbeat, wire.Fail:
		return c.health(m)
	case wire.Ready:
		if f := c.s.cfg.Events.Ready; f != nil {
			peer, e := c.peer, cluster.Epoch(m.Value)
			c.s.mu.Lock()
			c.s.event(func() { f(peer, e) })
			c.s.mu.Unlock()
		}
		c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID})
		return nil
	}
	o := c.open[m.Region]
	if o == nil {
		return refuse(wire.Unknown, "service %s: region %d is not open on this connection", c.s.cfg.Service, m.Region)
	}
	switch m.Kind {
	case wire.Append:
		return c.append(m, o)
	case wire.Grow:
		return c.grow(m, o)
	case wire.Take:
		return c.take(m, o)
	case wire.Replay:
		return c.replay(m, o)
	case wire.Close:
		c.drop(o)
		c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: m.Region})
		return nil
	}
	return refuse(wire.Invalid, "service %s: this version does not support request type %d", c.s.cfg.Service, m.Kind)
}

func (c *session) hello(m *wire.App) error {
	s := c.s
	if m.Value != wire.Version {
		return refuse(wire.Invalid, "service %s: the library uses protocol version %d, but the server uses version %d; use the library that matches the server", s.cfg.Service, m.Value, wire.Version)
	}
	s.mu.Lock()
	c.met, c.what = true, m.Flags
	a := wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Flags: s.role, Value: uint64(s.epoch()), Body: []byte(s.cfg.Service)}
	s.mu.Unlock()
	if s.cfg.Page != nil {
		c.send(&a, s.cfg.Page)
		return nil
	}
	c.send(&a)
	return nil
}

func (c *session) health(m *wire.App) error {
	text, healthy := string(m.Body), m.Kind == wire.Heartbeat
	if f := c.s.cfg.Events.Health; f != nil {
		c.s.mu.Lock()
		c.s.event(func() { f(c.peer, healthy, text) })
		c.s.mu.Unlock()
	}
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID})
	return nil
}

// opens gives a region to the application: memory with the newest image in it, and staging memory.
func (c *session) opens(m *wire.App, fd int) error {
	s := c.s
	var ask wire.Opening
	if err := ask.Parse(m.Body); err != nil {
		closeFD(fd)
		return refuse(wire.Invalid, "service %s: %v", s.cfg.Service, err)
	}
	r := s.regions[ask.Name]
	if r == nil {
		closeFD(fd)
		return refuse(wire.Unknown, "region %q is not in the spec of service %s: add memory %q { size = … }", ask.Name, s.cfg.Service, ask.Name)
	}
	if (ask.Flags&wire.OpenBring != 0) != (fd >= 0) {
		closeFD(fd)
		return refuse(wire.Invalid, "region %s: a memory descriptor must be sent if and only if the corresponding flag is set", ask.Name)
	}
	if err := c.claim(r); err != nil {
		closeFD(fd)
		return err
	}
	o, err := c.openAs(r, &ask, m.Value, fd)
	if err != nil {
		s.mu.Lock()
		r.owner = nil
		s.mu.Unlock()
		return err
	}
	c.open[r.no] = o
	r.mu.Lock()
	info := s.info(o)
	r.mu.Unlock()
	c.send(&wire.App{Kind: m.Kind | wire.Answer, ID: m.ID, Region: r.no, Value: info.Number, Body: info.Append(nil)}, o.live, o.stage)
	return nil
}

func (c *session) claim(r *region) error {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for end := time.Now().Add(time.Second); r.owner != nil && r.owner != c && !lives(r.owner.peer.PID) && time.Now().Before(end); { // its connection is about to end
		s.await(10 * time.Millisecond)
	}
	switch {
	case r.owner == c:
		return refuse(wire.Busy, "region %s is already open on this connection", r.spec.Name)
	case r.owner != nil:
		return refuse(wire.Busy, "region %s is in use by process %d: stop that process first, or define a separate region for this one in the spec", r.spec.Name, r.owner.peer.PID)
	}
	r.owner, r.begun = c, time.Now()
	return nil
}

// await waits for a change, or until d is over (s.mu is held).
func (s *Server) await(d time.Duration) {
	t := time.AfterFunc(d, func() {
		s.mu.Lock() // not before the waiting has begun
		defer s.mu.Unlock()
		s.changed.Broadcast()
	})
	defer t.Stop()
	s.changed.Wait()
}

// lives says whether a process is there and has not ended.
func lives(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b), ") ") // proc_pid_stat(5): pid (comm) state
	return !strings.HasPrefix(rest, "Z") && !strings.HasPrefix(rest, "X")
}

func (c *session) openAs(r *region, ask *wire.Opening, size uint64, fd int) (o *opened, err error) {
	s := c.s
	o = &opened{r: r, layout: ask.Layout, size: size}
	defer func() {
		if err != nil {
			o.release()
			for _, f := range []*os.File{o.live, o.stage} {
				if f != nil {
					f.Close()
				}
			}
		}
	}()
	if fd >= 0 {
		o.live = os.NewFile(uintptr(fd), "region "+r.spec.Name)
	}
	if err := image.CheckSize(r.spec.Name, size, r.spec.Size); err != nil {
		return o, refuse(wire.TooBig, "%v", err)
	}
	if err := s.settled(c, r); err != nil {
		return o, err
	}
	if err := s.prepare(r, o, ask); err != nil {
		return o, err
	}
	if o.stage, err = s.staging(r, o.size); err != nil {
		return o, err
	}
	if o.live == nil {
		if o.live, err = memfd("region "+r.spec.Name, o.size); err != nil {
			return o, err
		}
	} else if err := bring(o.live, o.size); err != nil {
		return o, refuse(wire.Invalid, "region %s: %v", r.spec.Name, err)
	}
	if ask.Flags&wire.OpenBring != 0 && s.isActive() {
		o.own = true // what was active goes on with it, and its next checkpoint is of all blocks; what was standby asks for the image
		return o, nil
	}
	return o, o.show(true)
}

func (s *Server) isActive() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.role == wire.Active
}

// settled waits until nothing of the region is under way: nobody sees an image that the standby may not hold (D3).
func (s *Server) settled(c *session, r *region) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	deadline := time.Now().Add(10 * time.Second)
	for {
		under := false
		for _, f := range s.flights {
			for _, fr := range f.regs {
				under = under || fr == r
			}
		}
		switch {
		case !under:
			return nil
		case s.closed:
			return refuse(wire.Ended, "the memory server is shutting down")
		case time.Now().After(deadline):
			return refuse(wire.Busy, "region %s: the standby has not acknowledged the last checkpoint within 10 s; see hanode status", r.spec.Name)
		}
		s.await(100 * time.Millisecond)
	}
}

// info describes a region to its application (r.mu is held).
func (s *Server) info(o *opened) wire.Info {
	h := o.r.img.Head()
	s.mu.Lock()
	age := time.Since(o.r.since)
	s.mu.Unlock()
	i := wire.Info{Epoch: uint64(h.Epoch), Gen: uint64(h.Gen), Number: h.Number, AgeNs: uint64(age), Size: o.size, Max: o.r.spec.Size, Stage: store.BufferSize(o.r.spec.Size),
		LogSeq: h.LogSeq, LastSeq: o.r.img.Log().Last(), EveryNs: uint64(o.r.spec.Every), Layout: h.Layout, Mode: 1}
	switch o.r.spec.Checkpoint {
	case "timed":
		i.Mode = 2
	case "async":
		i.Mode = 3
	}
	return i
}
