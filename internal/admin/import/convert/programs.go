package convert

import (
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// places are where programs without a path lie, on Debian and on Red Hat alike; others are looked for by env.
var places = map[string]string{"killall": "/usr/bin/killall", "pgrep": "/usr/bin/pgrep", "systemctl": "/usr/bin/systemctl", "curl": "/usr/bin/curl", "ping": "/usr/bin/ping", "test": "/usr/bin/test",
	"[": "/usr/bin/[", "sh": "/bin/sh", "bash": "/bin/bash", "grep": "/usr/bin/grep", "true": "/usr/bin/true", "ip": "/usr/sbin/ip", "service": "/usr/sbin/service", "python3": "/usr/bin/python3"}

var (
	shellWord = lazyregexp.New("^(\\||\\|\\||\\|&|&|&&|;|[0-9&]?[<>].*)$|;$|\\$\\(|`")
	bashOnly  = lazyregexp.New(`&>|\|&|>& ?[^0-9 -]|\[\[|<<<|[<>]\(|/dev/(tcp|udp)/|\$'| == |(^|[ ;])source `)
	devTCP    = lazyregexp.New(`^<? */dev/tcp/([^/ ]+)/([0-9]+)$`)
	plainWord = lazyregexp.New(`^[A-Za-z0-9_./:=@%+,-]+$`)
)

// forShell says whether a command was written for a shell, which keepalived does not run.
func forShell(argv []string) bool {
	if len(argv) == 0 || slices.Contains(shells, path.Base(argv[0])) && slices.Contains(argv, "-c") {
		return false
	}
	return slices.ContainsFunc(argv, shellWord.MatchString)
}

// shellFor is the shell that understands a command. dash reads "x &>/dev/null" as "x &", which always succeeds.
func shellFor(text string) string {
	if bashOnly.MatchString(text) {
		return "/bin/bash"
	}
	return "/bin/sh"
}

// exec is the command as the spec takes it, with further arguments.
func (c *command) exec(more []string) []string {
	if c.check != "" {
		more = c.rest // meant as its arguments, although keepalived drops what follows the quotes
	}
	argv := slices.Concat(c.argv, more)
	switch {
	case forShell(c.argv):
		return []string{shellFor(c.text), "-c", strings.TrimSpace(c.text + " " + shellQuoted(more))}
	case forShell(argv) && c.check != "":
		text := strings.Join(argv, " ")
		return []string{shellFor(text), "-c", text}
	case c.bySh:
		return append([]string{"/bin/sh"}, argv...)
	case places[argv[0]] != "":
		argv[0] = places[argv[0]]
	case !strings.HasPrefix(argv[0], "/"):
		return append([]string{"/usr/bin/env"}, argv...)
	}
	return argv
}

// run is what one node runs for a check or hook.
type run struct {
	argv        []string // nil: nothing
	user, group string
}

func (c *command) run(more []string) run {
	r := run{c.exec(more), c.user, c.group}
	if c.onlyGroup != "" {
		r.group = c.onlyGroup
		return r.viaRunuser()
	}
	return r
}

// viaRunuser is the same run, started by root. With -g, runuser sets no supplementary groups.
func (r run) viaRunuser() run {
	if r.argv == nil || r.group == "" && (r.user == "root" || r.user == "") {
		return r
	}
	as := []string{"/usr/sbin/runuser", "-u", r.user}
	if r.group != "" {
		as = append(as, "-g", r.group)
	}
	return run{argv: slices.Concat(as, []string{"--"}, r.argv), user: "root"}
}

// keys are the lines of the spec. A check has a PATH only if it names its user, so root is named too.
func (r run) keys() string {
	text := "exec = " + quoteList(r.argv)
	if r.user != "" {
		text += "\nuser = " + quote(r.user)
	}
	if r.group != "" {
		text += "\ngroup = " + quote(r.group)
	}
	return text
}

// together is one command for all nodes of the service. If they differ, it selects that of the node on which it runs.
// A node whose file nobody gave runs what the most preferred node runs.
func (s *service) together(runs []run) (all run, differ bool) {
	for _, k := range s.order {
		if all.argv == nil {
			all = runs[k]
		}
	}
	oneAccount := true
	for _, k := range s.order {
		if !s.nodes[k].known {
			runs[k] = all
		}
		oneAccount = oneAccount && (runs[k].argv == nil || runs[k].user == all.user && runs[k].group == all.group)
		differ = differ || !slices.Equal(runs[k].argv, all.argv)
	}
	if !differ && oneAccount {
		return all, false
	}
	if !oneAccount {
		all.user, all.group = "root", ""
	}
	script := `case "$HANODE_NODE" in`
	for k, r := range runs {
		if !oneAccount {
			r = r.viaRunuser()
		}
		if r.argv != nil {
			script += " " + shellQuoted([]string{s.nodes[k].name}) + ") exec " + shellQuoted(r.argv) + ";;"
		}
	}
	all.argv = []string{"/bin/sh", "-c", script + " esac"}
	return all, true
}

// perNode is added to a report if together found a difference.
const perNode = ". The nodes' files differ, so each node runs only the command from its own file"

// remarks reports what was found in a command.
func (s *service) remarks(c *command) {
	if c.from != nil {
		s.usedUsers[c.from] = true
		s.tell(c.from.At, Carried, c.from.String(), "the default user for checks and hooks")
	}
	for _, r := range c.remarks {
		s.tell(c.line.At, r.kind, c.label(), r.text)
	}
}

func shellQuoted(argv []string) string {
	out := make([]string, len(argv))
	for i, a := range argv {
		if out[i] = a; !plainWord.MatchString(a) {
			out[i] = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}
