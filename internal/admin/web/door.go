package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Door is the socket at which a shell of this machine asks for a login. There is no password anywhere: the kernel says who asks.
type Door struct {
	Path string
	Mode os.FileMode
	URL  string // of the console
	// Direct is the address that the console listens on, if a proxy serves URL.
	Direct string
	// Who says who is at the other end, or why that one may not log in.
	Who func(net.Conn) (Visitor, error)
}

type invitation struct {
	URL    string     `json:"url"`
	Direct string     `json:"direct,omitempty"`
	Error  *api.Error `json:"error,omitempty"`
}

// knockTime bounds a visit at the door.
const knockTime = 5 * time.Second

// OpenDoor makes the socket. Whoever calls serve answers at it, until its context ends.
func (s *Server) OpenDoor(d Door) (serve func(context.Context), err error) {
	if d.Path == "" {
		return nil, errors.New("XDG_RUNTIME_DIR is not set")
	}
	if c, err := net.DialTimeout("unix", d.Path, time.Second); err == nil {
		c.Close()
		return nil, errors.New("another console is already listening on " + d.Path)
	}
	// The directory belongs to the console; until its mode is right, nobody else may use the socket.
	fresh := filepath.Join(filepath.Dir(d.Path), ".new-"+filepath.Base(d.Path))
	_ = os.Remove(fresh) // there is seldom one
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: fresh, Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(fresh, d.Mode), os.Rename(fresh, d.Path)); err != nil {
		ln.Close()
		_ = os.Remove(fresh) // it may have been renamed
		return nil, err
	}
	return func(ctx context.Context) { s.answerAt(ctx, ln, d) }, nil
}

func (s *Server) answerAt(ctx context.Context, ln net.Listener, d Door) {
	defer ln.Close()
	defer os.Remove(d.Path)
	stop := context.AfterFunc(ctx, func() { ln.Close() })
	defer stop()
	for {
		c, err := ln.Accept()
		if err != nil {
			if ctx.Err() == nil {
				s.cfg.Log.Error("the login socket failed, so new logins are not possible", "socket", d.Path, "err", err)
			}
			return
		}
		_ = c.SetDeadline(time.Now().Add(knockTime)) // fails only on a connection that is gone
		s.invite(c, d)
		c.Close()
	}
}

func (s *Server) invite(c net.Conn, d Door) {
	var in invitation
	v, err := d.Who(c)
	if err != nil {
		in.Error = api.AsError(err)
		s.cfg.Log.Warn("login refused", "who", v.User, "why", err.Error())
	} else {
		path := s.Code(v)
		in.URL, in.Direct = d.URL+path, cmp.Or(d.Direct, d.URL)+path
		s.cfg.Log.Info("login link issued", "who", v.User, "role", v.Role)
	}
	_ = json.NewEncoder(c).Encode(in) // whoever asked is gone
}

// Knock asks the console behind a door for an address that logs in once. A direct address bypasses the proxy.
func Knock(ctx context.Context, path string, direct bool) (string, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return "", &api.Error{Code: api.CodeUnreachable, What: "no console is running on this machine", Why: err.Error(), Do: "run a private one with hanode web --open. If hanode was installed from a package, you can also run systemctl start hanode-web"}
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(knockTime)) // fails only on a connection that is gone
	var in invitation
	if err := json.NewDecoder(c).Decode(&in); err != nil {
		return "", api.Errorf(api.CodeFailed, "cannot get a login link from the console at %s: %w", path, err)
	}
	if in.Error != nil {
		return "", in.Error
	}
	if direct {
		return cmp.Or(in.Direct, in.URL), nil
	}
	return in.URL, nil
}
