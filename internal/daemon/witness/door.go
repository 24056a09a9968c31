package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/daemon/member"
)

// door is the socket in the data directory at which a running witness is told to join one more cluster. Only who may read the directory reaches it.
const door = "join.sock"

const (
	maxJoin  = 64 << 10        // bytes of what is said there
	joinTime = 2 * time.Minute // for the cluster's answer, too
)

// wish is what is asked for, invitation what comes of it.
type wish struct {
	Token     string   `json:"token"`
	Name      string   `json:"name"`
	Site      string   `json:"site"`
	Advertise string   `json:"advertise"`
	Links     []string `json:"links"`
	ReachedAt []string `json:"reached_at,omitempty"`
}

type invitation struct {
	Identity *member.Identity `json:"identity,omitempty"`
	Error    string           `json:"error,omitempty"`
	Misuse   bool             `json:"misuse,omitempty"`
}

func askToJoin(ctx context.Context, c net.Conn, o member.JoinOptions) (*member.Identity, error) {
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = c.SetDeadline(time.Now().Add(joinTime))
	var got invitation
	err := json.NewEncoder(c).Encode(wish{o.Token, o.Name, o.Site, o.Advertise, o.Links, o.ReachedAt})
	if err == nil {
		err = json.NewDecoder(io.LimitReader(c, maxJoin)).Decode(&got)
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, fmt.Errorf("the running witness did not respond: %w; check hanode-witness status and join again with a new token", err)
	case got.Misuse:
		return nil, member.Misuse{Err: errors.New(got.Error)}
	case got.Error != "" || got.Identity == nil:
		return nil, errors.New(got.Error)
	}
	return got.Identity, nil
}

// openDoor answers until ctx ends, one after the other. Without a door the witness votes all the same, and has to be stopped for a join.
func (w *Witness) openDoor(ctx context.Context) {
	path := filepath.Join(w.dataDir, door)
	_ = os.Remove(path) // of a run before: its data directories are locked, so no other witness serves them
	l, err := net.Listen("unix", path)
	if err != nil {
		w.log.Warn("cannot open the join socket; stop the witness before joining another cluster", "err", err)
		return
	}
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	if err := os.Chmod(path, 0o600); err != nil {
		w.log.Warn("cannot set the permissions of the join socket", "err", err)
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		w.answer(ctx, c)
		c.Close()
	}
}

func (w *Witness) answer(ctx context.Context, c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(5 * time.Second))
	var want wish
	if err := json.NewDecoder(io.LimitReader(c, maxJoin)).Decode(&want); err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, joinTime)
	defer cancel()
	var out invitation
	id, err := w.join(ctx, want)
	if out.Identity = id; err != nil {
		out.Identity, out.Error, out.Misuse = nil, err.Error(), errors.As(err, new(member.Misuse))
	}
	_ = c.SetWriteDeadline(time.Now().Add(5 * time.Second))
	_ = json.NewEncoder(c).Encode(out)
}

func (w *Witness) join(ctx context.Context, want wish) (*member.Identity, error) {
	o := member.JoinOptions{Token: want.Token, Name: want.Name, Site: want.Site, Advertise: want.Advertise, Links: want.Links, ReachedAt: want.ReachedAt, Log: w.log, Endpoint: w.ep}
	addrs, err := member.ListensAt(o)
	if err != nil {
		return nil, err
	}
	mine := w.ep.Addrs()
	for _, a := range addrs {
		if !w.listensOn(a) {
			return nil, member.Misuse{Err: fmt.Errorf("the running witness listens on %v, not on %v: use its address, or stop the witness before joining", mine, a)}
		}
	}
	return joinHere(ctx, w.dataDir, o)
}

func (w *Witness) listensOn(a netip.AddrPort) bool {
	return slices.ContainsFunc(w.ep.Addrs(), func(mine netip.AddrPort) bool {
		return mine == a || mine.Addr().IsUnspecified() && mine.Port() == a.Port()
	})
}
