package launch

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/rt"
)

// A nursery is a process of ours that stays and starts programs for the daemon. The exec step costs 10 ms of a processor each time, because it begins as the whole
// daemon does; the nursery has done that once. It has no locked memory, and so forks quickly.
//
// What it bears are children of the daemon (CLONE_PARENT): the daemon waits for them, and they live on when the nursery ends. Without one, or for what does not fit
// into a message, programs start through the exec step.
//
// On a busy machine each step of a start would wait for a processor for as long as everything else is given one, and a takeover for hundreds of these. So the nursery has the lowest
// real-time priority, below that of the daemon, where that is allowed; what it bears leaves the class just before it becomes the program.
type nursery struct {
	conn *net.UnixConn
	gone chan struct{} // closed when it takes no more orders
	pid  int

	mu      sync.Mutex
	seq     uint32
	waiting map[uint32]chan born
}

// born is the answer to an order: three numbers of four bytes.
type born struct {
	Seq   uint32
	Pid   int
	Errno syscall.Errno
}

const bornSize = 12

func (a born) encode() []byte {
	b := binary.NativeEndian.AppendUint32(make([]byte, 0, bornSize), a.Seq)
	return binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(b, uint32(a.Pid)), uint32(a.Errno))
}

func decodeBorn(b []byte) born {
	return born{binary.NativeEndian.Uint32(b), int(binary.NativeEndian.Uint32(b[4:])), syscall.Errno(binary.NativeEndian.Uint32(b[8:]))}
}

// order is what the nursery is told. Arguments and environment follow, each ended by a zero.
type order struct {
	step
	Seq    uint32 `json:"seq"`
	Args   int    `json:"args"`
	Cgroup bool   `json:"cgroup,omitempty"` // the last descriptor is that of the group to be born into
}

const (
	maxOrder   = 128 << 10       // bytes; what is longer goes through the exec step
	maxBearing = 5 * time.Second // after that the nursery counts as gone
	stay       = "--stay"        // the argument by which the exec step is the nursery
)

// present is the nursery of this process; nil: there is none.
var present atomic.Pointer[nursery]

// KeepNursery has a nursery, and starts another one when it ends, until ctx does. Programs start without it, too, only slower.
func KeepNursery(ctx context.Context, log *slog.Logger) error {
	return keepNursery(ctx, log, 10*time.Second)
}

