package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Rewind requests a point-in-time recovery of a service, or reports its result. Exactly one of the two is set.
type Rewind struct {
	Service string                `pb:"1"`
	Request *RewindRequest        `pb:"2"`
	Result  *cluster.RewindResult `pb:"3"`
}

// RewindRequest names a restore point and the node whose archive has it.
type RewindRequest struct {
	Number uint64           `pb:"1"` // greater than that of every earlier rewind
	Epoch  cluster.Epoch    `pb:"2"` // in which it was planned
	Node   cluster.MemberNo `pb:"3"`
	Point  string           `pb:"4"` // the restore point, for people

	ToEpoch cluster.Epoch      `pb:"5"`
	ToGen   cluster.Generation `pb:"6"`
	ToSeq   uint64             `pb:"7"`

	NoUndo  bool `pb:"8"` // level 6
	InPlace bool `pb:"9"` // level 6
}

// To is the position of the restore point.
func (r *RewindRequest) To() cluster.Position {
	return cluster.Position{Epoch: r.ToEpoch, Gen: r.ToGen, Seq: r.ToSeq}
}

// RewindLeftSite is the outcome of a rewind whose service left this site before the result was known.
// The data decides it: the other site has the old state, or finishes the patch.
const RewindLeftSite cluster.RewindOutcome = "unknown"

// RewindRecord is the latest rewind of a service.
type RewindRecord struct {
	Request RewindRequest        `pb:"1"`
	Who     string               `pb:"2"`
	Reason  string               `pb:"3"`
	Attempt cluster.Epoch        `pb:"4"` // the only Grant that may stage the patch
	Grant   cluster.Epoch        `pb:"5"` // the latest Grant since the request
	Result  cluster.RewindResult `pb:"6"`
}

// Running reports whether the rewind is requested or being carried out. A nil record is no rewind.
func (r *RewindRecord) Running() bool { return r != nil && r.Result.Outcome == "" }

// Requested reports whether the rewind still waits for its Grant.
func (r *RewindRecord) Requested() bool { return r.Running() && r.Attempt == 0 }

// Failed reports whether the last promotion could not apply the committed patch.
func (r *RewindRecord) Failed() bool { return r != nil && r.Result.Outcome == cluster.RewindFailed }

// Pending returns what volume servers must know. It is the zero value once the rewind has ended.
func (r *RewindRecord) Pending() cluster.PendingRewind {
	if !r.Running() && !r.Failed() {
		return cluster.PendingRewind{}
	}
	return cluster.PendingRewind{Number: r.Request.Number, To: r.Request.To(), Attempt: r.Attempt, Grant: r.Grant,
		NoUndo: r.Request.NoUndo, InPlace: r.Request.InPlace}
}

// Granted notes a Grant. The first one after the request is the only attempt, and ends the rewind if it went to another node (R2).
func (r *RewindRecord) Granted(e cluster.Epoch, to cluster.MemberNo, forced bool) {
	switch {
	case r.Requested() && (to != r.Request.Node || forced):
		r.Result = cluster.RewindResult{Number: r.Request.Number, Outcome: cluster.NotRewound, Why: "the service was taken over before the rewind could begin"}
	case r.Requested():
		r.Attempt, r.Grant = e, e
	default:
		r.Grant = e
	}
}

// Report takes a result, and reports whether it counts. Only the latest tenure knows the state of the data (R7).
// A finished patch overrides an earlier result, because a forced promotion may bring back a commit that its predecessor never had.
func (r *RewindRecord) Report(res *cluster.RewindResult) bool {
	if r == nil || res.Number != r.Request.Number || res.Attempt != r.Attempt {
		return false
	}
	pending := r.Pending().Number != 0
	switch res.Outcome {
	case cluster.Rewound:
		if r.Attempt == 0 || r.Result.Outcome == cluster.Rewound || pending && res.Grant != r.Grant {
			return false
		}
	case cluster.NotRewound, cluster.RewindFailed:
		if !pending || res.Grant != r.Grant || res.Outcome == r.Result.Outcome && res.Why == r.Result.Why {
			return false
		}
	default:
		return false
	}
	r.Result = *res
	return true
}

// RewindRefusal says why a service cannot be rewound now, and what to do. It returns empty strings if it can.
func (s *State) RewindRefusal(v *Service) (why, do string) {
	spec := s.compiled.Service(v.Name)
	switch r := v.Rewind; {
	case spec == nil || len(spec.Volumes) == 0:
		return "the service has no volumes", "choose a service that has a volume and a rewind block"
	case len(spec.Memories) > 0:
		return "the service has memory regions, which have no restore points and would no longer match the files",
			"restore individual files with hanode rewind restore"
	case r.Running():
		return fmt.Sprintf("rewind %d, requested by %s, is still in progress", r.Request.Number, r.Who), "wait until it has finished; see hanode explain " + v.Name
	case r.Failed():
		return fmt.Sprintf("rewind %d is committed but could not be applied: %s", r.Request.Number, r.Result.Why),
			"fix the cause, and start the service if it is stopped; hanode then finishes that rewind"
	case v.Lock.Ticket.Elsewhere():
		return "the service is owned by site " + v.Lock.Ticket.Other, "run the command on a node of that site"
	case v.Lock.Ticket.Bars():
		return "the service is moving to site " + v.Lock.Ticket.Other, "wait until the move has finished; see hanode site status"
	case v.Lock.Held:
		return "the service is held: " + v.HeldWhy, fmt.Sprintf("run hanode service stop %s and hanode service clear %[1]s, then rewind it", v.Name)
	}
	return "", ""
}

