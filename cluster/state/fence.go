package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// FenceOp selects what a Fence command does.
type FenceOp uint8

const (
	FenceRequest FenceOp = iota + 1 // the leader asks By to power off Target
	FenceStart                      // By is about to run the agents
	FenceCancel                     // no agent was started
	FenceFail                       // the agents have failed, or their time limit has passed
	FenceOff                        // the agents have confirmed that Target is off
	FenceConfirm                    // an operator has confirmed it
	FenceCleaned                    // By has removed what the service left on its node
	FenceTested                     // the result of a test of one of Target's devices
)

// Fence is the command for power fencing. The rules are in cluster/lock.
type Fence struct {
	Op       FenceOp           `pb:"1"`
	ID       uint64            `pb:"2"` // of the attempt: the log index of its request
	Target   lock.Holder       `pb:"3"`
	By       lock.Holder       `pb:"4"`
	Service  cluster.ServiceNo `pb:"5"`
	Epoch    cluster.Epoch     `pb:"6"`
	Promises []lock.Promise    `pb:"7"`
	Text     string            `pb:"8"` // why it failed, or the devices that confirmed
	Device   string            `pb:"9"`
	Digest   string            `pb:"10"`
}

// Fencing is what the log knows about the power control of one node. No safety rule depends on it.
type Fencing struct {
	Failures uint32      `pb:"1"` // consecutive failed attempts
	Error    string      `pb:"2"` // of the last one
	OffAt    int64       `pb:"3"` // when the node was last confirmed to be off; wall clock, ms
	OffBy    string      `pb:"4"`
	Tests    []FenceTest `pb:"5"`
}

// FenceTest is the latest status query from one node to one device.
type FenceTest struct {
	Device string           `pb:"1"`
	Digest string           `pb:"2"` // of the settings that were tested
	By     cluster.MemberNo `pb:"3"`
	At     int64            `pb:"4"` // wall clock, ms
	Error  string           `pb:"5"` // "": passed
}

// FenceReadiness says whether one node is expected to be able to power off another. A greater value is better.
type FenceReadiness int

const (
	FenceBroken FenceReadiness = iota
	FenceUntested
	FenceWorks
)

func (s *State) fence(index uint64, c *Command) Outcome {
	f := c.Fence
	v, m := s.Service(f.Service), s.Member(f.Target.Node)
	needsService := f.Op == FenceRequest || f.Op == FenceStart || f.Op == FenceCleaned
	if needsService && v == nil || f.Op != FenceCleaned && m == nil {
		return Outcome{Result: lock.Unknown, Text: "the service or node of this fencing command does not exist"}
	}
	o := Outcome{Service: f.Service}
	switch f.Op {
	case FenceRequest:
		o.Result = s.Group.RequestFence(&v.Lock, lock.Attempt{ID: index, Target: f.Target, By: f.By, Service: f.Service, Epoch: f.Epoch}, f.Promises)
	case FenceStart:
		if o.Result = s.Group.StartFence(&v.Lock, m.No, f.ID); o.Result == lock.Accepted && m.Fencing.Failures == 0 {
			s.event(index, c, "fence-started", m.Name, "warn", fmt.Sprintf("%s is powering off %s, the previous active node of %s", s.MemberName(f.By.Node), m.Name, v.Name))
		}
	case FenceCancel:
		o.Result = s.Group.EndFence(m.No, f.ID, false)
	case FenceFail:
		matters := s.stillToFence(m.No)
		if o.Result = s.Group.EndFence(m.No, f.ID, true); o.Result == lock.Accepted && matters {
			if m.Fencing.Failures == 0 { // retries would displace all other events
				s.event(index, c, "fence-failed", m.Name, "crit", fmt.Sprintf("cannot power off %s: %s", m.Name, f.Text))
			}
			m.Fencing.Failures, m.Fencing.Error = m.Fencing.Failures+1, f.Text
		}
	case FenceOff, FenceConfirm:
		o.Result = s.poweredOff(index, c, m)
	case FenceCleaned:
		if o.Result = v.Lock.Cleaned(&s.Group, f.Epoch, f.By); o.Result == lock.Accepted {
			s.forgetFenceFailures(f.By.Node)
		}
	case FenceTested:
		s.fenceTested(c, m)
	default:
		o.Result = lock.Unknown
	}
	return o
}

// stillToFence reports whether the failure of the attempt on a node matters. It does not if the node has cleaned up, has started again or has
// been confirmed to be off in the meantime.
func (s *State) stillToFence(n cluster.MemberNo) bool {
	a := s.Group.AttemptOn(n)
	return a != nil && s.Service(a.Service) != nil && s.Group.FenceWanted(&s.Service(a.Service).Lock, a)
}

// forgetFenceFailures is for a node that has shown that it works.
func (s *State) forgetFenceFailures(n cluster.MemberNo) {
	if m := s.Member(n); m != nil {
		m.Fencing.Failures, m.Fencing.Error = 0, ""
	}
}

func (s *State) poweredOff(index uint64, c *Command, m *Member) lock.Result {
	f := c.Fence
	by := c.Who
	if f.Op == FenceOff {
		by = f.Text
		s.Group.EndFence(m.No, f.ID, true) // the confirmation is valid even if the attempt has been closed
	} else if s.Group.Admission(m.No).Inc != f.Target.Inc {
		return lock.NotAdmitted // the operator should learn that the node has started again
	}
	for i := range s.Services {
		s.Services[i].Lock.PoweredOff(f.Target)
	}
	m.Fencing.Failures, m.Fencing.Error, m.Fencing.OffAt, m.Fencing.OffBy = 0, "", c.At, by
	s.event(index, c, "fenced", m.Name, "warn", fmt.Sprintf("%s is powered off, confirmed by %s", m.Name, by))
	return lock.Accepted
}

