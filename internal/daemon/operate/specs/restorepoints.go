package specs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/inventory"
	"github.com/hanode/hanode/replication/loss"
)

// restorePointsAtRisk returns one answer for each service whose restore points the next spec would delete.
// replacedThere comes from the other site, whose archives may have volumes that a restored site does not know.
func (b *Handlers) restorePointsAtRisk(ctx context.Context, now, next *cluster.Spec, replacedThere map[string]time.Time) (out []loss.Answer) {
	for i := range next.Services {
		is := &next.Services[i]
		was := now.Service(is.Name)
		replaced, deletes := b.mayDeleteRestorePoints(was, is)
		if there := replacedThere[is.Name]; there.After(replaced) && was != nil && was.Rewind != nil {
			replaced, deletes = there, true
		}
		if !deletes {
			continue
		}
		list, err := b.Points.Archives(ctx, is.Name)
		if err != nil {
			continue // the spec has changed meanwhile, so the log will refuse this one
		}
		if a := lostRestorePoints(was, is, list.Nodes, time.Now(), replaced); !a.Safe() {
			out = append(out, a)
		}
	}
	return out
}

// guardUnexaminedSites covers the volumes that are added while the other site does not answer. After a restore or a move,
// that site's archives may have a removed volume that this site never knew, and whose number the new one takes.
func guardUnexaminedSites(g *inventory.Guard, st *state.State, next *cluster.Spec, replacedThere map[string]time.Time) {
	for i := range next.Services {
		is := &next.Services[i]
		was, other := st.Compiled().Service(is.Name), is.OtherSite()
		if _, answered := replacedThere[is.Name]; answered || other == "" || !cluster.ChangesVolumes(was, is) || was.Rewind == nil || len(is.Volumes) <= len(was.Volumes) {
			continue
		}
		if len(st.Was) > 0 || st.ServiceByName(is.Name).Lock.Ticket.Term > 0 {
			g.Remedies = append(g.Remedies, "apply this change when "+other+" is reachable")
			g.Answers = append(g.Answers, loss.Answer{Service: is.Name, Verdict: loss.Unknown,
				Sentence: fmt.Sprintf("the restore points of %s at %s cannot be examined, and a new volume deletes those that have another volume in its place", is.Name, other)})
		}
	}
}

// mayDeleteRestorePoints is shrinksArchives, but also considers volumes that were removed earlier. See lostRestorePoints for replaced.
func (b *Handlers) mayDeleteRestorePoints(was, is *cluster.ServiceSpec) (replaced time.Time, deletes bool) {
	if cluster.ChangesVolumes(was, is) && was.Rewind != nil && was.Rewind.Keep != 0 {
		replaced = b.removedFromArchives(is, len(was.Volumes))
	}
	return replaced, shrinksArchives(was, is) || !replaced.IsZero()
}

// shrinksArchives reports whether a change may delete restore points. A service that loses its volumes leaves its archives on disk.
func shrinksArchives(was, is *cluster.ServiceSpec) bool {
	if was == nil || was.Rewind == nil || was.Rewind.Keep == 0 || len(is.Volumes) == 0 {
		return false
	}
	return is.Rewind == nil || renumbers(was, is, 0) || is.Rewind.Keep < was.Rewind.Keep || is.RewindDir() != was.RewindDir() || !slices.Equal(is.Rewind.Nodes, was.Rewind.Nodes)
}

// lostRestorePoints assesses a change. Unless replaced is zero, the restore points before it have a volume whose number a new one takes.
func lostRestorePoints(was, is *cluster.ServiceSpec, archives []api.Archive, now, replaced time.Time) loss.Answer {
	out := loss.Answer{Service: is.Name, Verdict: loss.Nothing}
	const layout = "2006-01-02 15:04:05 MST"
	var lost []string
	for _, a := range archives {
		until := now
		switch {
		case a.Site == "" && !slices.Contains(is.Nodes, a.Node):
			continue // it leaves the service, which guardReplicas assesses
		case is.Rewind == nil, renumbers(was, is, 0), is.RewindDir() != was.RewindDir(), len(is.Rewind.Nodes) > 0 && !slices.Contains(is.Rewind.Nodes, a.Node):
		case !replaced.IsZero() && replaced.After(now.Add(-is.Rewind.Keep)):
			until = replaced
		case is.Rewind.Keep < was.Rewind.Keep:
			until = now.Add(-is.Rewind.Keep)
		default:
			continue
		}
		switch {
		case a.State == api.ArchiveUnknown:
			lost = append(lost, "on "+a.Node+", whose archive could not be examined")
			if out.Safe() {
				out.Verdict = loss.Unknown
			}
		case !a.Earliest.IsZero() && a.Earliest.Before(until):
			lost, out.Verdict = append(lost, fmt.Sprintf("on %s from %s to %s", a.Node, a.Earliest.Local().Format(layout), until.Format(layout))), loss.Lost
		}
	}
	out.Sentence = fmt.Sprintf("the restore points and bookmarks of %s would be deleted %s", is.Name, strings.Join(lost, ", and "))
	return out
}
