package claim

import (
	"slices"
	"time"
)

// Protection says whether a service survives the failure of any one member.
type Protection struct{ level int }

const (
	unknown = iota
	down
	degraded
	protected
)

// protectionNames are released values of the JSON key "protection".
var protectionNames = []string{unknown: "unknown", down: "down", degraded: "degraded", protected: "protected"}

func (p Protection) String() string { return protectionNames[p.level] }

// Holds reports whether the protection is proven.
func (p Protection) Holds() bool { return p.level == protected }

// Reported reads a claim that another node, or an earlier step, has built. Any other text is unknown.
func Reported(name string) Protection {
	return Protection{max(slices.Index(protectionNames, name), unknown)}
}

// ActiveStandby is the evidence about a service that has one active node.
type ActiveStandby struct {
	SpareVote       Fact // a quorum remains after the loss of any one member
	ActiveReady     Fact
	StandbyReady    Fact
	StandbyVerified Fact // its verification has finished
	Automatic       Fact // the planner would promote that standby without an operator
}

// Protection accepts facts that are younger than maxAge.
func (e ActiveStandby) Protection(maxAge time.Duration) Protection {
	return judge(maxAge, e.SpareVote, e.ActiveReady, e.StandbyReady, e.StandbyVerified, e.Automatic)
}

// Everywhere is the evidence about a service that runs on all of its nodes.
type Everywhere struct {
	Ready             []Fact // one for each node
	SpareVote         Fact
	RunsWithoutQuorum bool
}

// Protection accepts facts that are younger than maxAge.
func (e Everywhere) Protection(maxAge time.Duration) Protection {
	facts := append([]Fact{Current(len(e.Ready) > 1)}, e.Ready...)
	if !e.RunsWithoutQuorum {
		facts = append(facts, e.SpareVote)
	}
	return judge(maxAge, facts...)
}

// Stopped is the protection of a service that an operator has stopped, which no failure can interrupt.
func Stopped(inLog Fact) Protection { return judge(0, inLog) }

// Cluster is the evidence about a cluster, apart from its services.
type Cluster struct {
	SpareVote Fact
	Admitted  Fact // this node has the cluster's current state

	// SmallStandby is true of a site with fewer than three voters, all reachable, whose services all run at another site.
	// The failure of one of its members stops nothing.
	SmallStandby bool
}

// Protection accepts only current facts.
func (e Cluster) Protection() Protection {
	if e.SmallStandby {
		return judge(0, e.Admitted)
	}
	return judge(0, e.SpareVote, e.Admitted)
}

// And is the protection of a whole that consists of two parts. A known fault outranks a doubt.
func (p Protection) And(other Protection) Protection {
	for _, level := range []int{down, degraded, unknown} {
		if p.level == level || other.level == level {
			return Protection{level}
		}
	}
	return p
}

func judge(maxAge time.Duration, facts ...Fact) Protection {
	p := Protection{protected}
	for _, f := range facts {
		if f.observed && !f.holds {
			p = p.And(Protection{degraded})
		} else if !f.observed || f.age > 0 && f.age >= maxAge {
			p = p.And(Protection{unknown})
		}
	}
	return p
}