// TestResult is the command that records a passed test. The caller sets Text if it has failed.
func TestResult(d *cluster.FenceDeviceSpec, target *Member, by cluster.MemberNo) Fence {
	return Fence{Op: FenceTested, Target: lock.Holder{Node: target.No}, By: lock.Holder{Node: by}, Device: d.Name, Digest: d.Digest(target.Name)}
}

// fenceTested records a result, and drops those of devices and nodes that no longer exist.
func (s *State) fenceTested(c *Command, m *Member) {
	f := c.Fence
	devices := slices.Concat(s.compiled.FenceLevels(m.Name)...)
	tests := slices.DeleteFunc(slices.Clone(m.Fencing.Tests), func(t FenceTest) bool { return t.Device == f.Device && t.By == f.By.Node })
	m.Fencing.Tests = slices.DeleteFunc(append(tests, FenceTest{Device: f.Device, Digest: f.Digest, By: f.By.Node, At: c.At, Error: f.Text}), func(t FenceTest) bool {
		by := s.Member(t.By)
		return by == nil || by.Removed || !slices.ContainsFunc(devices, func(d *cluster.FenceDeviceSpec) bool { return d.Name == t.Device })
	})
}

// FenceTestOf returns the latest test of a device for a target from the node by, or nil if there is none with the device's current settings.
func (s *State) FenceTestOf(d *cluster.FenceDeviceSpec, target, by string) *FenceTest {
	m, tester := s.MemberByName(target), s.MemberByName(by)
	if m == nil || tester == nil {
		return nil
	}
	for i := range m.Fencing.Tests {
		if t := &m.Fencing.Tests[i]; t.Device == d.Name && t.By == tester.No && t.Digest == d.Digest(target) {
			return t
		}
	}
	return nil
}

// FenceReadiness says what the latest tests predict if the node by has to power off target. It is enough for one level to work.
func (s *State) FenceReadiness(target, by string) (best FenceReadiness, detail string) {
	detail = "no fence device can power off " + target
	for i, level := range s.compiled.FenceLevels(target) {
		worst, why := FenceWorks, ""
		for _, d := range level {
			switch t := s.FenceTestOf(d, target, by); {
			case t != nil && t.Error != "":
				worst, why = FenceBroken, fmt.Sprintf("fence device %s failed its test on %s: %s", d.Name, by, t.Error)
			case t == nil && worst == FenceWorks:
				worst, why = FenceUntested, fmt.Sprintf("fence device %s has not been tested on %s yet", d.Name, by)
			}
		}
		if i == 0 || worst > best {
			best, detail = worst, why
		}
	}
	return best, detail
}

// UncleanOn returns the services that no other node may take until a node has cleaned up or is confirmed to be off.
func (s *State) UncleanOn(n cluster.MemberNo) (names []string) {
	for i := range s.Services {
		if v := &s.Services[i]; n != 0 && v.Lock.Unclean.Node == n {
			names = append(names, v.Name)
		}
	}
	return names
}

// WhyNotRemovable returns why a member must stay in the cluster, or "". A removed node could neither report its cleanup nor be fenced (F7).
func (s *State) WhyNotRemovable(m *Member) string {
	if m == nil {
		return ""
	}
	if names := s.UncleanOn(m.No); len(names) > 0 {
		return fmt.Sprintf("%s may still use the shared resources of %s. Move or stop the service first", m.Name, joinNames(names))
	}
	if s.Group.AttemptOn(m.No) != nil {
		return m.Name + " is being fenced. Try again when hanode fence status shows that this has ended"
	}
	return ""
}

// WhyUnprotected returns why a spec would withdraw required fencing from a disk or an OCF agent that a node may still use, or "" (F7). It
// also returns that node. It does not consult the table of agents, which may differ between versions.
func (s *State) WhyUnprotected(next *cluster.Spec) (why, node string) {
	for i := range s.Services {
		v := &s.Services[i]
		old, now := s.compiled.Service(v.Name), next.Service(v.Name)
		if v.Lock.Unclean.Node == 0 || old == nil {
			continue
		}
		dropped := !now.RequiresFence() && slices.ContainsFunc(old.Processes, func(p cluster.ProcessSpec) bool { return p.OCF != "" })
		for _, d := range old.Disks {
			dropped = dropped || !now.RequiresFence() || !slices.ContainsFunc(now.Disks, func(e cluster.DiskSpec) bool { return e.Device == d.Device })
		}
		if dropped {
			node = s.MemberName(v.Lock.Unclean.Node)
			return fmt.Sprintf("%s may still use the shared resources of %s, which this spec no longer protects. Run hanode service stop %[2]s first",
				node, v.Name), node
		}
	}
	return "", ""
}

// requireFence follows the spec's key fence. A holder that was removed has ended its tenure, and never sees the new spec.
func (s *State) requireFence(v *Service, spec *cluster.ServiceSpec) {
	v.Lock.Require(spec.RequiresFence())
	if m := s.Member(v.Lock.Unclean.Node); m != nil && m.Removed {
		v.Lock.Unclean = lock.Holder{}
	}
}
