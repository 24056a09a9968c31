package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// maxOperators bounds how many may give orders from elsewhere.
const maxOperators = 64

// Operator is a person or program that may ask the nodes over the network, with a certificate of its own. Whoever is not in this list may not,
// whatever certificate it shows.
type Operator struct {
	ID     cluster.NodeID `pb:"1"` // of the certificate
	Name   string         `pb:"2"`
	Role   string         `pb:"3"` // read, operate, admin
	Serial string         `pb:"4"`
	Until  int64          `pb:"5"` // end of the certificate, wall clock, ms
	Who    string         `pb:"6"` // who let it in
}

// OperatorSet lets an operator in, in the place of one of the same name, or takes one out.
type OperatorSet struct {
	Operator Operator `pb:"1"`
	Remove   bool     `pb:"2"` // only Operator.Name counts
}

// OperatorByID returns the operator with this certificate's identity, nil if there is none.
func (s *State) OperatorByID(id cluster.NodeID) *Operator {
	for i := range s.Operators {
		if s.Operators[i].ID == id {
			return &s.Operators[i]
		}
	}
	return nil
}

func (s *State) operatorSet(index uint64, c *Command) Outcome {
	o := c.OperatorSet.Operator
	at := slices.IndexFunc(s.Operators, func(x Operator) bool { return x.Name == o.Name })
	switch {
	case c.OperatorSet.Remove && at < 0:
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("there is no remote operator named %s; see hanode operator list", o.Name)}
	case c.OperatorSet.Remove:
		s.Operators = slices.Delete(slices.Clone(s.Operators), at, at+1)
		s.event(index, c, "operator-removed", o.Name, "info", fmt.Sprintf("remote access for %s was revoked by %s", o.Name, c.Who))
	case at >= 0:
		s.Operators[at] = o
		s.event(index, c, "operator-added", o.Name, "warn", fmt.Sprintf("a new remote access certificate for %s (role %s) was issued by %s", o.Name, o.Role, c.Who))
	case len(s.Operators) >= maxOperators:
		return Outcome{Result: lock.Conflict, Text: fmt.Sprintf("the limit of %d remote operators has been reached; remove one first", maxOperators)}
	default:
		s.Operators = append(s.Operators, o)
		s.event(index, c, "operator-added", o.Name, "warn", fmt.Sprintf("%s was granted remote access (role %s) by %s", o.Name, o.Role, c.Who))
	}
	return Outcome{}
}
