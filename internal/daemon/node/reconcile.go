package node

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/dispatch"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/netid/vip"
)

// reconcile makes the services of this node those that the spec names for it, whenever the spec or the members change, and again while something of it fails.
func (n *Node) reconcile(ctx context.Context) error {
	again := time.NewTimer(0)
	again.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.reconcileNow:
		case <-again.C:
		}
		want, joined := n.wantedHere()
		if !joined {
			continue // nothing runs before the log has admitted this run
		}
		if err := n.apply(ctx, want); err != nil {
			n.raise(alarm.Spec, n.dir.Identity.Name, oneLine(err), applyAgain)
			again.Reset(applyAgain)
		} else {
			n.clear(alarm.Spec, n.dir.Identity.Name)
		}
		wake(n.recheckNow)
	}
}

// wanted is a service that the spec names for this node.
type wanted struct {
	no     cluster.ServiceNo
	spec   cluster.ServiceSpec
	paused []state.CheckPause
	macs   []cluster.MAC // of spec.VIPs
	files  uint32        // see state.Service
}

// wantedHere are the services that this node is to have, and whether the log has admitted this run.
func (n *Node) wantedHere() (want []wanted, joined bool) {
	type answer struct {
		spec     *cluster.Spec
		want     []wanted
		joined   bool
		combined []string
	}
	a := member.Ask(n.m, func(c *decide.Core) answer {
		st := c.State()
		out := answer{spec: st.Compiled(), joined: c.Joined(), combined: st.CombiningAlerts()}
		for i := range st.Services {
			s := &st.Services[i]
			if spec := out.spec.Service(s.Name); spec != nil && (s.Lock.Eligible.Has(c.Self()) || c.Holds(s.No)) {
				out.want = append(out.want, wanted{s.No, *spec, slices.Clone(s.Paused), s.MACs(spec), s.Files})
			}
		}
		return out
	})
	if a.spec != nil {
		n.alerts.SetSpec(a.spec, a.combined...)
	}
	return a.want, a.joined
}

// apply stops what is no longer wanted or has changed, declares all addresses, and starts what is new.
func (n *Node) apply(ctx context.Context, want []wanted) error {
	var errs error
	keep := map[cluster.ServiceNo]bool{}
	var fresh []wanted
	for _, w := range want {
		s := n.byNo(w.no)
		switch {
		case s == nil:
			fresh = append(fresh, w)
		case reflect.DeepEqual(*s.LatestSpec(), w.spec):
			keep[w.no] = true
		case service.EffectOf(s.LatestSpec(), &w.spec, s.IsActive()) != service.NeedsNewService:
			keep[w.no] = true
			if err := s.ChangeSpec(w.spec); err != nil {
				errs = errors.Join(errs, fmt.Errorf("service %s: %w", w.spec.Name, err))
			}
		default:
			fresh = append(fresh, w)
		}
	}
	for _, w := range want {
		if s := n.byNo(w.no); s != nil && keep[w.no] {
			s.PauseChecks(w.paused)
		}
	}
	defer n.forgetEnded()
	for _, s := range n.restAll(ctx, slices.DeleteFunc(n.list(), func(s *hosted) bool { return keep[s.No] })) {
		n.stopService(ctx, s)
		if s.db != nil && slices.ContainsFunc(fresh, func(w wanted) bool { return w.no == s.No && w.spec.Replication == nil }) {
			errs = errors.Join(errs, s.db.Detach())
		}
		if slices.ContainsFunc(fresh, func(w wanted) bool { return w.no == s.No && w.spec.HasData() }) {
			n.madeAnew(s)
		}
	}
	n.data().ForgetImages(func(service string) bool {
		return slices.ContainsFunc(want, func(w wanted) bool { return w.spec.Name == service && len(w.spec.Memories) > 0 })
	})
	specs := make([]cluster.ServiceSpec, len(want))
	lifetimes := map[string]data.Lifetime{}
	for i := range want {
		specs[i] = n.localSpec(want[i].spec)
		lifetimes[specs[i].Name] = data.Lifetime{No: want[i].no, Files: want[i].files}
	}
	n.archives.Set(specs, lifetimes)
	if err := n.tellSystemd(ctx, specs); err != nil {
		errs = errors.Join(errs, err)
	}
	var known []vip.Address
	for _, w := range want {
		for i, v := range w.spec.VIPs {
			known = append(known, vip.Address{Service: w.no, Prefix: v.Prefix, Interface: v.Interface, MAC: w.macs[i], Alternates: v.Alternates, Routes: v.Routes, Rules: v.Rules})
		}
	}
	var pending *vip.Pending // concerns the services whose addresses these are, and nobody else: see needs
	if err := n.vips.SetKnown(known); err != nil && !errors.As(err, &pending) {
		errs = errors.Join(errs, fmt.Errorf("cannot register the virtual IPs: %w", err))
	}
	defer func() {
		if _, err := n.gate.ForgetStrangers(); err != nil { // addresses of an earlier run that are in no spec any more
			n.log.Warn("packet gate error", "err", err)
		}
	}()
	n.conns.Forget(func(no cluster.ServiceNo) bool {
		return slices.ContainsFunc(want, func(w wanted) bool { return w.no == no })
	})
	for _, w := range fresh {
		if err := n.startService(w); err != nil {
			errs = errors.Join(errs, fmt.Errorf("service %s: %w", w.spec.Name, err))
			n.cannotMake(w.no, err)
			continue
		}
		n.resume(w.no)
	}
	return errs
}

