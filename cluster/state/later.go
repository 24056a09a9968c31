package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
)

// What an operator wants of a service for a time, or at a time. Whoever decides compares the times with its own clock.

// Avoid keeps a service off one of its nodes.
type Avoid struct {
	Service string `pb:"1"`
	Node    string `pb:"2"` // with Clear, "" is all
	Until   int64  `pb:"3"` // wall clock, ms; 0: until somebody ends it
	Who     string `pb:"4"`
	Clear   bool   `pb:"5"`
}

// Appointment is a switchover at a time. The active carries it out.
type Appointment struct {
	Service string `pb:"1"`
	At      int64  `pb:"2"` // wall clock, ms
	To      string `pb:"3"` // "" with the command that ends the one of this time
	Who     string `pb:"4"`
	Reason  string `pb:"5"`
	Missed  string `pb:"6"` // why it was not carried out; it stays for people to see
}

// Avoids says which nodes a service is to be kept off now.
func (s *State) Avoids(v *Service, wall int64) (out cluster.MemberSet) {
	for _, a := range v.Avoids {
		if m := s.MemberByName(a.Node); m != nil && (a.Until == 0 || a.Until > wall) {
			out = out.With(m.No)
		}
	}
	return out
}

func (s *State) avoid(index uint64, c *Command) Outcome {
	a := *c.Avoid
	v := s.ServiceByName(a.Service)
	if v == nil {
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("there is no service named %s", a.Service)}
	}
	if spec := s.compiled.Service(a.Service); !a.Clear && (spec == nil || !slices.Contains(spec.Nodes, a.Node)) {
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("%s is not one of the nodes of %s", a.Node, a.Service)}
	}
	v.Avoids = slices.DeleteFunc(slices.Clone(v.Avoids), func(o Avoid) bool { return o.Node == a.Node || a.Node == "" })
	text := fmt.Sprintf("%s can run on all of its nodes again", a.Service)
	if !a.Clear {
		v.Avoids = append(v.Avoids, a)
		text = fmt.Sprintf("%s is set to avoid %s%s", a.Service, a.Node, untilText(a.Until))
	} else if a.Node != "" {
		text = fmt.Sprintf("%s can run on %s again", a.Service, a.Node)
	}
	s.event(index, c, "avoid", a.Service, "info", text+", as requested by "+c.Who)
	return Outcome{Service: v.No}
}

func untilText(at int64) string {
	if at == 0 {
		return ""
	}
	return " until " + moment(at)
}

func moment(at int64) string { return time.UnixMilli(at).UTC().Format("2006-01-02 15:04 UTC") }

func (s *State) appointment(index uint64, c *Command) Outcome {
	a := *c.Appointment
	v := s.ServiceByName(a.Service)
	if v == nil {
		return Outcome{Result: lock.Unknown, Text: fmt.Sprintf("there is no service named %s", a.Service)}
	}
	if a.To != "" {
		v.Appointment = &a
		s.event(index, c, "switchover-at", a.Service, "info", fmt.Sprintf("a switchover of %s to %s was scheduled for %s by %s", a.Service, a.To, moment(a.At), c.Who))
		return Outcome{Service: v.No}
	}
	have := v.Appointment
	if have == nil || have.At != a.At || have.Missed != "" && a.Missed != "" {
		return Outcome{Result: lock.Conflict, Text: fmt.Sprintf("no switchover of %s is scheduled for that time", a.Service)}
	}
	if a.Missed != "" {
		missed := *have
		missed.Missed, v.Appointment = a.Missed, &missed
		s.event(index, c, "switchover-missed", a.Service, "warn", fmt.Sprintf("%s was not switched over to %s at %s: %s", a.Service, have.To, moment(a.At), a.Missed))
		return Outcome{Service: v.No}
	}
	v.Appointment = nil
	s.event(index, c, "switchover-over", a.Service, "info", fmt.Sprintf("the switchover of %s at %s was removed from the schedule by %s", a.Service, moment(a.At), c.Who))
	return Outcome{Service: v.No}
}
