package loss

import (
	"fmt"
	"slices"
	"strings"
)

// Stored is what a node has on its disks of the volumes that a new spec is about to put into service.
type Stored struct {
	Replica           // is empty if the service already has volumes, because the log then knows which replicas are in sync
	Missing  []string `json:"missing,omitempty"`  // volumes that would be created empty
	Unserved []string `json:"unserved,omitempty"` // volumes that were just adopted
}

// Start answers what a service leaves behind if its volumes start from the files on one node. The writes of an older replica do not count,
// because the service has already continued without them. If that node is not listed, only the unreachable replicas count.
func Start(service string, all []Stored, node string) Answer {
	a := Answer{Service: service, Verdict: Nothing, WhySafe: fmt.Sprintf("no other node has newer data for %s than %s", service, node)}
	at := slices.IndexFunc(all, func(s Stored) bool { return s.Node == node })
	var lost, unknown []string
	if at >= 0 && all[at].Distrusted != "" {
		lost = append(lost, "that replica cannot be started without force, because "+all[at].Distrusted)
	}
	for i := range all {
		other := &all[i]
		switch {
		case other.Node == node, other.Reachable && !other.HasData && len(other.Filled) == 0:
		case !other.Reachable:
			add(&unknown, unexamined(&other.Replica))
		case at < 0:
		case !all[at].Reachable:
			add(&unknown, unexamined(&all[at].Replica))
		default:
			if what, operations := leftBehind(other, &all[at]); what != "" {
				lost, a.Operations = append(lost, what), max(a.Operations, operations)
			}
		}
	}
	switch begins := fmt.Sprintf("%s would start from the files on %s, but ", service, node); {
	case len(lost) > 0:
		a.Verdict, a.WhySafe, a.Sentence = Lost, "", begins+strings.Join(append(lost, unknown...), ", and ")
	case len(unknown) > 0:
		a.Verdict, a.WhySafe, a.Sentence = Unknown, "", "unknown: "+begins+strings.Join(unknown, ", and ")
	default:
		a.Sentence = "nothing: " + a.WhySafe
	}
	return a
}

// leftBehind describes the data of another node that is newer than that of the first one, or is unrelated to it.
func leftBehind(other, first *Stored) (what string, operations uint64) {
	for _, name := range other.Filled {
		if slices.Contains(first.Missing, name) {
			return fmt.Sprintf("volume %s is empty there and has files on %s", name, other.Node), 0
		}
		if slices.Contains(first.Unserved, name) {
			return fmt.Sprintf("volume %s was adopted there and has other files on %s", name, other.Node), 0
		}
	}
	shared, known := Shared(&other.Replica, &first.Replica)
	operations = operationsAfter(&other.Replica, shared)
	switch {
	case other.Released:
	case !other.HasData && !first.HasData: // a node with adopted files refuses the spec itself
	case !other.Consistent && !other.Preserved && other.HasData:
		if other.Position.Compare(first.Position) > 0 {
			return fmt.Sprintf("the incomplete replica on %s has newer writes", other.Node), 0
		}
	case !known && other.Position.Compare(first.Position) > 0:
		return fmt.Sprintf("the replica on %s has newer writes", other.Node), 0
	case other.HasData && first.HasData && !first.Consistent:
		return fmt.Sprintf("that replica is incomplete or damaged, unlike the one on %s", other.Node), 0
	case !known:
	case shared == 0 && len(other.Filled) > 0, len(unshared(&other.Replica, shared)) > 0:
		return fmt.Sprintf("%s has files that %s never received", other.Node, first.Node), 0
	case shared > 0 && operations > 0 && other.Position.Compare(first.Position) > 0:
		return fmt.Sprintf("the replica on %s is newer by %s", other.Node, count(operations, "operation")), operations
	}
	return "", 0
}
