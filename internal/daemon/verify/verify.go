// Package verify is the table of the checks of `hanode verify`, and the code that evaluates it.
//
// It is pure: each check is a function from Facts to a result. Package collect reads the facts from a
// machine, and internal/daemon/verification gathers them from all nodes. What `apply`, standby
// readiness or an alarm already determines arrives here as a fact, and is not determined again.
package verify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/hanode/hanode/internal/api"
)

// Check is one row of the table.
type Check struct {
	ID      string // CATEGORY.NAME; permanent once released
	Summary string // what is true if the check is ok
	Remedy  string // unless the result has a more specific one
	Kind    Kind
	Scope   Scope
	run     func(*Subject) Result
}

// Kind says what follows from a failure.
type Kind int

const (
	Advisory  Kind = iota // a scheduled verification raises an alarm
	Blocking              // in addition, a planned move to the node is refused
	Monitored             // the daemon watches the condition continuously, and has its own alarm or status for it
)

// Category is a group of checks.
type Category struct {
	Title  string
	Checks []Check
}

// Categories returns the table. The categories are sorted so that causes come before their effects.
func Categories() []Category {
	return []Category{
		{"Members and quorum", memberChecks}, {"Services", serviceChecks}, {"Programs and permissions", programChecks}, {"Volumes and memory regions", volumeChecks},
		{"Applications", appChecks}, {"Virtual IPs and DNS", addressChecks}, {"Network", networkChecks}, {"Hosts", hostChecks}, {"Clocks", clockChecks},
		{"Differences between nodes", parityChecks}, {"Sites", siteChecks}, {"Monitoring and access", operationChecks}, {"Recovery and fencing", recoveryChecks},
	}
}

// Table returns the built-in checks.
func Table() (all []Check) {
	for _, c := range Categories() {
		all = append(all, c.Checks...)
	}
	return all
}

// Result is the verdict of a check on one subject.
type Result struct{ State, Text, Remedy string }

var pass = Result{State: api.VerifyOK}

func result(state string, found bool, format string, args ...any) Result {
	if !found {
		return pass
	}
	return Result{State: state, Text: fmt.Sprintf(format, args...)}
}

func warnIf(found bool, format string, args ...any) Result {
	return result(api.VerifyWarn, found, format, args...)
}

func failIf(found bool, format string, args ...any) Result {
	return result(api.VerifyFail, found, format, args...)
}

func skip(format string, args ...any) Result { return result(api.VerifySkipped, true, format, args...) }

func (r Result) do(remedy string) Result {
	r.Remedy = remedy
	return r
}

// onlyWarnIf turns a failure into a warning.
func (r Result) onlyWarnIf(uncertain bool) Result {
	if uncertain && r.State == api.VerifyFail {
		r.State = api.VerifyWarn
	}
	return r
}

var severity = map[string]int{api.VerifySkipped: 1, api.VerifyWarn: 2, api.VerifyFail: 3}

// worst returns the most severe result, with the texts of all results of that state.
func worst(results ...Result) Result {
	out, texts := pass, []string(nil)
	for _, r := range results {
		if severity[r.State] > severity[out.State] {
			out, texts = r, nil
		}
		if r.State == out.State && r.Text != "" && !slices.Contains(texts, r.Text) {
			texts = append(texts, r.Text)
		}
	}
	out.Text = enumerate(texts, "; ")
	return out
}

func list(items []string) string { return enumerate(items, ", ") }

// listIs lists items as the subject of a sentence: "a is" or "a, b are".
func listIs(items []string) string {
	if len(items) > 1 {
		return list(items) + " are"
	}
	return list(items) + " is"
}

func enumerate(items []string, separator string) string {
	const most = 5
	if len(items) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:most], separator), len(items)-most)
	}
	return strings.Join(items, separator)
}

// need returns the value of a fact. If the fact is unknown, it returns the zero value, and the check
// is skipped whatever it returns. This is the only way in which checks read facts that they depend on.
func need[T any](s *Subject, f Fact[T]) T {
	if !f.Known && s.unknown == "" {
		s.unknown = cmp.Or(f.Why, s.notCollected())
	}
	return f.Value
}

// judge runs f, and replaces its result if it has needed an unknown fact.
func (s *Subject) judge(f func() Result) Result {
	outer := s.unknown
	s.unknown = ""
	r := f()
	if s.unknown != "" {
		r = skip("%s", s.unknown)
	}
	s.unknown = outer
	return r
}

// each judges items separately, so that an unknown fact about one does not hide a problem with another.
func each[T any](s *Subject, items []T, f func(*T) Result) Result {
	var all []Result
	for i := range items {
		all = append(all, s.judge(func() Result { return f(&items[i]) }))
	}
	return worst(all...)
}

// maxText bounds a finding, which may quote the output of a program.
const maxText = 1000

// printable replaces control characters. A finding may quote a file name, and it becomes part of refusals and alarms.
func printable(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}

