package state

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// Guest is a node of another site, which may hold copies of services' data. It is no member: it has no vote, is sent no beats and never holds a service. So it stands in a list of its
// own, and whatever goes through the members does not meet it.
//
// Guests are numbered from cluster.MaxMembers down, and members from 1 up; no number is given twice.
type Guest struct {
	No      cluster.MemberNo    `pb:"1"`
	ID      cluster.NodeID      `pb:"2"`
	Name    string              `pb:"3"`
	Site    string              `pb:"4"`
	Serial  string              `pb:"5"` // of its newest certificate
	Inc     cluster.Incarnation `pb:"6"` // of its present run; 0: it has not come yet
	Version string              `pb:"7"`
	Level   uint64              `pb:"8"` // the newest feature level that its run knows
	Asked   []byte              `pb:"9"` // as Member.Asked
	Unknown []byte              `pb:"unknown"`
}

// GuestSet takes a guest in (in exchange for a token), notes its present run or certificate, or takes it out.
type GuestSet struct {
	Guest     Guest  `pb:"1"` // No is given by the log. Without a token only ID, Inc, Version, Level and Serial count, and those that are empty stay
	TokenHash []byte `pb:"2"`
	Remove    bool   `pb:"3"` // only Guest.ID counts
}

// GuestByID returns the guest with this identity, nil if there is none.
func (s *State) GuestByID(id cluster.NodeID) *Guest {
	for i := range s.Guests {
		if s.Guests[i].ID == id {
			return &s.Guests[i]
		}
	}
	return nil
}

// GuestByName returns the guest that bears this name.
func (s *State) GuestByName(name string) *Guest {
	for i := range s.Guests {
		if s.Guests[i].Name == name {
			return &s.Guests[i]
		}
	}
	return nil
}

// full says that all numbers were given.
func (s *State) full() bool { return len(s.Members)+int(s.LastGuest) >= cluster.MaxMembers }

func (s *State) guestSet(index uint64, c *Command) Outcome {
	set := c.GuestSet
	have := s.GuestByID(set.Guest.ID)
	switch {
	case len(set.TokenHash) > 0:
		return s.guestAdd(index, c)
	case have == nil:
		return Outcome{Result: lock.Unknown, Text: "this machine is not a remote node of the cluster, or was removed; invite its site again with hanode site invite"}
	case set.Remove:
		gone := *have
		s.Guests = slices.DeleteFunc(slices.Clone(s.Guests), func(g Guest) bool { return g.ID == gone.ID })
		s.event(index, c, "guest-removed", gone.Name, "warn", fmt.Sprintf("remote node %s at site %s was removed by %s", gone.Name, gone.Site, c.Who))
		return Outcome{Member: gone.No}
	case set.Guest.Inc != 0 && set.Guest.Inc < have.Inc:
		return Outcome{Result: lock.Conflict, Member: have.No, Text: "a newer instance of this remote node has already joined; this state directory was restored from an old backup or is in use on two machines"}
	}
	if g := &set.Guest; g.Inc != 0 {
		have.Inc, have.Version, have.Level = g.Inc, g.Version, g.Level
	}
	if set.Guest.Serial != "" {
		have.Serial = set.Guest.Serial
	}
	return Outcome{Member: have.No}
}

func (s *State) guestAdd(index uint64, c *Command) Outcome {
	g := c.GuestSet.Guest
	t := s.token(c.GuestSet.TokenHash)
	switch {
	case t == nil || t.Role != cluster.RoleGuest:
		return Outcome{Result: lock.Unknown, Text: "the cluster does not recognize this token; create a new one with hanode site invite"}
	case t.Used:
		return Outcome{Result: lock.Conflict, Text: "this token has already been used; create a new one with hanode site invite"}
	case t.Until < c.At:
		return Outcome{Result: lock.Conflict, Text: "this token has expired; create a new one with hanode site invite"}
	case s.MemberByName(g.Name) != nil || s.GuestByName(g.Name) != nil:
		return Outcome{Result: lock.Conflict, Text: fmt.Sprintf("the name %s is already in use in that cluster; choose another with --name", g.Name)}
	case s.MemberByID(g.ID) != nil || s.GuestByID(g.ID) != nil:
		return Outcome{Result: lock.Conflict, Text: "this state directory has already been used to join"}
	case s.full():
		return Outcome{Result: lock.Conflict, Text: fmt.Sprintf("the cluster has reached its lifetime limit of %d members and remote nodes; create a new cluster", cluster.MaxMembers)}
	}
	t.Used = true
	g.No = cluster.MaxMembers - cluster.MemberNo(s.LastGuest)
	g.Site, g.Inc = t.Site, 0
	s.LastGuest++
	s.Guests = append(s.Guests, g)
	s.event(index, c, "guest-added", g.Name, "info", fmt.Sprintf("%s at site %s was added as a remote node and can store replicas", g.Name, g.Site))
	return Outcome{Member: g.No}
}
