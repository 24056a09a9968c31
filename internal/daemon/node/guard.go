package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/guard"
)

// guardTime bounds one request to the guard.
const guardTime = 2 * time.Second

// startGuard puts the guard on its post and keeps it there: one that dies is started again with all services.
func (n *Node) startGuard() error {
	if n.simulated() {
		return nil
	}
	g, err := guard.Start(n.guardConfig())
	if err != nil {
		return err
	}
	n.guard.Store(g)
	n.run.Go(n.watchGuard)
	n.run.Go(func() error {
		for {
			select {
			case <-n.ctx.Done():
				ctx, cancel := context.WithTimeout(context.Background(), guardTime+time.Duration(n.lease.Load()))
				defer cancel()
				return n.guard.Load().Close(ctx)
			case <-n.guard.Load().Done():
			}
			n.raise(alarm.Guard, n.dir.Identity.Name)
			g, err := guard.Start(n.guardConfig())
			if err != nil {
				return errors.New("cannot restart the guard, which is required to fence services if the daemon hangs: " + err.Error())
			}
			n.guard.Store(g)
			for _, s := range n.list() {
				if err := n.guardAdd(s); err != nil {
					return err
				}
			}
		}
	})
	return nil
}

// watchGuard ends a guard that hangs, so that another one takes its place. Nobody else would notice it before it is needed.
func (n *Node) watchGuard() error {
	silent, every := 0, cmp.Or(n.pingGuardEvery, guardTime)
	rt.Every(n.ctx, every, func() {
		g := n.guard.Load()
		ctx, cancel := context.WithTimeout(n.ctx, every)
		if g.Answers(ctx) || n.ctx.Err() != nil {
			silent = 0
		} else {
			silent++
		}
		cancel()
		if silent > 1 { // not because of one busy moment
			silent = 0
			n.log.Error("the guard is not responding; killing it", "pid", g.Pid())
			if err := g.Kill(); err != nil {
				n.log.Warn("cannot kill the guard", "err", err)
			}
		}
	})
	return nil
}

// guardGroup is the cgroup of the guard, beside those of the services (no service can have this name): the next run of the daemon finds one that was left there.
const guardGroup = "@guard"

func (n *Node) guardConfig() guard.Config {
	g, err := n.root.Group(guardGroup)
	if err != nil {
		n.log.Warn("cannot create a cgroup for the guard; the daemon will not find it after a restart", "err", err)
		g = nil
	}
	return guard.Config{Log: n.log, Group: g, Events: func(e guard.Event) { n.log.Warn("guard", "event", e) }}
}

// guardAdd puts a service under the guard. Where there are no cgroups it cannot be, which is an alarm and not an error: the gate works.
func (n *Node) guardAdd(s *hosted) error {
	if n.simulated() {
		return nil
	}
	if !s.Group.Cgroups() {
		n.raise(alarm.NoGuard, s.Name)
		return nil
	}
	_ = n.whyUntracked() // waits for the watcher, which must not count against the guard's time
	ctx, cancel := context.WithTimeout(n.ctx, guardTime)
	defer cancel()
	g := guard.Service{No: s.No, Page: s.Page.File(), Group: s.Group, Addresses: n.vips.Deletions(s.No)}
	if s.vol != nil {
		// A volume server that still holds the service's processes 100 ms after the deadline is silent: it is killed, and the kernel aborts its mounts.
		h, err := s.vol.Group.Handles()
		if err != nil {
			return err
		}
		defer h.Close()
		g.FuseAbort = h.Kill
	}
	to := n.guard.Load()
	if err := to.Add(ctx, g); err != nil {
		return err
	}
	if s.Units != nil {
		g.No, g.Group, g.Addresses = unitsOf(s.No), s.Units, nil
		if err := to.Add(ctx, g); err != nil {
			return err
		}
	}
	return n.follow(ctx, to, s)
}

// unitsOf is the number under which the guard knows what systemd runs of a service: it is outside the service's own cgroup.
func unitsOf(no cluster.ServiceNo) cluster.ServiceNo { return no | 1<<31 }

// guardLook tells the guard that a page has changed its state.
func (n *Node) guardLook() {
	if g := n.guard.Load(); g != nil {
		g.Look()
	}
}

func (n *Node) guardRemove(s *hosted) {
	if !s.Group.Cgroups() || n.simulated() {
		return
	}
	n.unfollow(s)
	ctx, cancel := context.WithTimeout(n.ctx, guardTime)
	defer cancel()
	if err := n.guard.Load().Remove(ctx, s.No); err != nil {
		n.log.Debug("guard", "service", s.Name, "err", err)
	}
	if s.Units == nil {
		return
	}
	if err := n.guard.Load().Remove(ctx, unitsOf(s.No)); err != nil {
		n.log.Debug("guard", "service", s.Name, "units", true, "err", err)
	}
}