func (c *Check) finding(s *Subject) api.VerifyFinding {
	f := api.VerifyFinding{Check: c.ID, Member: s.name()}
	if s.Service != nil {
		f.Service = s.Service.Name
	}
	var r Result
	switch {
	case ignored(s.Spec.VerifyIgnore, &f):
		r = skip("it is listed in verify_ignore")
	case s.unknown != "":
		r = skip("%s", s.unknown)
	default:
		r = s.judge(func() Result { return c.run(s) })
	}
	f.State, f.Text = r.State, strings.Map(printable, r.Text)
	if len(f.Text) > maxText {
		f.Text = strings.ToValidUTF8(f.Text[:maxText], "") + " ..."
	}
	if severity[r.State] > severity[api.VerifySkipped] {
		remedy := c.Remedy
		if !IsUserCheck(c.ID) {
			remedy = strings.NewReplacer("SERVICE", cmp.Or(f.Service, "SERVICE"), "NODE", cmp.Or(f.Member, "NODE")).Replace(remedy)
		}
		f.Remedy = cmp.Or(r.Remedy, remedy)
	}
	return f
}

func (c *Check) evaluate(facts *Facts) api.VerifyCheck {
	out := api.VerifyCheck{ID: c.ID, Summary: c.Summary, State: api.VerifyOK}
	subjects := c.Scope.subjects(facts)
	if len(subjects) == 0 {
		out.State, out.NotApplicable = api.VerifySkipped, "it applies to "+c.Scope.Name
	}
	var found []api.VerifyFinding
	runsDespiteIt := map[string]bool{}
	for _, s := range subjects {
		f := c.finding(s)
		found = append(found, f)
		if f.State == api.VerifyFail && s.Here != nil && s.Here.Active && (s.State.State == api.StateActive || s.State.OwnerState == api.StateActive) {
			runsDespiteIt[f.Service] = true
		}
	}
	for i, f := range found {
		if f.State == api.VerifyOK {
			out.Passed++
			continue
		}
		if s := subjects[i]; c.Kind == Blocking && f.State == api.VerifyFail && !s.Here.Active {
			// A problem that the active node also has evidently does not stop the service, and a hot standby has started already.
			// A move cannot harm a service that is down.
			harmless := runsDespiteIt[f.Service] || s.Service.Hot() || s.Service.Run == "everywhere" || s.State.ProtectionWithinSite() == api.Down
			f.BlocksMove = IsUserCheck(c.ID) || !harmless
		}
		if severity[f.State] > severity[out.State] {
			out.State = f.State
		}
		out.Findings = append(out.Findings, f)
	}
	return out
}

func checksOf(f *Facts) []Check {
	all := slices.Concat(Table(), userChecks(f.Spec))
	ids := map[string]bool{ignoreListID: true}
	for _, c := range all {
		ids[c.ID] = true
	}
	return append(all, ignoreListCheck(ids))
}

// Evaluate runs all checks.
func Evaluate(f *Facts) *api.VerifyReport {
	r := &api.VerifyReport{At: api.At(f.Now), Cluster: f.Status.Cluster.Name, Node: f.Status.Node, Service: f.Service}
	counts := map[string]*int{api.VerifyOK: &r.Counts.OK, api.VerifyWarn: &r.Counts.Warn, api.VerifyFail: &r.Counts.Fail, api.VerifySkipped: &r.Counts.Skipped}
	for _, c := range checksOf(f) {
		one := c.evaluate(f)
		if one.NotApplicable != "" {
			r.Counts.NotApplicable++
		} else {
			*counts[one.State]++
		}
		r.Checks = append(r.Checks, one)
	}
	return r
}

// BeforeMove runs the blocking checks of f.Service, and returns their findings about the target. f needs
// only the spec, the status, and the deployments on the target and on the active node.
func BeforeMove(f *Facts, target string) (out []api.VerifyFinding) {
	for _, c := range checksOf(f) {
		if c.Kind != Blocking {
			continue
		}
		for _, found := range c.evaluate(f).Findings {
			if found.Member == target {
				out = append(out, found)
			}
		}
	}
	return out
}

// maxOpen bounds the failures that have an alarm.
const maxOpen = 100

// StillOpen returns the failures that have an alarm after a report. A manual verification adds only those that
// end protection. Any verification that covers a failure can clear it. A skipped check clears nothing.
func StillOpen(open []api.VerifyFinding, r *api.VerifyReport, ignore []string) (out []api.VerifyFinding) {
	now := map[string]api.VerifyFinding{}
	for _, f := range slices.Concat(r.Findings(api.VerifySkipped), r.Findings(api.VerifyFail)) {
		now[f.Key()] = f
	}
	for _, f := range open {
		again, found := now[f.Key()]
		switch {
		case ignored(ignore, &f):
		case r.Service != "" && f.Service != r.Service, found && again.State == api.VerifySkipped:
			out = append(out, f)
		case found:
			again.BlocksMove = again.BlocksMove || f.BlocksMove // a fault is not repaired by spreading to the active node
			out = append(out, again)
		}
	}
	table := Table()
	for _, f := range r.Findings(api.VerifyFail) {
		monitored := slices.ContainsFunc(table, func(c Check) bool { return c.ID == f.Check && c.Kind == Monitored })
		if (r.Scheduled || EndsProtection(f)) && !monitored && hasRoom(out, f) && !slices.ContainsFunc(out, func(o api.VerifyFinding) bool { return o.Key() == f.Key() }) {
			out = append(out, f)
		}
	}
	return out
}

func ignored(ignore []string, f *api.VerifyFinding) bool {
	return slices.ContainsFunc(ignore, func(e string) bool {
		id, name, _ := strings.Cut(e, "@")
		return id == f.Check && (name == "" || name == f.Member || name == f.Service)
	})
}