func keepNursery(ctx context.Context, log *slog.Logger, pause time.Duration) error {
	for ctx.Err() == nil {
		next := time.After(pause) // one that ends after longer than that has its successor at once
		n, err := openNursery()
		if err != nil {
			log.Warn("the fork server is unavailable; starting programs without it uses more CPU", "err", err)
		} else {
			present.Store(n)
			select {
			case <-ctx.Done():
			case <-n.gone:
				log.Warn("the fork server exited; restarting it")
			}
			present.CompareAndSwap(n, nil)
			n.conn.Close()
			<-n.gone
		}
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
	return nil
}

// execOrReap is Exec, but leaves no process behind after an error.
func (r *Running) execOrReap(limit time.Duration) error {
	err := r.Exec(limit)
	if err != nil {
		_ = r.Signal(syscall.SIGKILL) // it may be hanging
		_, _ = r.Wait()
	}
	return err
}

func openNursery() (*nursery, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	theirs, ours := os.NewFile(uintptr(fds[1]), "nursery"), os.NewFile(uintptr(fds[0]), "nursery")
	defer theirs.Close()
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	n := &nursery{conn: conn.(*net.UnixConn), gone: make(chan struct{}), waiting: map[uint32]chan born{}}
	_ = n.conn.SetWriteBuffer(4 * maxOrder)
	// Through the exec step, which takes off what the daemon has. It stays in the daemon's own cgroup, as whoever bears into others must (see internal/base/cgroup).
	r, err := Start(Program{Argv: []string{self, Subcommand, stay}, Env: []string{"PATH=" + DefaultPath}, Stderr: os.Stderr, Files: []*os.File{theirs}})
	if err == nil {
		err = r.execOrReap(execLimit)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("cannot start the fork server: %w", err)
	}
	n.pid = r.Pid
	ended := make(chan struct{})
	go func() {
		_, _ = r.Wait()
		_ = n.conn.CloseRead() // a program that froze at its birth holds the other end
		close(ended)
	}()
	go func() {
		n.listen()
		_ = r.Signal(syscall.SIGKILL)
		<-ended
		close(n.gone)
	}()
	return n, nil
}

// listen hands out the answers until there are no more.
func (n *nursery) listen() {
	buf := make([]byte, 256)
	for {
		c, err := n.conn.Read(buf)
		if err != nil || c != bornSize {
			return
		}
		b := decodeBorn(buf)
		n.mu.Lock()
		w := n.waiting[b.Seq]
		delete(n.waiting, b.Seq)
		n.mu.Unlock()
		if w != nil {
			w <- b
		}
	}
}

var (
	errUnfit = errors.New("the fork server cannot start this program")
	errGone  = errors.New("the fork server exited and may or may not have started the program")
)

// bear has a program started. errUnfit: nothing was; errGone: it may have been.
func (n *nursery) bear(st step, argv, env []string, files []*os.File, cgroup int) (int, error) {
	o := order{step: st, Args: len(argv), Cgroup: cgroup >= 0}
	got := make(chan born, 1)
	n.mu.Lock()
	n.seq++
	o.Seq = n.seq
	n.waiting[o.Seq] = got
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		delete(n.waiting, o.Seq)
		n.mu.Unlock()
	}()
	head, err := json.Marshal(o)
	if err != nil {
		return 0, errUnfit
	}
	b := append(head, 0)
	for _, list := range [][]string{argv, env} {
		for _, s := range list {
			if strings.IndexByte(s, 0) >= 0 || len(b)+len(s) >= maxOrder {
				return 0, errUnfit
			}
			b = append(append(b, s...), 0)
		}
	}
	fds := make([]int, 0, len(files)+1)
	for _, f := range files {
		fds = append(fds, int(f.Fd()))
	}
	if cgroup >= 0 {
		fds = append(fds, cgroup)
	}
	_, _, err = n.conn.WriteMsgUnix(b, unix.UnixRights(fds...), nil)
	runtime.KeepAlive(files)
	if err != nil {
		return 0, errUnfit
	}
	a, err := n.answer(got)
	switch {
	case err != nil:
		return 0, err
	case a.Errno != 0:
		return 0, errUnfit
	}
	return a.Pid, nil
}

// answer waits for that to an order. What the nursery said last counts, too: a program that nobody knows of would run for ever.
func (n *nursery) answer(got <-chan born) (born, error) {
	late := time.AfterFunc(maxBearing, func() { n.conn.Close() }) // it is killed then
	defer late.Stop()
	select {
	case a := <-got:
		return a, nil
	case <-n.gone:
	case <-time.After(2 * maxBearing): // the kernel does not let it end
	}
	select {
	case a := <-got:
		return a, nil
	default:
		return born{}, errGone
	}
}

// start starts what Start has made ready. The program is born where it runs: nobody waits for its exec, so it may freeze before.
func (n *nursery) start(st step, p *Program, env []string, files []*os.File) (int, error) {
	if len(st.Caps) > 0 || st.Hostname != "" {
		return 0, errUnfit // it has one thread for all programs
	}
	cgroup := -1
	if p.Cgroup != nil {
		var err error
		if cgroup, err = p.Cgroup.Direct(p.Again); err != nil {
			return 0, errUnfit // something of the previous program is still there
		}
		if cgroup >= 0 {
			defer unix.Close(cgroup)
		}
		if err := p.limit(); err != nil {
			return 0, err
		}
	}
	return n.bear(st, p.Argv, env, files, cgroup)
}

