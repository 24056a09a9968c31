package model

import "slices"

// search visits the states that are reachable from first, breadth-first. check returns the violation in a state, or "". The result has a shortest trace to
// the first violation.
func search[W comparable](first W, successors func(W, func(event string, next W)), check func(*W) string) (states int, violation string, trace []string) {
	type visit struct {
		world W
		from  int
		event string
	}
	queue, seen := []visit{{world: first}}, map[W]struct{}{first: {}}
	for i := 0; i < len(queue); i++ {
		if violation = check(&queue[i].world); violation != "" {
			for ; i > 0; i = queue[i].from {
				trace = append(trace, queue[i].event)
			}
			slices.Reverse(trace)
			break
		}
		successors(queue[i].world, func(event string, next W) {
			if _, old := seen[next]; !old {
				seen[next] = struct{}{}
				queue = append(queue, visit{next, i, event})
			}
		})
	}
	return len(queue), violation, trace
}
