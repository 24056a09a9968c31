package state

import "fmt"

// Arbiter is the third party of the tickets that this site shares with another one.
type Arbiter struct {
	ID     string   `pb:"1"` // the same at both sites; it ends with the arbiter's registers
	Name   string   `pb:"2"`
	Addrs  []string `pb:"3"`
	Access []byte   `pb:"4"` // what a node needs to reach it; a secret
}

// ArbiterID is the id of the arbiter that this site has joined; "": none.
func (s *State) ArbiterID() string {
	if s.Arbiter == nil {
		return ""
	}
	return s.Arbiter.ID
}

// arbiterSet names the arbiter, or removes it. Each ticket follows by its own rules.
func (s *State) arbiterSet(index uint64, c *Command) Outcome {
	if a := *c.ArbiterSet; a.ID != "" {
		s.Arbiter = &a
		s.event(index, c, "arbiter-added", a.Name, "info", fmt.Sprintf("%s was added as the arbiter by %s", a.Name, c.Who))
	} else if old := s.Arbiter; old != nil {
		s.Arbiter = nil
		s.event(index, c, "arbiter-removed", old.Name, "warn", fmt.Sprintf("the arbiter %s was removed by %s", old.Name, c.Who))
	}
	return Outcome{}
}
