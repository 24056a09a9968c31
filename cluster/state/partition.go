package state

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Side records where a service with on_partition = "stop" may run. The eligible nodes that are not excluded are the kept side.
type Side struct {
	Rev      uint64            `pb:"1"` // counts the changes
	Excluded cluster.MemberSet `pb:"2"`
}

// Partition is the command that excludes nodes from a service, or readmits them.
type Partition struct {
	Service  cluster.ServiceNo `pb:"1"`
	Rev      uint64            `pb:"2"` // of the Side on which the decision is based
	Excluded cluster.MemberSet `pb:"3"` // the new set
}

// Change applies a Partition to the side of a service with the given nodes (rule P1). A command either excludes nodes or readmits them, and
// never excludes all, so each kept side shares a node with the one before it.
func (s *Side) Change(nodes cluster.MemberSet, p Partition) bool {
	excludes, readmits := p.Excluded&^s.Excluded != 0, s.Excluded&^p.Excluded != 0
	if p.Rev != s.Rev || excludes == readmits || p.Excluded&^nodes != 0 || p.Excluded == nodes {
		return false
	}
	s.set(p.Excluded)
	return true
}

func (s *Side) set(excluded cluster.MemberSet) {
	if excluded != s.Excluded {
		s.Rev, s.Excluded = s.Rev+1, excluded
	}
}

// follow adapts the side to a changed spec or membership. If an operator has removed all kept nodes, the remaining ones are readmitted.
func (s *Side) follow(spec *cluster.ServiceSpec, nodes cluster.MemberSet) {
	if !spec.StopsOnPartition() || nodes&^s.Excluded == 0 {
		nodes = 0
	}
	s.set(s.Excluded & nodes)
}

func (s *State) partition(index uint64, c *Command) Outcome {
	v := s.Service(c.Partition.Service)
	if v == nil {
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("service number %d is not in the spec", c.Partition.Service)}
	}
	severity := "info"
	if c.Partition.Excluded&^v.Side.Excluded != 0 {
		severity = "warn"
	}
	if !s.compiled.Service(v.Name).StopsOnPartition() || !v.Side.Change(v.Lock.Eligible, *c.Partition) {
		return Outcome{Result: lock.Conflict, Text: "the decision does not apply to the current nodes of " + v.Name}
	}
	if d := c.Decision; d != nil {
		s.event(index, c, d.Kind, v.Name, severity, d.Sentence)
	}
	return Outcome{Service: v.No}
}
