package spec

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// This file converts the environment and the Exec lines of a unit (systemd.service(5), "Command lines").

// unitCommand is one command of an Exec line.
type unitCommand struct {
	from     *assignment
	prefixes string // of - @ : + ! |
	argv     []string
	err      error // why argv is incomplete
}

func (u *unitCommand) has(prefix string) bool { return strings.Contains(u.prefixes, prefix) }

// keepsRoot reports that User= does not apply. The prefix "!!" has an effect only on kernels without ambient capabilities.
func (u *unitCommand) keepsRoot() bool { return u.has("+") || u.has("!") && !u.has("!!") }

// searchPath is where systemd looks for a program that is given without a directory.
var searchPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// runtimeVariables are set by systemd when it starts a command, so the converter does not know their values.
var runtimeVariables = strings.Fields(`MAINPID MAINPIDFDID INVOCATION_ID NOTIFY_SOCKET SERVICE_RESULT EXIT_CODE EXIT_STATUS HOME SHELL PATH LANG USER LOGNAME PIDFILE
	CREDENTIALS_DIRECTORY WATCHDOG_USEC WATCHDOG_PID LISTEN_FDS LISTEN_PID JOURNAL_STREAM SYSTEMD_EXEC_PID`)

var variableRE = lazyregexp.New(`\$\$|\$\{[^}:]*\}`)

// commands parses the lines of one Exec directive.
func (c *converter) commands(key string) (out []unitCommand) {
	for _, a := range c.service[key] {
		words, err := splitWords(a.value, true)
		for len(words) > 0 {
			n := slices.IndexFunc(words, func(w unitWord) bool { return w.raw == ";" })
			if n < 0 {
				n = len(words)
			}
			if n > 0 {
				u := c.command(a, words[:n])
				u.err = cmp.Or(err, u.err)
				out = append(out, u)
			}
			words = words[min(n+1, len(words)):]
		}
	}
	return out
}

func (c *converter) command(a *assignment, words []unitWord) unitCommand {
	program := strings.TrimLeft(words[0].text, "-@:+!|")
	u := unitCommand{from: a, prefixes: strings.TrimSuffix(words[0].text, program)}
	program, u.err = c.specifiers.expand(program)
	if !path.IsAbs(program) {
		i := slices.IndexFunc(searchPath, func(dir string) bool { return c.host.IsProgram != nil && c.host.IsProgram(dir+"/"+program) })
		if i < 0 || strings.Contains(program, "/") {
			u.err = fmt.Errorf("the program %q was not found on this machine", program)
		} else {
			program = searchPath[i] + "/" + program
		}
	}
	if u.has("|") {
		u.err = errors.New("the prefix | runs the command in the user's login shell")
	}
	if words = words[1:]; u.has("@") && len(words) > 0 {
		c.record(a, UnitDiffers, fmt.Sprintf("argv[0] is the path of the program, not %q", words[0].text))
		words = words[1:]
	}
	u.argv = []string{program}
	for _, w := range words {
		text, err := c.specifiers.expand(w.text)
		u.err = cmp.Or(u.err, err)
		switch {
		case w.raw == `\;`:
			u.argv = append(u.argv, ";")
		case u.has(":"):
			u.argv = append(u.argv, text)
		default:
			u.argv = append(u.argv, c.substitute(&u, text)...)
		}
		if c.expanded += len(text); c.expanded > MaxUnitBytes {
			u.err = errExpansion
			break
		}
	}
	return u
}

// substitute replaces the variables in one word of a command.
func (c *converter) substitute(u *unitCommand, word string) (out []string) {
	value := func(name string) string {
		v, known := c.variables[name]
		if !known && contains(runtimeVariables, name) {
			u.err = cmp.Or(u.err, fmt.Errorf("only systemd knows the value of $%s", name))
		}
		if c.expanded += len(v); c.expanded > MaxUnitBytes {
			u.err = errExpansion
			return ""
		}
		if len(c.service["EnvironmentFile"]) > 0 && u.err == nil {
			c.record(u.from, UnitDiffers, "its variables were replaced with their current values. Later changes to the environment file do not change the arguments")
		}
		return v
	}
	if name, ok := strings.CutPrefix(word, "$"); ok && !strings.HasPrefix(name, "{") && !strings.HasPrefix(name, "$") {
		words, _ := splitWords(value(name), false) // systemd accepts an unclosed quote here
		for _, w := range words {
			out = append(out, w.text)
		}
		return out
	}
	return []string{variableRE.ReplaceAllStringFunc(word, func(v string) string {
		if v == "$$" {
			return "$"
		}
		return value(v[2 : len(v)-1])
	})}
}

