package convert

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	unweighted = "a failure causes a failover, as under keepalived. But a standby takes over even if the check fails there too, and if it fails on every node, the service is reported as failed and keeps its addresses"
	weighted   = "hanode has no weights: a failure always causes a failover, even if the weight was too small for one under keepalived. If the check fails on every node, " +
		"the service moves up to three times, is reported as failed and keeps its addresses. Remove the check if it only expresses a preference"
	several    = `. All checks must succeed; if they are alternatives, write healthy = "any"`
	preference = "it only tests for a file and adds to the priority, so it is a preference. As a check it would mark the service as failed when no node has the file. " +
		"The file no longer affects where the service runs. Reorder the nodes, or run hanode switchover"
)

// isPreference reports whether a tracked script selects a node rather than testing its health.
func (t *track) isPreference() bool {
	return t.kind == aScript && t.weight > 0 && !t.reverse && t.of.command.marker()
}

// checks writes a check for each script, process and interface that is tracked on any of the nodes.
func (s *service) checks(u *unit) {
	var keys []string
	tracks := map[string][][]*track{} // by key and node
	bonuses := map[string]bool{}
	for _, kind := range []string{aScript, aProcess, aInterface} {
		for _, k := range s.order {
			for _, w := range u.watched(k) {
				for i := range w.tracks {
					t := &w.tracks[i]
					if t.kind != kind || !s.carries(t) {
						continue
					}
					if tracks[t.key()] == nil {
						keys, tracks[t.key()] = append(keys, t.key()), make([][]*track, len(s.nodes))
					}
					if tracks[t.key()][k] = append(tracks[t.key()][k], t); t.weight > 0 {
						bonuses[t.key()] = true
					}
				}
			}
		}
	}
	for _, key := range keys {
		s.check(tracks[key], bonuses[key] && len(bonuses) > 1)
	}
}

// carries reports whether a tracked item can become a check, and reports the line if it cannot.
func (s *service) carries(t *track) bool {
	why := ""
	switch {
	case t.reverse:
		why = "checks do not support reverse, so it does not cause a failover. Write a script with the opposite exit status"
	case t.kind == aScript && t.of.command.refused != "":
		why = t.of.command.refused
	case t.isPreference():
		why = preference
	default:
		return true
	}
	s.tell(t.line.At, Missing, t.line.String(), why)
	if t.of != nil {
		s.tell(t.of.block.At, Missing, t.of.block.String(), why)
	}
	return false
}

func (t *track) run() run {
	switch t.kind {
	case aScript:
		return t.of.command.run(nil)
	case aProcess:
		return run{argv: t.of.pgrep()}
	}
	return run{argv: []string{"/usr/bin/grep", "-qx", "1", "/sys/class/net/" + t.name() + "/carrier"}}
}

// check writes one check. byNode are the lines that track it; the timing is that of the most preferred node.
func (s *service) check(byNode [][]*track, oneOfSeveral bool) {
	var all []*track
	for _, k := range s.order {
		all = append(all, byNode[k]...)
	}
	first := all[0]
	lose := func() {
		for _, t := range all {
			s.tell(t.line.At, Missing, t.line.String(), "its check could not be written, so it causes no failover")
		}
	}
	if s.full(first.line.At, first.line.String()) {
		lose()
		return
	}
	runs := make([]run, len(s.nodes))
	for k, ts := range byNode {
		if len(ts) > 0 {
			runs[k] = ts[0].run()
		}
	}
	r, differ := s.together(runs)
	at, what, name, body := first.line.At, "track_interface "+first.name(), "link-"+first.name(), r.keys()
	if c := first.of; c != nil {
		at, what, name = c.block.At, c.block.String(), first.name()
		if c.command != nil && !differ {
			if m := devTCP.FindStringSubmatch(c.command.text); m != nil {
				body = "tcp = " + quote(m[1]+":"+m[2])
			}
		}
		body += fmt.Sprintf("\nevery = %s\ntimeout = %s\n", duration(max(c.interval, 10*time.Millisecond)), duration(min(c.timeout, time.Hour)))
		if c.grace > 0 {
			body += "for = " + duration(c.grace)
		} else {
			body += fmt.Sprintf("failures = %d", c.fall)
		}
	}
	name = s.label("check", name)
	kind, how := Carried, "check "+quote(name)
	switch first.kind {
	case aProcess:
		kind, how = Otherwise, how+", which runs pgrep every second, so a failure is noticed up to a second later"
	case aInterface:
		kind, how = Otherwise, how+", which polls the link, so a loss of link is noticed after about 3 seconds"
	}
	if differ {
		kind, how = Otherwise, how+perNode
	}
	if !s.add(at, kind, what, how, fmt.Sprintf("check %s {\n%s\nfrom = [\"active\", \"standby\"]\n}", quote(name), body)) {
		lose()
		return
	}
	told := map[*tracked]bool{nil: true}
	for _, t := range all {
		consequence := unweighted
		if t.weight != 0 {
			if consequence = weighted; oneOfSeveral {
				consequence += several
			}
		}
		if s.tell(t.line.At, Otherwise, t.line.String(), consequence); !told[t.of] {
			told[t.of] = true
			s.tell(t.of.block.At, kind, t.of.block.String(), how)
			s.settings(t.of, first.of, name, !strings.HasPrefix(body, "tcp"))
		}
	}
}

// settings reports the lines of a vrrp_script or vrrp_track_process. The check has the timing of used.
func (s *service) settings(t, used *tracked, check string, runsProgram bool) {
	same := map[string]bool{"interval": t.interval == used.interval, "timeout": t.timeout == used.timeout, "fall": t.fall == used.fall, "delay": t.grace == used.grace, "terminate_delay": t.grace == used.grace}
	if t.interval != used.interval || t.timeout != used.timeout || t.fall != used.fall || t.grace != used.grace {
		s.tell(t.block.At, Otherwise, t.block.String(), "a check has the same timing on all nodes, so the timing from "+printable(used.block.At.String())+" is used")
	}
	for _, name := range slices.Sorted(maps.Keys(t.lines)) {
		l := t.lines[name]
		kind, how := Carried, "check "+quote(check)
		equal, timing := same[name]
		switch {
		case timing && !equal:
			kind, how = Otherwise, "a check has the same timing on all nodes, so the timing from "+printable(used.block.At.String())+" is used"
		case name == "interval" && t.interval < 10*time.Millisecond, name == "timeout" && t.timeout > time.Hour:
			kind, how = Otherwise, "a check runs at most every 10 ms, and for at most an hour"
		case name == "weight" && t.weight == 0, name == "rise" && number(l.Arg(1), 1) == 1:
			kind, how = NotNeeded, "it is the default"
		case name == "weight":
			kind, how = Otherwise, weighted
		case name == "rise":
			kind, how = Otherwise, "a check is healthy again after one success, so a flapping node recovers sooner"
		case name == "init_fail":
			kind, how = Otherwise, `the addresses are announced before the check has succeeded. To wait for it, write announce = "ready" in the vip blocks`
		case name == "fork_delay":
			kind, how = Otherwise, "a process is counted as soon as it exists, without this delay"
		case name == "delay":
			kind, how = Otherwise, "the process may be absent for this long, but a new one is counted as soon as it exists"
		case name == "user" && !runsProgram:
			kind, how = NotNeeded, "a tcp check does not run a program"
		}
		s.tell(l.At, kind, l.String(), how)
	}
	if t.command != nil && runsProgram {
		s.remarks(t.command)
	}
}
