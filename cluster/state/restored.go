package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/pbwire"
)

// Restored is what a cluster that is made anew takes over from the backup of another one. Nothing that grows there goes back here: fork count,
// epochs, generations, spec versions and decision numbers go on from what the backup says, and epochs leave room for everything that the old
// cluster may have done after the backup was made.
type Restored struct {
	From         string            `pb:"1"` // the old cluster's id
	ForkCount    uint64            `pb:"2"` // the old one's
	Spec         SpecVersion       `pb:"3"`
	Services     []RestoredService `pb:"4"`
	LastDecision uint64            `pb:"5"`
	LastEvent    uint64            `pb:"6"`
	LogTime      int64             `pb:"7"` // when the backup was made, by the old cluster's clocks
	Was          []string          `pb:"8"` // ids that copies of volumes may carry: of the old cluster, and of those that it was made from, oldest first
}

// RestoredService is where the lock of one service stood.
type RestoredService struct {
	Name   string             `pb:"1"`
	Epoch  cluster.Epoch      `pb:"2"`
	Gen    cluster.Generation `pb:"3"`
	Ticket ticket.Record      `pb:"4"`
	MAC    string             `pb:"5"` // see Service
	VRID   uint32             `pb:"6"`
}

// forkEpochs is by how much epochs grow when a cluster is forked or made anew (protocol, situation e').
const forkEpochs = 1 << 32

// Restore takes from s what a new cluster is made with.
func (s *State) Restore() *Restored {
	r := &Restored{From: s.ClusterID, ForkCount: s.ForkCount, Spec: s.Spec, LastDecision: s.LastDecision, LastEvent: s.LastEvent, LogTime: s.LogTime}
	r.Was = append(slices.Clone(s.Was), s.ClusterID)
	for _, list := range [][]Service{s.Services, s.Gone} {
		for i := range list {
			r.Services = append(r.Services, RestoredService{Name: list[i].Name, Epoch: list[i].Lock.Epoch, Gen: list[i].Lock.Gen, Ticket: list[i].Lock.Ticket,
				MAC: list[i].MAC, VRID: uint32(list[i].vrid())})
		}
	}
	return r
}

// BeginOn lets the data of services begin on the node where the backup is restored, and not on the first node of their lists, which joins later and might bring none, or
// older ones. What is returned is founded with: it names that node first. changed: the spec as it was has to follow once the node is a member.
func (r *Restored) BeginOn(node string) (first *Restored, changed bool, err error) {
	if len(r.Spec.Compiled) == 0 {
		return r, false, nil
	}
	spec, err := cluster.DecodeSpec(r.Spec.Compiled)
	if err != nil {
		return nil, false, fmt.Errorf("cannot read the spec in the backup: %w", err)
	}
	for i := range spec.Services {
		s := &spec.Services[i]
		if at := slices.Index(s.Nodes, node); at > 0 && s.HasData() {
			s.Nodes = slices.Insert(slices.Delete(s.Nodes, at, at+1), 0, node)
			changed = true
		}
	}
	if !changed {
		return r, false, nil
	}
	out := *r
	out.Spec.Compiled, err = spec.Encode()
	return &out, true, err
}

// Encode and DecodeRestored keep it on disk between the restore and the first start.
func (r *Restored) Encode() []byte { return pbwire.Marshal(r) }

// DecodeRestored reads what Encode wrote.
func DecodeRestored(b []byte) (*Restored, error) {
	r := new(Restored)
	if err := pbwire.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("cannot read the state to restore from the backup: %w", err)
	}
	return r, nil
}

// restored fills a new cluster from a backup. Its services are stopped: nobody here knows what the old members do, and whether they are off.
func (s *State) restored(r *Restored) Outcome {
	s.ForkCount, s.Spec, s.LastDecision, s.LastEvent, s.LogTime = r.ForkCount+1, r.Spec, r.LastDecision, r.LastEvent, r.LogTime
	s.Was = r.Was
	if err := s.decodeSpec(); err != nil {
		return Outcome{Result: lock.Conflict, Text: err.Error()}
	}
	for _, old := range r.Services {
		v := Service{Name: old.Name, Lock: lock.Service{Epoch: old.Epoch + forkEpochs, Gen: old.Gen + 1}, Stopped: true, StoppedBy: fmt.Sprintf("restore of cluster %.8s", r.From)}
		v.Lock.Ticket, v.MAC, v.VRID = old.Ticket, old.MAC, old.VRID
		v.Lock.Ticket.Recover()
		if s.FeatureLevel >= cluster.LevelEvidence && s.compiled.Service(old.Name).HasFiles() {
			// The volumes of the old cluster count as added and removed, so the node that the service starts from does not create empty ones.
			v.Files = 2
		}
		s.LastService++
		v.No = cluster.ServiceNo(s.LastService)
		if s.compiled.Service(old.Name) == nil {
			s.Gone = append(s.Gone, v)
			continue
		}
		s.Services = append(s.Services, v)
	}
	return Outcome{}
}

// AwaitsFirstStart reports whether the service has not been active since its cluster was restored. Its in-sync set then only
// names the node that it is to start from, whose data nobody has examined.
func (v *Service) AwaitsFirstStart() bool {
	inTerm := v.Lock.Epoch - ticket.InTerm(cluster.Epoch(0), ticket.TermOf(v.Lock.Epoch)) // a move between sites raises the epoch too
	return inTerm >= forkEpochs && v.Lock.Holder.Node == 0 && v.Files > 1
}

// followReplacement lets restored services start from a member that has just replaced their first node. That member has never
// opened a replica, so it waits for the files too. After a recovery, which sets Forced, the in-sync node has real data instead.
func (s *State) followReplacement(added *Member) {
	if s.FeatureLevel < cluster.LevelEvidence || added.Role != cluster.RoleNode {
		return
	}
	for i := range s.Services {
		v := &s.Services[i]
		restored := v.AwaitsFirstStart() && v.Lock.Forced == 0 && !v.Lock.Ticket.Elsewhere()
		if first := v.Lock.InSync.List(); restored && len(first) == 1 && first[0] != added.No && s.MemberName(first[0]) == added.Name {
			s.withData(v, &cluster.ServiceSpec{Nodes: []string{added.Name}})
		}
	}
}

// deriveFromSpec builds the records that specApply builds, for a spec that came from a backup. It also runs when the feature
// level is raised, which repairs a cluster that an older version has restored.
func (s *State) deriveFromSpec(index uint64, c *Command) {
	if s.FeatureLevel < cluster.LevelEvidence || c.Init == nil && c.Level == nil {
		return
	}
	for i := range s.Services {
		v := &s.Services[i]
		s.defineJobs(index, c.At, v, s.compiled.Service(v.Name))
	}
}