// environment converts Environment= and EnvironmentFile=.
func (c *converter) environment() {
	p := &c.process
	for _, a := range c.service["Environment"] {
		for _, w := range c.words(a, true) {
			if name, value, ok := strings.Cut(w, "="); ok && envRE.MatchString(name) {
				c.setVariable(a, name, value)
			} else {
				c.record(a, UnitDiffers, fmt.Sprintf("%q is not a valid assignment and was omitted", short(w)))
			}
		}
	}
	type file struct {
		from *assignment
		path string
		vars map[string]string
	}
	var files []file
	plain, size := true, 0
	for _, a := range c.service["EnvironmentFile"] {
		name, optional := strings.CutPrefix(c.expand(a, a.value), "-")
		text, err := []byte(nil), error(fs.ErrNotExist)
		if c.host.ReadFile != nil && size <= MaxUnitBytes {
			text, err = c.host.ReadFile(name)
		}
		switch size += len(text); {
		case strings.ContainsAny(name, "*?[") || !path.IsAbs(name):
			c.record(a, UnitNeedsSystemd, "environment_file must be a single absolute path without wildcards")
		case size > MaxUnitBytes:
			c.record(a, UnitNeedsSystemd, "the environment files are larger than "+FormatSize(MaxUnitBytes))
		case optional && errors.Is(err, fs.ErrNotExist):
			c.record(a, UnitDiffers, "the file does not exist on this machine, and is not read if you create it later")
		case err != nil:
			c.record(a, UnitNeedsSystemd, "cannot read the file: "+err.Error())
		default:
			vars, simple := readEnvironmentFile(string(text))
			files, plain = append(files, file{a, name, vars}), plain && simple
		}
	}
	// A file stays a file where possible, which keeps passwords out of the spec.
	if len(files) == 1 && plain {
		f := files[0]
		p.EnvFile = path.Clean(f.path)
		maps.Copy(c.variables, f.vars)
		maps.DeleteFunc(p.Env, func(name, _ string) bool { _, overridden := f.vars[name]; return overridden })
		if c.record(f.from, UnitCarried, ""); strings.HasPrefix(f.from.value, "-") {
			c.record(f.from, UnitDiffers, "the file is no longer optional: it must exist on every node")
		}
		return
	}
	for _, f := range files {
		c.record(f.from, UnitDiffers, "its variables were copied to env, where anyone who can read the spec can see them. Change them there from now on")
		for name, value := range f.vars {
			c.setVariable(f.from, name, value)
		}
	}
}

func (c *converter) setVariable(a *assignment, name, value string) {
	if c.variables[name] = value; strings.HasPrefix(name, "HANODE_") {
		c.record(a, UnitDiffers, "variables that start with HANODE_ are reserved and were omitted")
		return
	}
	c.process.Env[name] = value
}

// start converts Type= and ExecStart=.
func (c *converter) start() {
	all := c.commands("ExecStart")
	if len(all) == 0 {
		return
	}
	u := all[len(all)-1]
	for _, other := range all[:len(all)-1] {
		c.record(other.from, UnitDiffers, "a process has one command, so only the last one is used")
	}
	c.process.Start = u.argv
	c.record(u.from, UnitCarried, "")
	if u.err != nil {
		c.record(u.from, UnitNeedsSystemd, u.err.Error())
	}
	if u.has("-") {
		c.record(u.from, UnitDiffers, "hanode treats every exit as a failure, despite the prefix -")
	}
	if u.keepsRoot() && c.process.User != "" {
		c.record(u.from, UnitNeedsSystemd, "the prefix starts the program as root, while the unit's other commands and directories belong to User=")
	}
	switch a := c.last("Type"); {
	case a == nil || a.value == "simple" || a.value == "exec" || a.value == "idle":
	case a.value == "notify" || a.value == "notify-reload":
		c.process.Ready = "notify"
	case a.value == "oneshot":
		c.record(a, UnitDiffers, "this program exits when it is done, but a process must keep running. Use a hook instead (see hanode spec keys hook)")
	case a.value != "forking":
		c.record(a, UnitDiffers, "hanode does not support this kind of readiness notification. Add a check block")
	case slices.ContainsFunc(u.argv, func(s string) bool { return strings.Contains(s, "daemon on;") }): // nginx
		for i := range u.argv {
			u.argv[i] = strings.ReplaceAll(u.argv[i], "daemon on;", "daemon off;")
		}
		c.record(a, UnitDiffers, `"daemon on;" was changed to "daemon off;", because a process must stay in the foreground`)
	default:
		c.record(a, UnitNeedsSystemd, "without systemd, a process must stay in the foreground. Add the program's foreground option (such as -f, -D, --foreground or --nodaemon)")
	}
}

