package node

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/residue"
	"github.com/hanode/hanode/failover/service"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/preflight"
)

// A standby is ready when its node has looked at everything that a takeover needs, a moment ago. The active is told here when its clients' network is lost.

// tendEvery is how often the network is looked at, and whether what was started has become ready.
const tendEvery = 500 * time.Millisecond

// oneLine is a joined error as part of a sentence.
func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// lookAt looks at what a service needs of this machine beside its network: programs, users, directories, and the disks of its volumes. It may take as long as a file system or a directory of users takes.
func (n *Node) lookAt(s *hosted) {
	lookAtGuard(s)
	n.lookAtCommands(s)
	sv := *s.Spec()
	sv.Alerts = nil // nobody waits for them
	env := preflight.Environment(n.dir.Identity.Name, n.dir.Path)
	executable := env.Executable
	env.Interfaces, env.File = nil, nil
	env.Startable = nil // a unit that systemd starts at boot as well is stopped then
	env.Executable = func(path, user string) error {
		for _, o := range n.list() {
			if inVolume(path, o.Spec()) {
				return nil // known only where it is mounted
			}
		}
		return executable(path, user)
	}
	found := unsupported(&sv)
	for _, p := range spec.Validate(&cluster.Spec{Services: []cluster.ServiceSpec{sv}}, env) {
		found = append(found, p.Where+": "+p.What)
	}
	if why, _ := n.cgroupFault.Load().(string); why != "" && s.cold() {
		found = append(found, why)
	}
	if err := residue.Reserve(n.dir.Path, &sv); err != nil {
		n.log.Debug("cannot reserve disk space for the list of shared resources", "service", s.Name, "err", err)
	}
	if len(sv.FileSystems()) > 0 && !s.IsActive() && !n.ledger.Has(s.Name) {
		if err := residue.FindHiddenMountsHere(&sv); err != nil && !n.ledger.Has(s.Name) {
			found = append(found, err.Error())
		}
	}
	if s.vol != nil {
		if why := s.vol.Unkeepable(); why != "" {
			found = append(found, why)
		}
	}
	s.Needs.SetMissing(rt.Now(), strings.Join(found, "; "))
}

// lookAtFiles is lookAt, and also watches the files that the last verification has read.
func (n *Node) lookAtFiles(s *hosted) {
	if n.operator.Verifier.FilesChanged(s.Name) {
		wake(n.recheckNow)
	}
	n.lookAt(s)
}

const (
	probeHangs = 6 * time.Second
	probeWait  = 50 * time.Millisecond // before the next service's probe starts anyway
)

// readinessProbe is what lookAround remembers about a service.
type readinessProbe struct {
	running atomic.Bool
	began   cluster.Instant
	standby *cluster.ServiceSpec // nil while the service is active here
}

// isNewStandby reports whether this node is a standby, and its role or the spec has changed since the last call.
func (s *hosted) isNewStandby() bool {
	was := s.probe.standby
	if s.probe.standby = s.Spec(); s.IsActive() {
		s.probe.standby = nil
	}
	return s.probe.standby != nil && s.probe.standby != was
}

// probeReadiness runs look if it is due. A look that hangs ends the readiness of this service, and delays no other service.
func (s *hosted) probeReadiness(look func(*hosted)) {
	switch p, now := &s.probe, rt.Now(); {
	case !s.Needs.IsDue(now):
	case p.running.CompareAndSwap(false, true):
		p.began = now
		done := make(chan struct{})
		go func() { // the daemon must be able to exit while this is stuck in a system call
			look(s)
			select {
			case <-s.over: // another runner may report for this service by now
			default:
				s.TellHealth()
			}
			p.running.Store(false)
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(probeWait):
		}
	case now.Sub(p.began) >= probeHangs:
		s.Needs.SetMissing(now, "checking its programs, users and files is blocked; a file system or directory service is hung")
		s.TellHealth()
	}
}

func inVolume(path string, sv *cluster.ServiceSpec) bool {
	return slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return strings.HasPrefix(path, v.Path+"/") })
}

// lookAround does so for all services, again and again.
func (n *Node) lookAround(ctx context.Context) error {
	t := rt.NewTicker(tendEvery)
	defer t.Stop()
	ports, every := rt.Now(), service.LookAgain
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.lookNow:
		case <-t.C:
			t.Next()
		}
		if rt.Now().Sub(ports) >= every {
			every = service.LookAgain
			if broken := n.lookAtCgroups(); n.lookAtPorts(ctx) || broken {
				every = service.LookSoon
			}
			ports = rt.Now()
		}
		for _, s := range n.list() {
			if s.isNewStandby() {
				wake(n.recheckNow)
			}
			s.probeReadiness(n.lookAtFiles)
		}
	}
}

// tendServices looks at the network of each service and at what has become of it here.
func (n *Node) tendServices(ctx context.Context) error {
	given := map[*hosted][][]byte{} // to the guard
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { n.watchLinks(ctx) })
	rt.Every(ctx, tendEvery, func() {
		before := given
		given = map[*hosted][][]byte{}
		for _, s := range n.list() {
			if n.lookAtNetwork(s) {
				s.TellHealth()
			}
			lookAtGate(s, n.gate.Doubt())
			n.lookForStrays(s)
			given[s] = n.tellGuard(s, before[s])
			s.Tend(n.m.Now())
		}
		n.raiseRoutingAlarms()
	})
	return nil
}

// watchLinks checks the network more often for the services with the fast detection preset. Without any, it wakes up together with tendServices.
func (n *Node) watchLinks(ctx context.Context) {
	usual, fast := rt.NewTicker(tendEvery), rt.NewTicker(cluster.FastLinkEvery)
	defer usual.Stop()
	defer fast.Stop()
	for t := usual; ; t.Next() {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		t = usual
		for _, s := range n.list() {
			if !s.Spec().DetectsFast() {
				continue
			}
			if t = fast; n.lookAtNetwork(s) {
				s.TellHealth()
			}
		}
	}
}

// lookAtNetwork asks whether clients reach a service here, or would, and says whether anything is to be told.
func (n *Node) lookAtNetwork(s *hosted) bool {
	all, err := n.vips.Reach(s.No)
	why := ""
	if err != nil {
		why = oneLine(err)
	}
	return s.Needs.SetNetwork(n.m.Now(), all, why)
}

// tellGuard gives the guard what it takes to remove the addresses of a service: the interface of one may have come, or be another one.
func (n *Node) tellGuard(s *hosted, given [][]byte) [][]byte {
	del := n.vips.Deletions(s.No)
	g := n.guard.Load()
	if g == nil || !s.Group.Cgroups() || given != nil && slices.EqualFunc(del, given, slices.Equal[[]byte]) {
		return del
	}
	ctx, cancel := context.WithTimeout(n.ctx, guardTime)
	defer cancel()
	if err := g.SetAddresses(ctx, s.No, del); err != nil {
		n.log.Debug("guard", "service", s.Name, "err", err)
		return nil
	}
	return del
}

// applyAgain is after what time it is tried once more to make what could not be made.
const applyAgain = 5 * time.Second
