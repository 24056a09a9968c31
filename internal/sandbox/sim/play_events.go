package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// Limits of the events of one Play.
const (
	maxSteps    = 200
	maxDuration = 30 * time.Minute
)

type verb int

const (
	waits verb = iota // only time passes
	dies
	isDown // becomes dies, followed by time for the cluster to react
	hangs
	returns
	cuts
	isolates
	heals
	fails
)

// step is one event, for one member or service.
type step struct {
	at            time.Duration // since the first one
	verb          verb
	member, other int // indexes of hosts
	service       string
	text          string
}

// Phrases that follow a subject, and phrases that come first. Longer ones precede their prefixes.
var (
	predicates = []phrases{
		{isDown, "is down|are down|is dead|are dead|is off|are off|is offline|are offline|is gone|is lost|down"},
		{fails, "fails|fail|failed|crashes|crash|crashed"},
		{dies, "dies|die|died|loses power|lose power|goes down|go down|goes offline|is killed"},
		{hangs, "hangs|hang|freezes|freeze|is frozen|is hung"},
		{returns, "returns|return|comes back|come back|is back|are back|is up|recovers|recover|resumes|resume|boots|boot"},
		{isolates, "is isolated|are isolated|is unreachable|are unreachable|is partitioned"},
	}
	commands = []phrases{
		{cuts, "cut between|cut|network partition between|partition between|partition|split"},
		{isolates, "isolate"},
		{dies, "kill"},
		{heals, "heal network|heal|network heals|network recovers"},
	}
	units = map[string]string{"ms": "ms", "millisecond": "ms", "s": "s", "sec": "s", "second": "s", "m": "m", "min": "m", "minute": "m", "h": "h", "hour": "h"}
)

type phrases struct {
	verb verb
	all  string
}

// subject is what a word names: members, a service, or both if they have the same name.
type subject struct {
	members cluster.MemberSet
	service string
}

type parser struct {
	live  *live
	words []string
	group []step // simultaneous events, not yet in steps
	steps []step
	at    time.Duration
	off   cluster.MemberSet // members that are down or hang after steps
	dead  cluster.MemberSet // members that lost power in the events read so far
}

// parseEvents reads events as people type them. Quotes and commas are optional, so the words alone decide where an event ends.
func parseEvents(text string, l *live) ([]step, error) {
	p := &parser{live: l, off: l.summary.Unreachable}
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;?"'“”‘’`, r) }) {
		p.words = append(p.words, strings.TrimSuffix(word, "."))
	}
	for len(p.words) > 0 {
		if err := p.next(); err != nil {
			return nil, err
		}
		if len(p.steps)+len(p.group) > maxSteps {
			return nil, api.Errorf(api.CodeUsage, "too many events: the limit is %d", maxSteps)
		}
	}
	if err := p.endGroup(); err != nil {
		return nil, err
	}
	if len(p.steps) == 0 {
		return nil, usage("no event was given", "")
	}
	if p.at > p.steps[len(p.steps)-1].at {
		p.steps = append(p.steps, step{at: p.at, text: "nothing else happens"})
	}
	return p.steps, nil
}

func usage(what, why string) *api.Error {
	return &api.Error{Code: api.CodeUsage, What: what, Why: why,
		Do: `use "MEMBER dies", "MEMBER is down", "MEMBER hangs", "MEMBER returns", "cut MEMBER MEMBER", "isolate MEMBER", "heal", "SERVICE fails" or a duration such as 150ms`}
}

// accept consumes one of the phrases, which are separated by bars.
func (p *parser) accept(all string) bool {
	for phrase := range strings.SplitSeq(all, "|") {
		if want := strings.Fields(phrase); len(p.words) >= len(want) && slices.EqualFunc(want, p.words[:len(want)], strings.EqualFold) {
			p.words = p.words[len(want):]
			return true
		}
	}
	return false
}

func (p *parser) verb(table []phrases) (verb, bool) {
	for _, row := range table {
		if p.accept(row.all) {
			return row.verb, true
		}
	}
	return 0, false
}

