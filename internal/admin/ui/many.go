package ui

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/hanode/hanode/internal/admin/health"
	"github.com/hanode/hanode/internal/api"
)

// From fewServices on a person looks for the sick one: it comes first, and nothing but its row is told of one that is well. Beyond manyWell those are counted.
const (
	fewServices = 20
	manyWell    = 40
)

// foremost is the status of many services as a person reads it, and what is left out of it.
func foremost(s *api.Status) (shown *api.Status, rest []api.Service) {
	if len(s.Services) <= fewServices || s.Source == api.SourceLastKnown {
		return s, nil
	}
	var sick, healthy []api.Service
	out := *s
	out.Services = nil
	for _, r := range health.Rows(s) {
		v := *r.Service
		if r.Quiet() {
			v.LastMove = nil
			healthy = append(healthy, v)
		} else {
			sick = append(sick, v)
		}
		out.Services = append(out.Services, v)
	}
	if len(healthy) > manyWell {
		out.Services = sick
		return &out, healthy
	}
	return &out, nil
}

// counted tells of services that are well by their number on each node.
func counted(w io.Writer, o Options, rest []api.Service, sick int) {
	on := map[string]int{}
	var nodes []string
	for i := range rest {
		where := orDash(rest[i].Active)
		if rest[i].Run == "everywhere" {
			where = "every node"
		}
		if on[where]++; on[where] == 1 {
			nodes = append(nodes, where)
		}
	}
	slices.Sort(nodes)
	for i, n := range nodes {
		nodes[i] = fmt.Sprintf("%d on %s", on[n], n)
	}
	which := "services are"
	if sick > 0 {
		which = "other services are"
	}
	wrap(w, o, "", fmt.Sprintf("%d %s active and protected: %s", len(rest), which, strings.Join(nodes, ", ")))
	fmt.Fprintln(w, forMore)
}

const forMore = "Use hanode status NAME for one service, or hanode status --json for all."

// examples is how many alarms are shown of a large group with the same code.
const examples = 3

const (
	screenLines = 40 // a status is shortened to this many lines when something is wrong
	neverFolded = 8  // up to this many services are always shown in full
	noLimit     = math.MaxInt
)

// layout says how much of each section a status shows.
type layout struct {
	grouped            bool // services with the same problem share a row
	rows, details      int  // of those groups
	members, incidents int
	alarms, critical   int // of the alarms that are not part of an incident
}

// layoutsFor lists the layouts to try, the most detailed first.
func layoutsFor(s *api.Status, h api.Headline) []layout {
	full := layout{members: noLimit, incidents: noLimit, alarms: noLimit, critical: noLimit}
	calm := h.Cause == api.CauseNone || h.Cause == api.CauseAlarm || h.Cause == api.CauseOperator
	switch {
	case calm && len(s.Services) <= manyWell:
		return []layout{full}
	case len(s.Services) <= neverFolded:
		return []layout{full, {members: noLimit, incidents: 1, critical: noLimit}}
	}
	return []layout{
		full,
		{grouped: true, rows: 8, details: 4, members: noLimit, incidents: 2, alarms: 3, critical: 3},
		{grouped: true, rows: 8, details: 2, members: noLimit, incidents: 1, alarms: 1, critical: 2},
		{grouped: true, rows: 5, details: 1, members: 5, incidents: 1, critical: 1},
		{grouped: true, rows: 5, members: 4, incidents: 1, critical: 1},
		{grouped: true, rows: 3, members: 3, incidents: 1},
	}
}

// someMembers draws up to limit members. If there are more, those that are not up come first.
func someMembers(w io.Writer, s *api.Status, limit int, o Options) {
	shown := s.Members
	if len(shown) > limit {
		isUp := func(m api.Member) bool { return m.State == api.MemberUp }
		up := slices.DeleteFunc(slices.Clone(shown), func(m api.Member) bool { return !isUp(m) })
		shown = append(slices.DeleteFunc(slices.Clone(shown), isUp), up...)[:limit]
	}
	memberTable(w, shown, s.Node, s.Source == api.SourceLastKnown, o)
	if more := len(s.Members) - len(shown); more > 0 {
		fmt.Fprintf(w, "and %d more (see hanode member list)\n", more)
	}
}

// alike is a group of services with the same problem. The first one represents the others.
type alike struct {
	first *api.Service
	rank  health.Rank
	size  int
}

// groupServices returns the groups with the worst and rarest problem first, and the services that have none.
func groupServices(s *api.Status) (groups []*alike, healthy []api.Service) {
	byProblem := map[string]*alike{}
	for _, r := range health.Rows(s) {
		v := r.Service
		if r.Quiet() {
			healthy = append(healthy, *v)
			continue
		}
		problem := problemOf(v)
		if byProblem[problem] == nil {
			byProblem[problem] = &alike{first: v, rank: r.Rank}
			groups = append(groups, byProblem[problem])
		}
		byProblem[problem].size++
	}
	slices.SortStableFunc(groups, func(a, b *alike) int { return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(a.size, b.size)) })
	return groups, healthy
}

// problemOf is equal for services whose status differs only in names and numbers.
func problemOf(v *api.Service) string {
	operator := ""
	if v.Operator != nil {
		operator = v.Operator.State
	}
	note := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, strings.ReplaceAll(v.Note, v.Name, ""))
	return fmt.Sprintf("%q %q %v", []string{v.State, v.Site, v.Protection, v.Active, v.Standby, v.StandbyState, v.IfActiveFails, operator, note}, []string(v.ProtectionReasons), []bool{
		v.Remedy != nil, v.SwitchoverAt != nil, len(v.Avoids) > 0,
		slices.ContainsFunc(v.Jobs, func(j api.Job) bool { return j.Failing || j.Overdue }),
		slices.ContainsFunc(v.Checks, func(c api.Check) bool { return c.State != "ok" && c.State != "unknown" }),
		slices.ContainsFunc(v.Volumes, func(x api.Volume) bool { return len(x.SetAside) > 0 }) || v.Replication != nil && len(v.Replication.Divergent) > 0})
}

// groupedServices draws one row for each problem, and the details of the first ones.
func groupedServices(w io.Writer, s *api.Status, l layout, o Options) {
	groups, healthy := groupServices(s)
	var rows [][]cell
	hidden := 0
	for i, g := range groups {
		if i >= l.rows {
			hidden += g.size
			continue
		}
		row := serviceRow(s, g.first)
		if g.size > 1 {
			row[0].text += fmt.Sprintf(" +%d", g.size-1)
		}
		rows = append(rows, row)
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		table(w, o, serviceColumns, rows)
	}
	if hidden > 0 {
		fmt.Fprintf(w, "and %s with other problems\n", count(int64(hidden), "service"))
	}
	for _, g := range groups[:min(l.details, len(groups))] {
		name := clean(g.first.Name)
		if g.size > 1 {
			name += fmt.Sprintf(" (%d more with the same status)", g.size-1)
		}
		fmt.Fprintf(w, "\n%s\n", o.paint(bold, name))
		beside(w, s, g.first, o)
	}
	fmt.Fprintln(w)
	if len(healthy) > 0 {
		counted(w, o, healthy, len(groups))
	} else {
		fmt.Fprintln(w, forMore)
	}
}