// whyRewindBlocks refuses a spec that changes the volumes or the archive of a service that is being rewound (R9). Without its volumes,
// no promotion would ever report a result. Without its archive, the rewind could not be undone, or not be finished if it is in place.
func (s *State) whyRewindBlocks(next *cluster.Spec) string {
	same := func(a, b cluster.VolumeSpec) bool { return a.Name == b.Name && a.Backing == b.Backing }
	for i := range s.Services {
		v := &s.Services[i]
		was, is := s.compiled.Service(v.Name), next.Service(v.Name)
		if was == nil || is == nil || !v.Rewind.Running() && !v.Rewind.Pending().InPlace {
			continue
		}
		dropsNode := s.FeatureLevel >= cluster.LevelEvidence && slices.ContainsFunc(was.ArchiveNodes(), func(n string) bool { return !is.ArchivesOn(n) })
		if dropsNode || !slices.EqualFunc(was.Volumes, is.Volumes, same) || was.RewindDir() != is.RewindDir() {
			why := v.Name + " is being rewound, so its volumes and its archive cannot be changed; wait until the rewind has finished"
			if v.Rewind.Failed() {
				why += ". If every archive with the restore point is lost, remove the service (hanode apply --remove) and restore a backup"
			}
			return why
		}
	}
	return ""
}

// dropRewindRequests ends the rewinds that wait for their Grant when a cluster is recovered. The lost part of the log may have ended them long ago (R2).
func (s *State) dropRewindRequests(index uint64, c *Command) {
	for i := range s.Services {
		if v := &s.Services[i]; v.Rewind.Requested() {
			v.Rewind.Result = cluster.RewindResult{Number: v.Rewind.Request.Number, Outcome: cluster.NotRewound, Why: "the cluster was recovered, and its log has no record that the rewind began"}
			s.rewindEnded(index, c, v)
		}
	}
}

func (s *State) rewind(index uint64, c *Command) Outcome {
	v := s.ServiceByName(c.Rewind.Service)
	switch {
	case v == nil:
		return Outcome{Result: lock.Unknown, Text: "there is no service named " + c.Rewind.Service}
	case c.Rewind.Request != nil:
		return s.requestRewind(index, c, v)
	case c.Rewind.Result == nil || !v.Rewind.Report(c.Rewind.Result):
		return Outcome{Result: lock.Conflict, Text: "the result does not belong to the current rewind of " + v.Name}
	}
	s.rewindEnded(index, c, v)
	return Outcome{Service: v.No}
}

func (s *State) requestRewind(index uint64, c *Command, v *Service) Outcome {
	r := c.Rewind.Request
	if why, do := s.RewindRefusal(v); why != "" {
		return Outcome{Result: lock.Conflict, Text: why + "; " + do}
	}
	if r.Epoch != v.Lock.Epoch || r.Number == 0 || v.Rewind != nil && r.Number <= v.Rewind.Request.Number {
		return Outcome{Result: lock.StaleEpoch, Text: v.Name + " has moved or was rewound since the plan was made; run the command again"}
	}
	if result := v.Lock.MayHold(&s.Group, lock.Holder{Node: r.Node, Inc: s.Group.Admission(r.Node).Inc}); result != lock.Accepted {
		return Outcome{Result: result, Text: s.MemberName(r.Node) + " cannot take over " + v.Name}
	}
	v.Rewind = &RewindRecord{Request: *r, Who: c.Who, Reason: c.Reason}
	s.event(index, c, "rewind-requested", v.Name, "warn", fmt.Sprintf("%s requested rewind %d of %s to %s", c.Who, r.Number, v.Name, r.Point))
	return Outcome{Service: v.No}
}

// followRewind updates a service's rewind after an accepted command that may have moved the service.
func (s *State) followRewind(index uint64, c *Command, o *Outcome) {
	v := s.Service(o.Service)
	if v == nil || v.Rewind.Pending().Number == 0 {
		return
	}
	r := v.Rewind
	switch {
	case c.Grant != nil || c.Force != nil:
		r.Granted(v.Lock.Epoch, v.Lock.Holder.Node, c.Force != nil)
		o.Rewinding = true
	case v.Lock.Ticket.Elsewhere() && r.Requested():
		r.Result = cluster.RewindResult{Number: r.Request.Number, Outcome: cluster.NotRewound, Why: "the service moved to the other site before the rewind could begin"}
	case v.Lock.Ticket.Elsewhere():
		r.Result = cluster.RewindResult{Number: r.Request.Number, Attempt: r.Attempt, Outcome: RewindLeftSite}
	}
	if r.Pending().Number == 0 {
		s.rewindEnded(index, c, v)
	}
}

func (s *State) rewindEnded(index uint64, c *Command, v *Service) {
	r := v.Rewind
	n := r.Request.Number
	switch r.Result.Outcome {
	case cluster.Rewound:
		previous := "has the bookmark " + cluster.UndoBookmark(n)
		if r.Request.NoUndo {
			previous = "was discarded, as requested"
			if d := s.Decision(v.LastMove); d != nil {
				d.Lost = "all changes since " + r.Request.Point + ", as requested with --no-undo"
			}
		}
		s.event(index, c, "rewound", v.Name, "warn", fmt.Sprintf("%s was rewound to %s. The previous state %s", v.Name, r.Request.Point, previous))
	case cluster.NotRewound:
		s.event(index, c, "not-rewound", v.Name, "warn", fmt.Sprintf("rewind %d of %s was aborted and changed nothing: %s", n, v.Name, r.Result.Why))
	case cluster.RewindFailed:
		s.event(index, c, "rewind-failed", v.Name, "crit", fmt.Sprintf("%s is down because rewind %d cannot be applied: %s", v.Name, n, r.Result.Why))
	default:
		s.event(index, c, "rewind-unknown", v.Name, "warn", fmt.Sprintf("%s failed over to the other site during rewind %d. Run hanode explain there to see whether it was rewound", v.Name, n))
	}
}
