package loss

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// sentence words the answer for the "At risk" line of a plan.
func (s *assessment) sentence() string {
	a := &s.answer
	if a.Verdict == Nothing && len(a.Abandoned) > 0 {
		return fmt.Sprintf("unknown: the current data for %s is on %s, but %s cannot be reached and may have writes that an earlier failover gave up",
			a.Service, list(a.Proof), list(a.Abandoned))
	}
	if len(a.Unchecked) > 0 {
		return fmt.Sprintf("unknown: %s, but %s could not be checked for divergent writes", a.WhySafe, list(a.Unchecked))
	}
	if a.Verdict == Nothing {
		return "nothing: " + a.WhySafe
	}
	var parts []string
	for i := range a.Losses {
		parts = append(parts, s.describe(&a.Losses[i]))
	}
	for _, r := range s.uncovered {
		if a.Verdict == Lost && !r.Native {
			continue
		} else if why, _, _ := strings.Cut(cmp.Or(r.Distrusted, r.Unsaved), ". "); r.Native && why != "" { // a remedy may follow the reason
			parts = append(parts, fmt.Sprintf("%s may have commits of %s that no remaining replica has (%s)", r.Node, a.Service, why))
		} else if r.Distrusted != "" {
			parts = append(parts, fmt.Sprintf("the replica on %s is damaged and may have writes of %s that no other replica has", r.Node, a.Service))
		} else if r.IsPinnedWithStandby(s.act) {
			parts = append(parts, fmt.Sprintf("%s is pinned to %s, which may continue without its standby at any time", a.Service, r.Node))
		} else if r.Reachable && r.Native && !r.Active {
			parts = append(parts, fmt.Sprintf("%s may have commits of %s that no remaining replica has", r.Node, a.Service))
		} else if r.Reachable {
			parts = append(parts, fmt.Sprintf("%s is writing to %s and no remaining replica is in sync", r.Node, a.Service))
		} else {
			parts = append(parts, fmt.Sprintf("%s and may have writes of %s that no other replica has", unexamined(r), a.Service))
		}
	}
	if a.Verdict == Lost {
		return strings.Join(parts, "; ")
	}
	for _, r := range s.remaining {
		if slices.Contains(a.Unexamined, r.Node) {
			parts = append(parts, unexamined(r))
		}
	}
	return "unknown: " + strings.Join(parts, "; ")
}

func (s *assessment) whyNothing() string {
	a := &s.answer
	switch {
	case a.Saved > 0:
		return fmt.Sprintf("%s of %s will be saved as divergent writes", count(a.Saved, "operation"), a.Service)
	case len(a.Proof) == 0 && slices.ContainsFunc(s.affected, func(r *Replica) bool { return r.Reachable && r.HasData }):
		return fmt.Sprintf("no usable data for %s is discarded", a.Service)
	case len(a.Proof) == 0:
		return fmt.Sprintf("no data for %s is affected", a.Service)
	case len(s.inferred) > 0 && s.act.Promotion:
		return fmt.Sprintf("the current data for %s is on %s (%s will be checked for divergent writes later)", a.Service, list(a.Proof), list(a.Unexamined))
	case len(s.inferred) > 0:
		return fmt.Sprintf("the current data for %s is on %s", a.Service, list(a.Proof))
	}
	return fmt.Sprintf("the data for %s is also on %s", a.Service, list(a.Proof))
}

func (s *assessment) describe(l *Loss) string {
	service, others := s.answer.Service, "no remaining replica"
	if s.answer.Verdict == Unknown {
		others = "no remaining replica is known to have"
	} else {
		others += " has"
	}
	var parts []string
	switch {
	case l.OnlyConsistent && s.answer.Verdict == Unknown:
		parts = append(parts, fmt.Sprintf("the only reachable consistent replica of %s, on %s", service, l.Node))
	case l.OnlyConsistent && len(s.affected) > 1:
		parts = append(parts, fmt.Sprintf("the replica of %s on %s, with no consistent replica left", service, l.Node))
	case l.OnlyConsistent:
		parts = append(parts, fmt.Sprintf("the only consistent replica of %s, on %s", service, l.Node))
	case l.Unrelated:
		parts = append(parts, fmt.Sprintf("all data for %s on %s, which %s", service, l.Node, others))
	case l.Operations > 0:
		parts = append(parts, fmt.Sprintf("%s of %s on %s that %s%s", count(l.Operations, "operation"), service, l.Node, others, s.unlessSaved(l)))
	}
	if len(l.Adopted) > 0 && !l.OnlyConsistent && !l.Unrelated {
		parts = append(parts, fmt.Sprintf("the files that were adopted on %s as volume %s of %s, which %s", l.Node, list(l.Adopted), service, others))
	}
	if n := len(l.Divergent); n > 0 && s.inv.Find(l.Node).Native {
		parts = append(parts, fmt.Sprintf("the divergent data of %s that %s has saved in %s", service, l.Node, l.SavedIn()))
	} else if n > 0 {
		parts = append(parts, fmt.Sprintf("%s of %s saved on %s", count(uint64(n), "divergent set"), service, l.Node))
	}
	return strings.Join(parts, " and ")
}

// SavedIn returns the path of a database's divergent data, or the directory that contains several sets.
func (l *Loss) SavedIn() string {
	path := l.Divergent[0].Name
	if i := strings.LastIndex(path, "/"); i > 0 && len(l.Divergent) > 1 {
		return path[:i]
	}
	return path
}

// unlessSaved names a divergent set on a remaining node that may contain lost operations. It does not change
// the verdict, because a set can be incomplete.
func (s *assessment) unlessSaved(l *Loss) string {
	epoch := s.inv.Find(l.Node).Position.Epoch
	for _, k := range s.remaining {
		for _, set := range k.Divergent {
			if set.Last.Epoch == epoch && set.Last.Seq >= l.From {
				return fmt.Sprintf(", unless they are in the divergent set %s on %s", set.Name, k.Node)
			}
		}
	}
	return ""
}

// unexamined says why a replica is no evidence.
func unexamined(r *Replica) string {
	if r.Reachable {
		return fmt.Sprintf("the replica on %s cannot be compared because a history is missing", r.Node)
	}
	if r.Why != "" {
		return fmt.Sprintf("the replica on %s cannot be examined (%s)", r.Node, r.Why)
	}
	return r.Node + " is unreachable"
}

func count(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func list(names []string) string {
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return cmp.Or(strings.Join(names, ""), "no node")
}
