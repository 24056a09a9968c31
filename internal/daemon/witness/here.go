package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/sockets"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/member"
)

// Here is what the commands do on this machine.
func Here() Funcs {
	return Funcs{Join: join, Run: run, Status: status, Leave: leave}
}

func join(ctx context.Context, o api.JoinOptions, _ api.Progress) (*api.JoinResult, error) {
	id, err := Join(ctx, o.DataDir, member.JoinOptions{Token: o.Token, Name: o.Name, Role: cluster.RoleWitness, Site: o.Site, Advertise: o.Advertise, Links: o.Links, ReachedAt: o.ReachedAt})
	switch {
	case errors.As(err, new(member.Misuse)):
		return nil, api.Errorf(api.CodeUsage, "%v", err)
	case err != nil:
		return nil, api.Errorf(api.CodeRefused, "%v", err)
	}
	return &api.JoinResult{Name: id.Name, Role: id.Role, NodeID: id.NodeID, Cluster: id.Cluster, ClusterID: id.ClusterID, Advertise: id.Advertise[0], DataDir: o.DataDir}, nil
}

func run(ctx context.Context, o api.RunOptions) error {
	w, err := New(o.DataDir, o.Version.Version, o.Log)
	if err != nil {
		return api.Errorf(api.CodeFailed, "%v", err)
	}
	return runWithSocket(ctx, w, o)
}

func runWithSocket(ctx context.Context, w *Witness, o api.RunOptions) error {
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(gctx) })
	g.Go(func() error { return serve(gctx, w, o) })
	return g.Wait()
}

// serve answers each connection to the witness's socket with its status, one JSON object.
func serve(ctx context.Context, w *Witness, o api.RunOptions) error {
	if o.Socket == "" {
		return nil
	}
	l, err := sockets.Recreating(o.Socket, w.log, func() (*net.UnixListener, error) { return createSocket(o.Socket) })
	if err != nil {
		return err
	}
	defer l.Close()
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		_ = c.SetDeadline(time.Now().Add(5 * time.Second))
		_ = json.NewEncoder(c).Encode(live(w, o))
		c.Close()
	}
}

func createSocket(path string) (*net.UnixListener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the socket directory: %w", err)
	}
	_ = os.Remove(path)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("cannot listen on the witness socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func live(w *Witness, o api.RunOptions) *api.WitnessStatus {
	out := &api.WitnessStatus{At: api.At(time.Now()), Running: true, Version: o.Version.Version, DataDir: o.DataDir}
	for _, s := range w.List() {
		c := api.WitnessCluster{Name: s.Identity.Cluster, ID: s.Identity.ClusterID, Member: s.Identity.Name, State: s.State, Note: s.Note, Since: api.At(s.Since)}
		if len(s.Identity.Advertise) > 0 {
			out.Listen = s.Identity.Advertise[0]
		}
		if s.Member != nil {
			_ = s.Member.On(func(k *decide.Core) { describe(&c, k) })
			if absent := s.Member.Unreachable(); len(absent) > 0 {
				c.Note = "this witness is configured for " + strings.Join(absent, ", ") + ", which is not assigned to any interface: restore the address, or see " + Program + " readdress --help"
			}
		}
		out.Clusters = append(out.Clusters, c)
	}
	describeArbiters(out, w.arbiters.List(), w)
	return out
}

func describe(c *api.WitnessCluster, k *decide.Core) {
	st := k.State()
	c.Votes.Heard, c.Votes.Total, c.Votes.Needed, c.Quorum = k.Quorum()
	c.Vote = st.Group.IsVoter(k.Self())
	if n := k.Leader(); n != 0 {
		c.Leader = st.MemberName(n)
	}
	if !k.Joined() {
		c.State = "joining"
	}
	for i := range st.Members {
		m := &st.Members[i]
		if m.Removed {
			continue
		}
		state := api.MemberUp
		if m.No != k.Self() && !k.Alive(m.No) {
			state = api.MemberSilent
		}
		c.Members = append(c.Members, api.Member{Name: m.Name, Role: m.Role.String(), Site: m.Site, State: state, Vote: st.Group.IsVoter(m.No), Leader: k.Leader() == m.No, Version: m.Version})
	}
}

func status(ctx context.Context, socket, dataDir string) (*api.WitnessStatus, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", socket)
	if err == nil {
		defer c.Close()
		defer context.AfterFunc(ctx, func() { c.Close() })() // the kernel accepts for a witness that hangs
		out := new(api.WitnessStatus)
		if err := json.NewDecoder(io.LimitReader(c, api.MaxReply)).Decode(out); err == nil {
			return out, nil
		}
		if ctx.Err() != nil {
			return nil, &api.Error{Code: api.CodeUnreachable, What: "the witness is not responding", Why: "its socket " + socket + " is open, but the process appears to be hung", Do: "journalctl -u hanode-witness -n 50; systemctl restart hanode-witness"}
		}
	}
	dirs, err := Dirs(dataDir)
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	out := &api.WitnessStatus{At: api.At(time.Now()), DataDir: dataDir}
	for _, d := range dirs {
		var id member.Identity
		if err := member.ReadIdentity(d, &id); err != nil {
			out.Clusters = append(out.Clusters, api.WitnessCluster{ID: filepath.Base(d), State: "failed", Note: err.Error()})
			continue
		}
		out.Clusters = append(out.Clusters, api.WitnessCluster{Name: id.Cluster, ID: id.ClusterID, Member: id.Name, State: "stopped"})
	}
	seats, err := arbiter.List(dataDir)
	describeArbiters(out, seats, nil)
	return out, err
}

// leave takes the witness's directory of one cluster away. The cluster is told by hanode member remove on a node, which needs no witness.
func leave(ctx context.Context, o api.WitnessLeave, _ api.Progress) (*api.Outcome, error) {
	dirs, err := allDirs(o.DataDir) // --wipe also deletes what an earlier leave has kept
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	for _, d := range dirs {
		var id member.Identity
		if err := member.ReadIdentity(d, &id); err != nil || (id.Cluster != o.Cluster && id.ClusterID != o.Cluster) {
			continue
		}
		open, err := member.OpenDir(d)
		if err != nil {
			return nil, api.Refusal("leave refused", err.Error(), "stop the witness, then run hanode-witness leave "+o.Cluster)
		}
		out := &api.Outcome{Text: fmt.Sprintf("%s no longer votes in %s. The cluster has already removed it.", id.Name, id.Cluster)}
		if !open.WasRemoved() { // it may have been removed while it was stopped
			remove := api.OpMemberRemove.Command(api.MemberRequest{Name: id.Name}).String()
			out.Text = fmt.Sprintf("%s no longer votes in %s. If the cluster has not removed or replaced it yet, run %s on a node.", id.Name, id.Cluster, remove)
			out.Next = []string{remove}
		}
		open.Close()
		to := d + leftMark + time.Now().UTC().Format("20060102T150405")
		if o.Wipe {
			err = os.RemoveAll(d)
		} else {
			err = errors.Join(os.Remove(filepath.Join(d, "lock")), os.Rename(d, to))
		}
		if err != nil {
			return nil, api.Errorf(api.CodeFailed, "%v", err)
		}
		return out, nil
	}
	return nil, api.Errorf(api.CodeUsage, "this witness is not a member of cluster %q: see hanode-witness list", o.Cluster)
}