// startAgain starts a program of which it is not known whether it runs already: not before it is sure that it does not.
func startAgain(p Program, why error) (*Running, error) {
	if p.Cgroup == nil || !p.Cgroup.Cgroups() {
		return nil, fmt.Errorf("cannot start %s: %w", p.Argv[0], why)
	}
	ctx, cancel := context.WithTimeout(context.Background(), goneLimit)
	defer cancel()
	if err := errors.Join(p.Cgroup.Kill(), p.Cgroup.WaitEmpty(ctx)); err != nil {
		return nil, fmt.Errorf("cannot start %s: %w: %w", p.Argv[0], why, err)
	}
	return Start(p)
}

// runNursery is the nursery itself. It ends with the daemon.
func runNursery() error {
	const socket = 3
	unix.CloseOnExec(socket)
	// A Go program raises its limit of open files. An exec lowers it again for the next program, one that fails as well, and what is born here gets it.
	_ = syscall.Exec("/", []string{"/"}, nil)
	if err := unix.CloseRange(1<<30, 1<<30, 0); err != nil {
		return os.NewSyscallError("close_range", err) // older than Linux 5.9
	}
	if err := unix.SetNonblock(socket, true); err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	conn, err := os.NewFile(socket, "nursery").SyscallConn()
	if err != nil {
		return err
	}
	_ = rt.Hurry(1)      // where it is refused, starts wait for a processor like everybody else
	debug.FreeOSMemory() // each birth copies the tables of what is in memory
	buf, oob := make([]byte, maxOrder+4096), make([]byte, unix.CmsgSpace(4*64))
	for first := true; ; first = false {
		m, err := receive(conn, buf, oob)
		if err != nil || m.size == 0 {
			return err
		}
		if first {
			_ = rt.Hurry(1) // the rt.Calm of a delayed daemon may have come after the call above
		}
		fds := received(oob[:m.control])
		a := born{Errno: syscall.E2BIG}
		if m.flags&(unix.MSG_TRUNC|unix.MSG_CTRUNC) == 0 {
			a = obey(string(buf[:m.size]), fds)
		}
		for _, fd := range fds {
			closeRaw(fd)
		}
		if err := answer(conn, a.encode()); err != nil {
			return err
		}
	}
}

// The system calls of the nursery do not block, and are made without telling the Go scheduler: an announced one wakes up the runtime's monitor thread, which then
// looks around every 20 µs for a while. That took as much of the processor as the birth.

func closeRaw(fd int) { syscall.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

// message is what came with an order.
type message struct{ size, control, flags int }

func receive(conn syscall.RawConn, buf, oob []byte) (m message, err error) {
	var e syscall.Errno
	iov := unix.Iovec{Base: &buf[0]}
	iov.SetLen(len(buf))
	err = conn.Read(func(fd uintptr) bool {
		h := unix.Msghdr{Iov: &iov, Control: &oob[0]}
		h.SetIovlen(1)
		h.SetControllen(len(oob))
		for e = unix.EINTR; e == unix.EINTR; {
			var n uintptr
			n, _, e = syscall.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&h)), unix.MSG_CMSG_CLOEXEC|unix.MSG_DONTWAIT)
			m.size = int(n)
		}
		m.control, m.flags = int(h.Controllen), int(h.Flags)
		return e != unix.EAGAIN
	})
	if err == nil && e != 0 {
		err = os.NewSyscallError("recvmsg", e)
	}
	return m, err
}

func answer(conn syscall.RawConn, b []byte) error {
	var e syscall.Errno
	err := conn.Write(func(fd uintptr) bool {
		for e = unix.EINTR; e == unix.EINTR; {
			_, _, e = syscall.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		}
		return e != unix.EAGAIN
	})
	if err == nil && e != 0 {
		err = os.NewSyscallError("write", e)
	}
	return err
}