// next consumes one event, duration or connecting word. A sentence is tried first, so that any word can be a name.
func (p *parser) next() error {
	start := p.words
	subjects, err := p.subjects()
	if err == nil {
		if v, ok := p.verb(predicates); ok {
			return p.add(v, subjects)
		}
		err = usage(fmt.Sprintf("cannot understand %.60q", strings.Join(start, " ")), fmt.Sprintf("%s must be followed by what happens to it", start[len(start)-len(p.words)-1]))
	}
	p.words = start
	if p.accept("partition heals") {
		return p.command(heals)
	}
	if v, ok := p.verb(commands); ok {
		return p.command(v)
	}
	if d, ok := p.duration(); ok {
		return p.wait(d)
	}
	if p.accept("and|then|the|while|after|later|wait for|wait|what happens if|what if") {
		return nil
	}
	return err
}

func (p *parser) duration() (time.Duration, bool) {
	if d, err := time.ParseDuration(p.words[0]); err == nil && p.words[0] != "0" {
		p.words = p.words[1:]
		return d, true
	}
	number, used := strings.TrimRightFunc(p.words[0], unicode.IsLetter), 1
	unit := p.words[0][len(number):]
	if unit == "" && len(p.words) > 1 {
		unit, used = p.words[1], 2
	}
	unit = strings.ToLower(unit)
	d, err := time.ParseDuration(number + cmp.Or(units[unit], units[strings.TrimSuffix(unit, "s")], "?"))
	if err == nil {
		p.words = p.words[used:]
	}
	return d, err == nil
}

func (p *parser) wait(d time.Duration) error {
	if err := p.endGroup(); err != nil {
		return err
	}
	if d < 0 {
		return api.Errorf(api.CodeUsage, "a duration cannot be negative")
	}
	if d > maxDuration-p.at {
		return api.Errorf(api.CodeUsage, "the durations add up to more than the limit of %.0f minutes", maxDuration.Minutes())
	}
	p.at += d
	return nil
}

// subjects consumes "a", "a b" or "a and b".
func (p *parser) subjects() ([]subject, error) {
	first, err := p.subject()
	all := []subject{first}
	for err == nil {
		rest := p.words
		p.accept("and")
		another, notOne := p.subject()
		if notOne != nil {
			p.words = rest
			break
		}
		all = append(all, another)
	}
	return all, err
}

func (p *parser) subject() (subject, error) {
	kind := ""
	for len(p.words) > 1 && p.named(p.words[0]) == (subject{}) {
		word := strings.ToLower(p.words[0])
		if !p.accept("the|node|member|host|service") {
			break
		}
		kind = word
	}
	if len(p.words) == 0 {
		return subject{}, usage("the last event is incomplete", "a member's name is missing")
	}
	word := p.words[0]
	s := p.named(word)
	switch kind {
	case "service":
		s.members = 0
	case "node", "member", "host":
		s.service = ""
	}
	if s != (subject{}) {
		p.words = p.words[1:]
		return s, nil
	}
	members, err := p.role()
	return subject{members: members}, err
}

func (p *parser) named(word string) (s subject) {
	if m := p.live.state.MemberByName(word); m != nil {
		s.members = cluster.SetOf(m.No)
	}
	if p.live.final.ServiceByName(word) != nil {
		s.service = word
	}
	return s
}

// role consumes a word that refers to members by their role in the live cluster.
func (p *parser) role() (cluster.MemberSet, error) {
	l, word := p.live, p.words[0]
	var all, nodes, active, standby cluster.MemberSet
	for i := range l.state.Members {
		if m := &l.state.Members[i]; !m.Removed {
			all = all.With(m.No)
			if m.Role == cluster.RoleNode {
				nodes = nodes.With(m.No)
			}
		}
	}
	var services []string
	for i := range l.final.Services {
		services = append(services, l.final.Services[i].Name)
	}
	for i := range l.state.Services {
		s := &l.state.Services[i]
		if n := l.service(s.Name).Active; n != 0 {
			active, standby = active.With(n), standby|s.Lock.Eligible.Without(n)
		}
	}
	var found cluster.MemberSet
	switch {
	case p.accept("all nodes|both nodes"):
		return nodes, nil
	case p.accept("all members|all|everything"):
		return all, nil
	case p.accept("witness"):
		found = all &^ nodes
	case p.accept("leader"):
		found = cluster.SetOf(l.summary.Leader)
	case p.accept("active node|active|primary"):
		found = active
	case p.accept("standby node|standby|secondary"):
		found = standby
	case slices.Contains(l.away, word):
		return 0, &api.Error{Code: api.CodeUsage, What: word + " is owned by the other site", Do: "run the command on a node of that site"}
	default:
		return 0, usage(fmt.Sprintf("%.60q is not a member, a service or an event", word),
			fmt.Sprintf("the members are %s, and the services are %s", l.names(all), cmp.Or(listed(services), "none")))
	}
	switch found.Len() {
	case 0:
		return 0, &api.Error{Code: api.CodeUsage, What: "this cluster has no " + word, Do: "name one of the members " + l.names(all)}
	case 1:
		return found, nil
	}
	return 0, &api.Error{Code: api.CodeUsage, What: fmt.Sprintf("%q is ambiguous in this cluster", word), Do: "name one of " + l.names(found)}
}

