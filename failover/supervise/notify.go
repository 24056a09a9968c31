package supervise

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/rt"
)

// notifySocket is the receiving end of sd_notify(3). It is a file in the runtime directory, as systemd's own, because a
// program in a network namespace of its own reaches no abstract socket of ours (network_namespaces(7)).
type notifySocket struct {
	name string // as in NOTIFY_SOCKET
	conn *net.UnixConn
}

// notifyDir is the daemon's runtime directory, which everybody may enter and only root may write to. Tests replace it.
var notifyDir = "/run/hanode"

func listenNotify() (*notifySocket, error) {
	var b [16]byte
	rand.Read(b[:])
	name := notifyDir + "/notify-" + hex.EncodeToString(b[:])
	conn, err := listenFile(name)
	if err != nil { // not root, or a file system that takes no sockets: a program in our network namespace reaches this one
		name = "@hanode-notify-" + hex.EncodeToString(b[:])
		conn, err = net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: name})
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the notify socket: %w", err)
	}
	n := &notifySocket{name: name, conn: conn}
	raw, err := conn.SyscallConn()
	if err == nil {
		ctlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1) })
		err = errors.Join(err, ctlErr)
	}
	if err != nil {
		n.close()
		return nil, fmt.Errorf("cannot create the notify socket: %w", err)
	}
	return n, nil
}

func listenFile(name string) (*net.UnixConn, error) {
	if err := os.MkdirAll(notifyDir, 0o755); err != nil {
		return nil, err
	}
	removeAbandoned()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: name})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(name, 0o666); err != nil { // who sends is checked for each message
		conn.Close()
		os.Remove(name)
		return nil, err
	}
	return conn, nil
}

// removeAbandoned removes the sockets that killed daemons have left: nobody listens there.
func removeAbandoned() {
	names, _ := filepath.Glob(notifyDir + "/notify-*")
	for _, name := range names {
		c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Net: "unixgram", Name: name})
		if err == nil {
			c.Close()
		} else if errors.Is(err, unix.ECONNREFUSED) {
			os.Remove(name)
		}
	}
}

func (n *notifySocket) close() {
	n.conn.Close()
	if n.name[0] != '@' {
		os.Remove(n.name)
	}
}

// maxNotify bounds one message; longer ones are cut by the kernel and their last line is ignored.
const maxNotify = 4096

// maxNotifyFiles bounds the descriptors that one message may carry; the kernel closes what does not fit (unix(7)).
const maxNotifyFiles = 16

// readNotify reads messages until the socket is closed. Only members of the process's group are heard: anybody on the
// host can send to the socket.
func (p *proc) readNotify(r *run) {
	buf, oob := make([]byte, maxNotify), make([]byte, unix.CmsgSpace(unix.SizeofUcred)+unix.CmsgSpace(4*maxNotifyFiles))
	for {
		n, oobn, _, _, err := r.notify.conn.ReadMsgUnix(buf, oob)
		if err != nil {
			return // closed
		}
		pid, files := senderOf(oob[:oobn])
		if pid != r.Pid && !p.group.Has(pid) {
			closeAll(files)
			p.s.log.Warn("ignored an sd_notify message from a process outside the service", "process", p.spec.Name, "pid", pid)
			continue
		}
		msg := parseNotify(string(buf[:n]))
		at := rt.Now()
		if !p.post(func() {
			// With BARRIER=1 the sender waits until its descriptor is closed here: then the messages before have taken effect.
			// Descriptors that come with FDSTORE=1 are not kept.
			defer closeAll(files)
			if p.run != r {
				return
			}
			if msg.asks {
				r.asked = true
				p.tell(r, signalWait)
			}
			if msg.status != "" {
				p.show(func(v *ProcessState) { v.Status = msg.status })
			}
			if msg.ready && p.spec.Ready == "notify" {
				p.ready(r, at)
			}
		}) {
			closeAll(files)
		}
	}
}

// senderOf returns who sent a message, -1 if that is unknown, and the descriptors that came with it.
func senderOf(oob []byte) (pid int, files []int) {
	pid = -1
	msgs, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return pid, nil
	}
	for i := range msgs {
		if cred, err := unix.ParseUnixCredentials(&msgs[i]); err == nil {
			pid = int(cred.Pid)
		} else if fds, err := unix.ParseUnixRights(&msgs[i]); err == nil {
			files = append(files, fds...)
		}
	}
	return pid, files
}

func closeAll(files []int) {
	for _, fd := range files {
		unix.Close(fd)
	}
}

type notifyMessage struct {
	ready, asks bool
	status      string
}

// parseNotify reads the lines of a message; unknown ones are ignored, as sd_notify(3) demands.
func parseNotify(s string) notifyMessage {
	var m notifyMessage
	for line := range strings.Lines(s) {
		switch key, value, _ := strings.Cut(strings.TrimRight(line, "\n"), "="); key {
		case "READY":
			m.ready = m.ready || value == "1"
		case signalsEnv:
			m.asks = value == "1"
		case "STATUS":
			m.status = strings.ToValidUTF8(value[:min(len(value), 256)], "")
		}
	}
	return m
}

// What a program says of itself by other ways than sd_notify: the library for replicated memory.

// Process is the name of the process to which a pid belongs; "": none of this service.
func (s *Supervisor) Process(pid int) string {
	for _, p := range s.procs {
		if p.state().PID == pid || p.group != nil && p.group.Has(pid) {
			return p.spec.Name
		}
	}
	return ""
}

// Begun is when the program of a process was started last, or ended; 0: there is no such process.
func (s *Supervisor) Begun(process string) cluster.Instant {
	for _, p := range s.procs {
		if p.spec.Name == process {
			return p.state().Since
		}
	}
	return 0
}

// SaidReady takes the word of a process that it has taken its role: as READY=1, for ready = "notify".
func (s *Supervisor) SaidReady(process string) {
	at := rt.Now()
	s.with(process, func(p *proc) {
		if p.run != nil && p.spec.Ready == "notify" {
			p.ready(p.run, at)
		}
	})
}

// SaidFailed takes the word of a process that it cannot go on. It is ended, and what follows is what on_failure says of one that ended by itself.
func (s *Supervisor) SaidFailed(process, why string) {
	s.with(process, func(p *proc) {
		if p.run != nil && p.want && p.run.failed == "" {
			p.run.failed = "it reported a fatal error: " + why
			p.group.Kill()
		}
	})
}

// with runs f in the actor of a process.
func (s *Supervisor) with(process string, f func(*proc)) {
	for _, p := range s.procs {
		if p.spec.Name == process {
			p.post(func() { f(p) })
		}
	}
}