var killMain = lazyregexp.New(`^-?(?:/usr)?(?:/bin/)?kill +(?:(?:-s +|-)(?:SIG)?([A-Z0-9]+) +)?\$(?:MAINPID|\{MAINPID\})$`)

// stop converts KillSignal= and ExecStop=.
func (c *converter) stop() {
	if a := c.last("KillSignal"); a != nil {
		if s := strings.TrimPrefix(a.value, "SIG"); contains(signals, s) {
			c.process.StopSignal = s
		} else {
			c.record(a, UnitDiffers, "stop_signal does not support this signal, so TERM is used")
		}
	}
	all := c.commands("ExecStop")
	for i, u := range all {
		m := killMain.FindStringSubmatch(u.from.value)
		switch {
		case i < len(all)-1:
			c.record(u.from, UnitDiffers, "a process has one stop command, so only the last one is used")
		case m != nil && contains(signals, cmp.Or(m[1], "TERM")):
			c.process.StopSignal = cmp.Or(m[1], "TERM")
			c.record(u.from, UnitDiffers, "converted to stop_signal. No second signal is sent")
		case u.err != nil:
			c.record(u.from, UnitDiffers, "omitted because "+u.err.Error()+". The stop signal is sent instead")
		default:
			c.process.Stop, c.process.SignalAfterStop = u.argv, true
			c.record(u.from, UnitCarried, "")
			if (u.keepsRoot() || c.rootHooks) && c.process.User != "" {
				c.record(u.from, UnitDiffers, "the command runs as "+c.process.User+", not as root")
			}
		}
	}
}

// hookDirectives are the Exec directives that become hooks.
var hookDirectives = []struct{ key, name, at, differs string }{
	{"ExecCondition", "condition", "before-start", "if it fails, the service fails on this node instead of being skipped"},
	{"ExecStartPre", "pre", "before-start", "the hook does not run again when hanode restarts a process that has exited"},
	{"ExecStartPost", "post", "after-start", "the hook does not run again when hanode restarts a process that has exited, and its failure does not stop the service"},
	{"ExecStopPost", "cleanup", "after-stop", "the hook does not run when hanode restarts a process that has exited, or after a power loss"},
}

func (c *converter) hooks() {
	for _, d := range hookDirectives {
		timeout := c.process.StartTimeout
		if d.at == "after-stop" {
			timeout = c.process.StopTimeout
		}
		for i, u := range c.commands(d.key) {
			if u.err != nil {
				c.record(u.from, UnitNeedsSystemd, u.err.Error())
				continue
			}
			h := cluster.HookSpec{Name: fmt.Sprintf("%s-%d", d.name, i+1), At: d.at, Exec: u.argv, Timeout: min(timeout, time.Hour), Process: c.process.Name, MayFail: u.has("-")}
			c.record(u.from, UnitDiffers, d.differs)
			if timeout > h.Timeout {
				c.record(u.from, UnitDiffers, "the timeout of a hook is limited to 1h")
			}
			full := u.has("+") || c.rootHooks
			switch {
			case !full && u.keepsRoot() && c.process.NoNewPrivs:
				c.record(u.from, UnitNeedsSystemd, "a hook cannot run as root and keep no_new_privileges")
			case full || u.keepsRoot():
				h.User = "root"
			}
			c.addHook(h, u.from)
		}
	}
}
