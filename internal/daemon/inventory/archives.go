package inventory

import (
	"fmt"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/replication/loss"
)

// archiveSlack is how far the periods of two archives may differ. Nodes begin to record and delete old points independently.
const archiveSlack = time.Minute

// AssessArchives adds the restore points that only the leaving nodes have. An unreachable node may leave if another one has
// undamaged restore points, so that a failed machine can be replaced.
func (g *Guard) AssessArchives(list *api.Archives, leaving ...string) {
	if list.KeepMs == 0 {
		return
	}
	staying := slices.DeleteFunc(slices.Clone(list.Nodes), func(a api.Archive) bool {
		return slices.Contains(leaving, a.Node) || a.Earliest.IsZero() || a.Damage != ""
	})
	for _, a := range list.Nodes {
		answer := loss.Answer{Service: list.Service}
		switch {
		case !slices.Contains(leaving, a.Node):
			continue
		case a.State == api.ArchiveUnknown && len(staying) == 0:
			answer.Verdict = loss.Unknown
			answer.Sentence = fmt.Sprintf("the archive on %s could not be examined, and no other reachable node has undamaged restore points of %s", a.Node, list.Service)
		case !a.Earliest.IsZero() && !slices.ContainsFunc(staying, func(other api.Archive) bool { return covers(&other, &a) }):
			answer.Verdict = loss.Lost
			answer.Sentence = fmt.Sprintf("%s has restore points of %s that no other reachable node has in an undamaged archive", a.Node, list.Service)
		case a.State == api.ArchiveUnknown:
			g.Answers = append(g.Answers, loss.Answer{Service: list.Service, Verdict: loss.Nothing, Unchecked: []string{a.Node},
				Sentence: fmt.Sprintf("unknown: %s has restore points of %s, but %s could not be checked for others", staying[0].Node, list.Service, a.Node)})
			continue
		default:
			continue
		}
		g.Remedies = append(g.Remedies, fmt.Sprintf("let another node record restore points until those on %s have expired (hanode rewind list %s)", a.Node, list.Service))
		if i := slices.IndexFunc(g.Answers, func(x loss.Answer) bool { return x.Service == list.Service && !x.Safe() }); i >= 0 {
			g.Answers[i].Sentence += ". Also " + answer.Sentence
		} else {
			g.Answers = append(g.Answers, answer)
		}
	}
}

// covers reports whether an archive spans the period of another one, and has its bookmarks.
func covers(a, other *api.Archive) bool {
	for _, mark := range other.Bookmarks {
		if !slices.ContainsFunc(a.Bookmarks, func(have api.RestorePoint) bool { return have.Position == mark.Position }) {
			return false
		}
	}
	return a.Earliest.Sub(other.Earliest.Time) < archiveSlack && other.Latest.Sub(a.Latest.Time) < archiveSlack
}