// command consumes the objects of a phrase such as "cut".
func (p *parser) command(v verb) error {
	if v == heals {
		p.group = append(p.group, step{verb: heals, text: "all network partitions end"})
		return nil
	}
	first, err := p.subject()
	if err != nil {
		return err
	}
	if v != cuts {
		return p.add(v, []subject{first})
	}
	p.accept("and|from")
	second, err := p.subject()
	if err != nil {
		return err
	}
	if first.members == 0 || second.members == 0 || (first.members|second.members).Len() < 2 {
		return usage("a network partition needs two different members", "")
	}
	for _, a := range first.members.List() {
		for _, b := range second.members.Without(a).List() {
			p.group = append(p.group, step{verb: cuts, member: int(a) - 1, other: int(b) - 1,
				text: "network partition between " + p.live.state.MemberName(a) + " and " + p.live.state.MemberName(b)})
		}
	}
	return nil
}

func (p *parser) add(v verb, subjects []subject) error {
	for _, s := range subjects {
		switch {
		case s.members == 0 && v != fails && v != dies:
			return usage(s.service+" is a service, and this event needs a member", "")
		case s.members != 0 && s.service != "" && (v == fails || v == dies):
			return &api.Error{Code: api.CodeUsage, What: s.service + " is both a member and a service", Do: fmt.Sprintf(`write "node %[1]s dies" or "service %[1]s fails"`, s.service)}
		case s.members == 0 && p.live.spec.Service(s.service).Run == "everywhere":
			return &api.Error{Code: api.CodeUsage, What: s.service + " runs on all of its nodes, so it has no active node on which it could fail", Do: "simulate the failure of a node instead"}
		case s.members == 0:
			p.group = append(p.group, step{verb: fails, service: s.service, text: s.service + " fails on its active node, with no restarts left"})
		}
		for _, n := range s.members.List() {
			e := step{verb: v, member: int(n) - 1}
			if v == fails {
				e.verb = dies
			}
			switch name := p.live.state.MemberName(n); e.verb {
			case dies, isDown:
				if p.dead.Has(n) && s.members.Len() == 1 {
					return &api.Error{Code: api.CodeUsage, What: name + " is already down at that point", Do: fmt.Sprintf(`put "%s returns" in between, or name another member`, name)}
				}
				p.dead = p.dead.With(n)
			case returns:
				p.dead = p.dead.Without(n)
			}
			e.text = p.live.state.MemberName(n) + map[verb]string{dies: " loses power", isDown: " loses power", hangs: " hangs", returns: " returns", isolates: " is isolated"}[e.verb]
			p.group = append(p.group, e)
		}
	}
	return nil
}

// endGroup schedules simultaneous events. "Is down" describes a condition, so those members fail first, and the cluster
// gets time to react. That matters: a service survives the loss of its standby only if the witness was lost earlier.
func (p *parser) endGroup() error {
	var rest []step
	earlier := false
	for _, e := range p.group {
		if e.verb != isDown {
			rest = append(rest, e)
			continue
		}
		e.verb, e.at, earlier = dies, p.at, true
		p.steps, p.off = append(p.steps, e), p.off.With(no(e.member))
	}
	if earlier && len(rest) > 0 {
		p.at += p.live.settleTime()
	}
	for _, e := range rest {
		switch n := no(e.member); e.verb {
		case dies, hangs:
			p.off = p.off.With(n)
		case returns:
			if name := p.live.state.MemberName(n); !p.off.Has(n) {
				return &api.Error{Code: api.CodeUsage, What: name + " cannot return because it is running at that point",
					Do: fmt.Sprintf(`put "%s dies" before it, or use "heal" to end a network partition`, name)}
			}
			p.off = p.off.Without(n)
		}
		e.at = p.at
		p.steps = append(p.steps, e)
	}
	p.group = nil
	return nil
}
