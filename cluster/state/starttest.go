package state

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/hanode/hanode/cluster"
)

// KindStartTest is the kind of a decision that records whether a service worked on the node To, after a move or in a drill.
// The status and the preference among standbys depend on it.
const KindStartTest = "start-test"

const valueTested = "tested"

// StartTest returns the command that records such a result, or nil if the log implies it already.
// A failure after another Grant is recorded again, because the earlier record is discarded sooner.
func (s *State) StartTest(tested *cluster.ServiceSpec, node string, passed bool, sentence string) *Command {
	if tested == nil {
		return nil
	}
	if last := s.FailedStart(tested, node); passed && last == nil || !passed && last != nil && !s.grantedAfter(last) {
		return nil
	}
	d := &Decision{Kind: KindStartTest, Service: tested.Name, From: node, To: node, OrderedBy: "policy", Outcome: "failed",
		Sentence: ShortJobReason(sentence), Values: map[string]string{valueTested: startDigest(tested)}}
	if passed {
		d.Outcome = "done"
	}
	return &Command{Who: "policy", Decision: d}
}

// grantedAfter reports whether the service of a record has been granted to its node again.
func (s *State) grantedAfter(record *Decision) bool {
	return slices.ContainsFunc(s.Decisions, func(d Decision) bool {
		return d.ID > record.ID && d.Service == record.Service && d.To == record.To && d.EpochTo > d.EpochFrom
	})
}

// FailedStart returns the record of a failed start on a node, or nil if there is none or newer evidence has replaced it.
func (s *State) FailedStart(spec *cluster.ServiceSpec, node string) *Decision {
	for i := range slices.Backward(s.Decisions) {
		switch d := &s.Decisions[i]; {
		case d.Service != spec.Name:
		case d.Kind == "clear":
			return nil
		case d.To != node:
		case d.Kind == KindStartTest && d.Outcome == "failed" && d.Values[valueTested] == startDigest(spec):
			return d
		case d.Kind == KindStartTest, d.EpochTo > d.EpochFrom && d.ReadyMs > 0:
			return nil
		}
	}
	return nil
}

// FailedStarts returns, by service, the nodes for which FailedStart has a record.
func (s *State) FailedStarts() map[string]cluster.MemberSet {
	nodes := map[string]cluster.MemberSet{}
	for i := range s.Decisions {
		if d := &s.Decisions[i]; d.Kind == KindStartTest && d.Outcome == "failed" {
			if spec, m := s.Compiled().Service(d.Service), s.MemberByName(d.To); spec != nil && m != nil && s.FailedStart(spec, d.To) != nil {
				nodes[d.Service] = nodes[d.Service].With(m.No)
			}
		}
	}
	return nodes
}

// WasReady reports whether the recorded decisions show that a service has become ready on some node.
func (s *State) WasReady(v *Service) bool {
	for i := range slices.Backward(s.Decisions) {
		switch d := &s.Decisions[i]; {
		case d.ID > v.LastMove || d.Service != v.Name || d.EpochTo <= d.EpochFrom:
		case d.ReadyMs > 0:
			return true
		case d.Kind == "start": // earlier ones may be of a removed service with the same name
			return false
		}
	}
	return false
}

// NodesByLastGrant returns the nodes to which the recorded decisions have granted a service, least recently first.
func (s *State) NodesByLastGrant(service string) []string {
	var nodes []string
	for i := range s.Decisions {
		if d := &s.Decisions[i]; d.Service == service && d.EpochTo > d.EpochFrom {
			nodes = append(slices.DeleteFunc(nodes, func(n string) bool { return n == d.To }), d.To)
		}
	}
	return nodes
}

// NodesThatGaveUp returns the nodes that have given a service up in a recorded failover after a time, most recently first.
func (s *State) NodesThatGaveUp(service string, after int64) []string {
	var nodes []string
	for i := range slices.Backward(s.Decisions) {
		d := &s.Decisions[i]
		if d.Service == service && d.At > after && d.ServiceFailed() && !slices.Contains(nodes, d.From) {
			nodes = append(nodes, d.From)
		}
	}
	return nodes
}

// startDigest identifies the parts of a spec that can make a start fail.
func startDigest(s *cluster.ServiceSpec) string {
	data, _ := json.Marshal([]any{s.Processes, s.Hooks, s.Checks, s.VIPs, s.Volumes, s.Disks, s.Drill}) // the log stores them as JSON
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}