func received(oob []byte) (fds []int) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil
	}
	for i := range messages {
		if got, err := unix.ParseUnixRights(&messages[i]); err == nil {
			fds = append(fds, got...)
		}
	}
	return fds
}

// obey carries out one order.
func obey(text string, fds []int) born {
	head, rest, _ := strings.Cut(text, "\x00")
	var o order
	if err := json.Unmarshal([]byte(head), &o); err != nil {
		return born{Errno: syscall.EBADMSG}
	}
	words := strings.Split(strings.TrimSuffix(rest, "\x00"), "\x00")
	if o.Args < 1 || o.Args > len(words) || len(fds) < 4 {
		return born{Seq: o.Seq, Errno: syscall.EBADMSG}
	}
	b := &birth{status: int32(o.Status), own: o.Status, cred: o.Cred, groups: o.Groups, uid: o.UID, gid: o.GID, umask: uintptr(o.Umask), noNewPrivs: o.NoNewPrivs}
	b.clone.flags = unix.CLONE_PARENT | unix.CLONE_CLEAR_SIGHAND
	if o.Cgroup {
		b.clone.flags |= unix.CLONE_INTO_CGROUP
		b.clone.cgroup = uint64(fds[len(fds)-1])
		fds = fds[:len(fds)-1]
	}
	if o.FilesMax > 0 {
		b.limited, b.limit = true, syscall.Rlimit{Cur: uint64(o.FilesMax), Max: uint64(o.FilesMax)}
	}
	b.keep = o.Cred && os.Getuid() == int(o.UID) && setgroupsDenied()
	const above = 64 // more than a program is ever given
	for _, fd := range fds {
		high, _, e := syscall.RawSyscall(unix.SYS_FCNTL, uintptr(fd), unix.F_DUPFD_CLOEXEC, above)
		if e != 0 {
			return born{Seq: o.Seq, Errno: syscall.EMFILE}
		}
		defer closeRaw(int(high))
		b.files = append(b.files, int32(high))
	}
	argv, env := words[:o.Args], words[o.Args:]
	b.dir, b.argv, b.env = pointer(o.Dir), pointers(argv), pointers(env)
	for _, p := range candidates(argv[0], env) {
		b.paths = append(b.paths, pointer(p))
	}
	pid, e := bear(b)
	runtime.KeepAlive(b)
	return born{Seq: o.Seq, Pid: pid, Errno: e}
}

func pointer(s string) *byte { return &append([]byte(s), 0)[0] }

func pointers(list []string) []*byte {
	out := make([]*byte, 0, len(list)+1)
	for _, s := range list {
		out = append(out, pointer(s))
	}
	return append(out, nil)
}

// whyNot puts the word of a process that did not become the program into those of the exec step.
func whyNot(b []byte, p *Program) error {
	if len(b) < 4 {
		return errors.New("the program did not start")
	}
	e := syscall.Errno(int(b[2]) | int(b[3])<<8)
	switch b[1] {
	case stepLimit:
		return filesRefused(p.FilesMax, e)
	case stepGroups:
		return fmt.Errorf("cannot set the supplementary groups of user %s: %w", p.User, e)
	case stepGroup:
		return fmt.Errorf("cannot switch to the group of user %s: %w", p.User, e)
	case stepUser:
		return fmt.Errorf("cannot switch to user %s: %w", p.User, e)
	case stepNoNewPrivs:
		return fmt.Errorf("cannot set no_new_privileges: %w", e)
	case stepDir:
		return fmt.Errorf("cannot change to the working directory (dir): %w", &os.PathError{Op: "chdir", Path: p.Dir, Err: e})
	case stepExec:
		if name := p.Argv[0]; name[0] == '/' || !strings.Contains(name, "/") {
			if _, err := LookPath(name, p.Env); err != nil {
				return err
			}
		}
		return fmt.Errorf("cannot execute %s: %w", p.Argv[0], e)
	}
	return fmt.Errorf("cannot set up the process for %s: %w", p.Argv[0], e)
}