// resume opens a service anew that was taken down for a change of its spec while it was active here: its lease goes on.
func (n *Node) resume(no cluster.ServiceNo) {
	_ = n.m.On(func(c *decide.Core) { dispatch.Resume(dispatchNode{n}, c, no, n.m.Now(), time.Now().UnixMilli()) })
}

// madeAnew tells the core that a service with data has ended here for a change of its spec. A volume server leads once in a tenure: the next one needs a new Grant, which
// must not come to the tenure of before.
func (n *Node) madeAnew(s *hosted) {
	if e, ended := s.MadeAnew(); ended { // else the daemon ends, and did not wait for it
		_ = n.m.On(func(*decide.Core) { n.m.StepNow(e) })
	}
}

// cannotMake tells the core that a service cannot run here, now and at each Grant to this node until it can be made.
func (n *Node) cannotMake(no cluster.ServiceNo, err error) {
	n.mu.Lock()
	delete(n.ending, no)
	n.unmade[no] = err
	n.mu.Unlock()
	n.m.Step(dispatch.Unable(no, err))
}

// restAll has all these services stop in good order at the same time, under leases that are renewed meanwhile, and returns them.
func (n *Node) restAll(ctx context.Context, all []*hosted) []*hosted {
	var resting []<-chan struct{}
	for _, s := range all {
		if !s.IsActive() {
			continue // it ends with its runner
		}
		if done := s.OrderRest(); done != nil {
			resting = append(resting, done)
		}
	}
	for _, done := range resting {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return all
}

// stopsWithin is how long the service here that takes longest may take to stop.
func (n *Node) stopsWithin() (most time.Duration) {
	for _, s := range n.list() {
		if s.IsActive() {
			most = max(most, s.StopTime())
		}
	}
	return most
}

// forgetEnded is for when what follows on the services that were taken down is there.
func (n *Node) forgetEnded() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.ending)
}

// startService makes everything that one service needs here. After an error nothing of it is left, and it can be tried again.
func (n *Node) startService(w wanted) (err error) {
	g, err := n.root.Group(w.spec.Name)
	if err != nil {
		return err
	}
	if err := g.LimitTasks(); err != nil {
		n.log.Info("the service has no task limit of its own", "service", w.spec.Name, "why", err)
	}
	world := n.world()
	world.IsServed = n.isServed
	run, err := n.newRunner(service.Config{No: w.no, Spec: w.spec, PausedChecks: w.paused, Incarnation: n.dir.Inc, Group: g, World: world})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			run.Discard()
		}
	}()
	s := &hosted{Runner: run, over: make(chan struct{})}
	s.Needs.WakeBy(n.lookNow)
	if w.spec.Replication != nil {
		if s.db, err = n.newDatabase(run); err != nil {
			return err
		}
	} else if w.spec.HasData() {
		group, err := n.root.Group(w.spec.Name + ".volumes")
		if err != nil {
			return err
		}
		s.vol = n.newReplica(data.Config{World: *n.data(), No: run.No, Service: run.Name, Spec: run.Spec, Group: group, Page: run.Page.File(), Programs: run})
		run.UseData(s.vol)
	}
	if err := n.gate.SetVIPs(w.no, s.Addresses); err != nil {
		return err
	}
	if err := n.guardAdd(s); err != nil {
		n.guardRemove(s) // the guard may have registered it, and would refuse the next attempt
		return err
	}
	n.lookAt(s)
	n.lookForStrays(s)
	n.lookAtNetwork(s)
	ctx, cancel := context.WithCancel(n.ctx)
	n.mu.Lock()
	n.services[w.no], n.stopping[w.no] = s, cancel
	delete(n.unmade, w.no)
	n.mu.Unlock()
	if s.vol != nil {
		s.vol.CatchUp() // what the log said before the service was known here
	} else if s.db != nil {
		n.catchUp(s)
	}
	n.run.Go(func() error { n.keepNames(ctx, s); return nil })
	if w.spec.Readers != nil {
		n.watchForReaders(ctx, s)
	}
	n.run.Go(func() error {
		defer close(s.over)
		if err := s.Run(ctx); err != nil && n.ctx.Err() == nil {
			n.raise(alarm.Processes, s.Name, err)
		}
		return nil
	})
	return nil
}

// stopService ends everything of one service here. Its tenure, if there was one, has been ended by the core before, or what ran in it has stopped (restAll).
func (n *Node) stopService(ctx context.Context, s *hosted) {
	n.mu.Lock()
	cancel := n.stopping[s.No]
	n.ending[s.No] = s
	delete(n.services, s.No)
	delete(n.stopping, s.No)
	n.mu.Unlock()
	s.ShutForGood()
	cancel()
	select {
	case <-s.over:
	case <-ctx.Done():
	}
	n.clear(alarm.Processes, s.Name)
	n.guardRemove(s)
	if err := n.gate.SetVIPs(s.No, nil); err != nil {
		n.log.Warn("packet gate error", "service", s.Name, "err", err)
	}
	if err := s.Group.Remove(); err != nil {
		n.log.Debug("cgroup", "service", s.Name, "err", err)
	}
	if s.vol != nil {
		n.clearCopy(s.Name)
		if err := s.vol.Group.Remove(); err != nil {
			n.log.Debug("cgroup", "service", s.Name, "err", err)
		}
	}
	if s.db != nil {
		n.clearCopy(s.Name)
		if err := s.db.tools.Remove(); err != nil {
			n.log.Debug("cgroup", "service", s.Name, "err", err)
		}
	}
	s.Page.Close()
}
