package node

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/status"
)

// revertedLasts is how long the alarm about a replaced spec change stays active, unless the change is applied again.
const revertedLasts = 24 * time.Hour

// revertedChanges caches the result of reapplied by event ID, because that parses specs.
type revertedChanges map[uint64]revertedChange

type revertedChange struct {
	checkedAt uint64 // a spec version
	reapplied bool
}

// outstanding returns the newest recent event for each service about a replaced change that has not been applied again.
func (r *revertedChanges) outstanding(st *state.State) map[string]state.Event {
	found, checked := map[string]state.Event{}, revertedChanges{}
	for _, e := range st.Events {
		if e.Kind != status.EventReverted || time.Since(time.UnixMilli(e.At)) >= revertedLasts || st.ServiceByName(e.Object) == nil {
			continue
		}
		c := (*r)[e.ID]
		if !c.reapplied && c.checkedAt != st.Spec.N {
			c = revertedChange{st.Spec.N, reapplied(st, &e)}
		}
		if checked[e.ID] = c; !c.reapplied {
			found[e.Object] = e
		}
	}
	*r = checked
	return found
}

// reapplied reports whether a later spec version has undone the replacement of a service block that an event reports.
func reapplied(st *state.State, e *state.Event) bool {
	versions := append(slices.Clone(st.Specs), st.Spec)
	next := len(versions) // the first version after the event
	for _, other := range st.Events {
		if other.Kind == "spec" && other.ID > e.ID {
			next--
		}
	}
	linesOf := func(v state.SpecVersion) map[string]int { return countLines(spec.Blocks(string(v.Source))[e.Object]) }
	for i := next - 1; i > 0; i-- {
		if lost, replacement := linesOf(versions[i-1]), linesOf(versions[i]); !maps.Equal(lost, replacement) {
			return slices.ContainsFunc(versions[next:], func(v state.SpecVersion) bool { return restores(linesOf(v), lost, replacement) })
		}
	}
	return false
}

// countLines ignores whitespace and comment lines.
func countLines(block string) map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(block) {
		if line = strings.Join(strings.Fields(line), ""); line != "" && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "//") {
			counts[line]++
		}
	}
	return counts
}

// restores reports whether a block has the lines that the replacement removed, and none that it added.
func restores(block, lost, replacement map[string]int) bool {
	for line, n := range lost {
		if replacement[line] < n && block[line] < n {
			return false
		}
	}
	for line, n := range replacement {
		if lost[line] < n && block[line] >= n {
			return false
		}
	}
	return true
}
