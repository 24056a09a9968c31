package node

import (
	"cmp"
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/operate"
)

// Init makes the first member of a new cluster, for the command of that name.
func Init(_ context.Context, o api.InitOptions, _ api.Progress) (*api.InitResult, error) {
	id, err := member.Init(member.InitOptions{Dir: o.DataDir, Name: o.Name, Cluster: cmp.Or(o.Cluster, "hanode"), Site: cmp.Or(o.Site, "default"), Advertise: o.Advertise, Links: o.Links, ReachedAt: o.ReachedAt})
	if err != nil {
		return nil, notMade(err)
	}
	return made(id, o.DataDir)
}

// made words the first member of a cluster.
func made(id *member.Identity, dir string) (*api.InitResult, error) {
	fp, err := member.Fingerprint(dir)
	if err != nil {
		return nil, api.Errorf(api.CodeFailed, "%v", err)
	}
	return &api.InitResult{Name: id.Name, NodeID: id.NodeID, Cluster: id.Cluster, ClusterID: id.ClusterID, Fingerprint: fp, Advertise: id.Advertise[0], DataDir: dir}, nil
}

// Join makes this machine a node of an existing cluster.
func Join(ctx context.Context, o api.JoinOptions, _ api.Progress) (*api.JoinResult, error) {
	id, err := member.Join(ctx, member.JoinOptions{Dir: o.DataDir, Token: o.Token, Name: o.Name, Role: cluster.RoleNode, Site: o.Site, Advertise: o.Advertise, Links: o.Links, ReachedAt: o.ReachedAt})
	if err != nil {
		return nil, notMade(err)
	}
	return &api.JoinResult{Name: id.Name, Role: id.Role, NodeID: id.NodeID, Cluster: id.Cluster, ClusterID: id.ClusterID, Advertise: id.Advertise[0], DataDir: o.DataDir}, nil
}

// notMade tells what was typed wrong from what was refused.
func notMade(err error) error {
	if errors.As(err, new(member.Misuse)) {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	return api.Errorf(api.CodeRefused, "%v", err)
}

// Run is the daemon, for the command of that name.
func Run(ctx context.Context, o api.RunOptions) error {
	if err := checkMetrics(o.Metrics); err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	if err := operate.CheckHealth(o.Health); err != nil {
		return api.Errorf(api.CodeUsage, "%v", err)
	}
	switch forked, err := member.FinishRecover(o.DataDir); {
	case err != nil:
		return api.Errorf(api.CodeFailed, "%v", err)
	case forked && o.Log != nil:
		o.Log.Warn("recovery complete; this node is the only member of a new cluster")
	}
	n, err := New(Config{Health: o.Health, DataDir: o.DataDir, Socket: o.Socket, Group: o.Group, Version: o.Version.Version, Log: o.Log, Metrics: o.Metrics,
		AfterRemoval: func() { releaseMachine(context.WithoutCancel(ctx), o) }})
	if err == nil {
		if err = n.Run(ctx); err == nil && n.removal.Load() != nil {
			err = *n.removal.Load()
		}
	}
	switch {
	case errors.Is(err, member.ErrRemoved), errors.Is(err, member.ErrSetBack):
		return api.Errorf(api.CodeRefused, "%w", err) // by this exit status systemd knows that it need not start it again
	case err != nil:
		return err
	case !n.WantsRestart():
		return nil
	}
	return startAgain()
}

// saveStatus leaves the last known state for the time when this daemon does not run, and looks whether the members are there.
func (n *Node) saveStatus(ctx context.Context) error {
	var last time.Time
	rt.Every(ctx, 2*time.Second, func() {
		defer func() { last = time.Now() }()
		if time.Since(last) < witnessGone { // after this daemon was started or paused, all members look unreachable until their next heartbeat
			n.watchMembers()
		}
		n.watchOwnAddresses()
		n.keepStatus(ctx)
		if err := n.operator.Reporter.SaveMoves(); err != nil {
			n.log.Debug("cannot save the latest service moves", "err", err)
		}
	})
	return nil
}

// maxLeft is how many of the newest decisions `hanode explain` finds when nobody answers.
const maxLeft = 20

// keepStatus writes what is known now for `hanode status` and `hanode explain` to read when nobody answers.
func (n *Node) keepStatus(ctx context.Context) {
	st, err := n.operator.Status(ctx, api.StatusQuery{Local: true})
	if err == nil {
		n.watchServices(ctx, st)
		n.foldAlarms()
		err = errors.Join(n.incidents.Save(), api.SaveLastStatus(n.dir.Path, st), api.SaveLastDecisions(n.dir.Path, n.operator.Reporter.Newest(maxLeft)))
	}
	if err != nil && ctx.Err() == nil {
		n.log.Debug("cannot save the last known state", "err", err)
	}
}

// Restore makes a cluster anew from a backup, for the command of that name.
func Restore(_ context.Context, o api.RestoreOptions, _ api.Progress) (*api.RestoreResult, error) {
	old, err := member.BackupState(o.File)
	if err != nil {
		return nil, notMade(err)
	}
	out := new(api.RestoreResult)
	out.Risk, out.Warnings = inventory.RestoreRisk(old, o.Name)
	if out.Warnings = append(out.Warnings, disks.MissingAfterRestore(old.Compiled(), o.Name)...); o.Plan {
		return out, nil
	}
	id, from, err := member.Restore(member.RestoreOptions{File: o.File, InitOptions: member.InitOptions{Dir: o.DataDir, Name: o.Name, Site: cmp.Or(o.Site, "default"), Advertise: o.Advertise, Links: o.Links, ReachedAt: o.ReachedAt}})
	if err != nil {
		return nil, notMade(err)
	}
	first, err := made(id, o.DataDir)
	if err != nil {
		return nil, err
	}
	out.Warnings = append(out.Warnings, disks.UnlockMissing(old.Compiled())...)
	out.InitResult, out.From, out.SpecVersion, out.BackupAt = *first, from.From, from.Spec.N, api.Stamp(from.LogTime)
	for _, s := range from.Services {
		if old.Compiled().Service(s.Name) != nil { // a backup also has the epochs of removed services
			out.Stopped = append(out.Stopped, s.Name)
		}
	}
	return out, nil
}

// WantsRestart reports whether an operation has stopped the daemon so that a new process takes its place.
func (n *Node) WantsRestart() bool { return n.again.Load() }

// startAgain replaces this process by a fresh one of the same kind: what was locked in memory, opened and started belongs to the old cluster.
func startAgain() error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	return syscall.Exec(exe, os.Args, os.Environ())
}
