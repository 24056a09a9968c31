package convert

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The kinds of things that an instance can track.
const (
	aScript    = "script"
	aProcess   = "process"
	aInterface = "interface"
)

// tracked is a vrrp_script or a vrrp_track_process.
type tracked struct {
	block             *statement
	lines             map[string]*statement // by keyword
	command           *command              // of a script
	interval, timeout time.Duration
	fall              int
	grace             time.Duration // of a process: how long it may be absent
	weight            int
	reverse           bool
	used              bool
}

// track is a line of track_script, track_process or track_interface.
type track struct {
	line    *statement
	kind    string
	of      *tracked // nil for an interface
	weight  int
	reverse bool
}

func (t *track) name() string { return t.line.Name() }
func (t *track) key() string  { return t.kind + " " + t.name() }

// define reads what scripts and processes have in common. It returns nil if keepalived does not use the block.
func (n *node) define(kind string, words *keywords, b *statement) *tracked {
	if n.tracked[kind+" "+b.Arg(1)] != nil {
		n.ignored(b, Missing, "an earlier block has the same name", "give each block a unique name")
		return nil
	}
	t := &tracked{block: b, lines: map[string]*statement{}, interval: time.Second, fall: 1}
	for _, s := range b.Block {
		switch {
		case !n.keyword(words, s):
		case kind == aProcess && t.lines[s.Name()] != nil && (s.Name() == "process" || s.Name() == "weight"):
			n.ignored(s, NotNeeded, "only the first "+s.Name()+" of a block is used", "remove one of them")
		default:
			n.replace(t.lines, s.Name(), s)
		}
	}
	if t.lines[kind] == nil {
		n.ignored(b, Missing, "it does not specify a "+kind, "add a "+kind+" line")
		return nil
	}
	if s := t.lines["weight"]; s != nil {
		t.weight, t.reverse = number(s.Arg(1), 0), s.Arg(2) == "reverse"
	}
	n.tracked[kind+" "+b.Arg(1)] = t
	return t
}

func (n *node) script(b *statement) {
	t := n.define(aScript, scriptWords, b)
	if t == nil {
		return
	}
	if s := t.lines["interval"]; s != nil {
		t.interval = n.scriptTime(s)
	}
	if t.timeout = t.interval; t.lines["timeout"] != nil {
		t.timeout = n.scriptTime(t.lines["timeout"])
	}
	if s := t.lines["fall"]; s != nil {
		t.fall = number(s.Arg(1), 1)
	}
	var user []string
	if s := t.lines["user"]; s != nil {
		user = s.Words[1:]
	}
	t.command = n.command(t.lines["script"], b.Arg(1))
	t.command.account = n.account(user)
}

func (n *node) scriptTime(s *statement) time.Duration {
	if strings.Contains(s.Arg(1), ".") {
		n.find(s.At, risky, "keepalived 2.3.0 and older ignore "+s.Name()+" "+printable(s.Arg(1))+", because it is not a whole number", "use whole seconds if a node runs such a version")
	}
	return seconds(s)
}

func (n *node) process(b *statement) {
	t := n.define(aProcess, processWords, b)
	if t == nil {
		return
	}
	t.timeout = 5 * time.Second // keepalived has none: it is notified by the kernel
	for _, s := range b.Block {
		if t.lines[s.Name()] == s && (s.Name() == "delay" || s.Name() == "terminate_delay") {
			t.grace = max(seconds(s), time.Millisecond)
		}
	}
}

// pgrep is the command that succeeds while keepalived's condition for a tracked process holds.
func (t *tracked) pgrep() []string {
	words, match := t.lines["process"].Words[1:], t.lines["param_match"]
	flags, pattern := "-xf", regexp.QuoteMeta(strings.Join(words, " "))
	switch {
	case match != nil && match.Arg(1) == "partial" && len(words) > 1:
		pattern += ".*"
	case match != nil && match.Arg(1) != "", match == nil && len(words) == 1 && t.lines["full_command"] != nil:
		pattern += "( .*)?"
	case match == nil && len(words) == 1:
		flags, pattern = "-x", regexp.QuoteMeta(words[0][:min(len(words[0]), 15)]) // the kernel keeps 15 characters of a name
	}
	if strings.HasPrefix(pattern, "-") {
		pattern = "[-]" + pattern[1:]
	}
	least, most := 1, -1
	if s := t.lines["quorum"]; s != nil {
		least = number(s.Arg(1), 1)
	}
	if s := t.lines["quorum_max"]; s != nil {
		if most = number(s.Arg(1), 0); most == 0 {
			least = 0
		}
	}
	if least == 1 && most < 0 {
		return []string{"/usr/bin/pgrep", flags, pattern}
	}
	script := fmt.Sprintf(`n=$(%s); [ "$n" -ge %d ]`, shellQuoted([]string{"/usr/bin/pgrep", "-c", flags, pattern}), least)
	if most >= 0 {
		script += fmt.Sprintf(` && [ "$n" -le %d ]`, most)
	}
	return []string{"/bin/sh", "-c", script}
}

// track reads a line of a track_ block.
func (n *node) track(w *watched, kind string, s *statement) {
	t := track{line: s, kind: kind}
	if kind != aInterface {
		if t.of = n.tracked[t.key()]; t.of == nil {
			n.ignored(s, Missing, "no "+kind+" of this name is defined above this line, so nothing is monitored", "correct the name, or move the definition above this block")
			return
		}
		t.weight, t.reverse = t.of.weight, t.of.reverse
	}
	switch {
	case w.tracking[t.key()]:
		n.ignored(s, NotNeeded, "it is already tracked", "remove the line")
		return
	case len(s.Words) > 1 && (s.Arg(1) != "weight" || len(s.Words) == 2):
		n.ignored(s, Missing, "only weight NUMBER may follow the name", "write one name on each line")
		return
	case len(s.Words) > 2:
		t.weight = number(s.Arg(2), t.weight)
		t.reverse = s.Arg(3) == "reverse" || t.reverse && s.Arg(3) != "noreverse"
	}
	if w.tracking == nil {
		w.tracking = map[string]bool{}
	}
	w.tracks, w.tracking[t.key()] = append(w.tracks, t), true
}

// dropWeighted removes the weighted items that keepalived does not track: those of an address owner (priority 255),
// and the scripts of an instance in a sync group. It marks the others as used.
func (n *node) dropWeighted(w *watched, owner, inGroup bool) {
	kept := w.tracks[:0]
	for _, t := range w.tracks {
		switch {
		case t.weight != 0 && inGroup && t.kind == aScript:
			n.ignored(t.line, Missing, "an instance in a sync group cannot track a script with a weight, so it never causes a failover", "remove the weight, or track the script in the group")
		case t.weight != 0 && owner && !inGroup:
			n.ignored(t.line, Missing, "priority 255 is never reduced by a weight, so it never causes a failover", "use priority 254 or less, or remove the weight")
		default:
			if kept = append(kept, t); t.of != nil {
				t.of.used = true
			}
		}
	}
	w.tracks = kept
}
