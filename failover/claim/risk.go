package claim

import (
	"fmt"
	"strings"
)

// Nothing is the released text and verdict of a risk that is ruled out. Other packages only compare with it.
const Nothing = "nothing"

// Risk says whether a command is proven to lose no data.
type Risk struct {
	none    bool
	because string
}

// None reports whether nothing is at risk.
func (r Risk) None() bool { return r.none }

// Verdict is the risk without its reason.
func (r Risk) Verdict() string {
	if r.none {
		return Nothing
	}
	return "unknown"
}

// String completes "At risk:".
func (r Risk) String() string {
	if r.because == "" {
		return r.Verdict()
	}
	return r.Verdict() + ", because " + r.because
}

// Command is the evidence about a command for which no replica is examined.
type Command struct {
	LeavesReplicas Fact // it does not change, remove or promote any replica
}

// Risk accepts only a current fact.
func (e Command) Risk() Risk { return Risk{none: e.LeavesReplicas.proven()} }

// Replicas is the evidence about the data of one service that a command affects.
type Replicas struct {
	Covered Fact   // the rule of replication/loss finds all of that data on replicas that remain
	Proof   string // where it finds the data
}

// Examined is the risk of a command that affects exactly these services.
func Examined(services []Replicas) Risk {
	var proofs []string
	for _, s := range services {
		if !s.Covered.proven() {
			return Risk{}
		}
		proofs = append(proofs, s.Proof)
	}
	const mostListed = 3
	switch {
	case len(proofs) == 0:
		return Risk{true, "no replica is affected"}
	case len(proofs) > mostListed:
		return Risk{true, fmt.Sprintf("the replicas of all %d services were checked", len(proofs))}
	}
	return Risk{true, strings.Join(proofs, "; ")}
}

// Target is the evidence about the replica from which a service continues after a site move or a forced failover. One fact is enough.
// It says nothing about memory regions, or about data that the service replicates itself.
type Target struct {
	NoVolumes       Fact // according to the spec of the site that owns the service
	HasLastWrite    Fact
	AwaitsLastWrite Fact // the move is canceled unless the replica confirms the last write after the service has stopped
}

// Risk accepts only current facts.
func (e Target) Risk() Risk {
	return Risk{none: e.NoVolumes.proven() || e.HasLastWrite.proven() || e.AwaitsLastWrite.proven()}
}

// OwnData is the risk of any move of a service for which ReplicatesItself is true.
func OwnData() Risk { return Risk{because: OwnReplication} }
