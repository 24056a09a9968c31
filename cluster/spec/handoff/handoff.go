// Package handoff finds commands that start a service's work outside its cgroup.
//
// It follows a command line through wrappers such as env and sudo, through sh -c strings, here-documents and pipes, and
// into shell scripts. It evaluates literal variables, positional parameters, functions and case statements, and assumes
// that every other branch is taken. Scripts in other languages are only searched as text. It runs nothing, and it cannot see
// into compiled programs. The caller reads the files.
package handoff

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// Kind says what happens to the work that a command starts.
type Kind int

const (
	// Daemon: another daemon starts it. It is not a descendant of the service, so hanode cannot fence it.
	Daemon Kind = iota + 1
	// Leaves: a descendant of the service moves to another cgroup. A node that tracks descendants fences it.
	Leaves
	// Suspected: a text search found a command of the kind Daemon in a script of another language. It may never run.
	Suspected
	// Unread: a script could not be examined.
	Unread
)

// Finding is one command.
type Finding struct {
	Kind    Kind
	Command string // such as "docker run"; with Unread, the reason
	To      string // with Daemon and Suspected: who starts the work
	Remedy  string
	File    string // the script that contains the command, or "" for the command line
	Line    int
}

// Command is what to examine.
type Command struct {
	Argv []string
	Env  map[string]string
	// Hook says that the command is a short one, which may run another short one in an existing container.
	Hook bool
	// ByInit says that systemd runs the command itself. Init scripts then do not redirect to systemctl.
	ByInit bool
	// Unprivileged says that it does not run as root.
	Unprivileged bool
}

// MaxScript is the size of the largest script that is examined.
const MaxScript = 256 << 10

// Limits of one call of Find.
const (
	maxScripts  = 32
	maxDepth    = 32     // of wrappers, scripts and functions within each other
	maxSteps    = 200000 // syntax nodes visited
	maxFindings = 4      // of each kind
	maxWord     = 16 << 10
	maxWords    = 1024 // of one command
)

// Scripts returns the text of a script, by its path or by a name to search in PATH, and its path. The text is empty for anything that is not a script
// or does not exist. The error says why a script cannot be examined.
type Scripts func(name string, sourced bool) (text, file string, err error)

// Find returns the findings for a command, each once.
func Find(c Command, read Scripts) []Finding {
	s := &search{hook: c.Hook, read: read}
	f := &frame{search: s, vars: map[string]value{}, root: !c.Unprivileged, byInit: c.ByInit, dockerHost: c.Env[dockerHostVar]}
	for name, text := range c.Env {
		f.vars[name] = value{text: text}
	}
	f.run(c.Argv)
	return s.found
}

// search is the state of one call of Find.
type search struct {
	hook   bool
	read   Scripts
	found  []Finding
	counts [Unread + 1]int

	private privateDaemons

	scripts, depth, steps int
}

func (f *frame) report(x Finding) {
	x.File, x.Line = f.file, f.line
	if f.counts[x.Kind] < maxFindings && !slices.ContainsFunc(f.found, func(have Finding) bool { return have.Kind == x.Kind && have.Command == x.Command }) {
		f.counts[x.Kind]++
		f.found = append(f.found, x)
	}
}

// child is the frame of a program that f starts.
func (f *frame) child() *frame {
	f.steps += len(f.vars)
	return &frame{search: f.search, vars: maps.Clone(f.vars), root: f.root, byInit: f.byInit, stdin: f.stdin, file: f.file, line: f.line,
		dockerHost: f.dockerHost, ownCgroupRoot: f.ownCgroupRoot}
}

// run examines one command.
func (f *frame) run(argv []string) {
	if len(argv) == 0 || f.depth == maxDepth || f.steps > maxSteps {
		return
	}
	f.depth++
	defer func() { f.depth-- }()
	name, args := path.Base(argv[0]), argv[1:]
	if f.isOwnScript(argv[0]) {
		f.runFile(argv[0], args, false)
		return
	}
	f.noteDaemon(name, args)
	if x, ok := f.classify(name, args); ok {
		f.report(x)
	}
	switch {
	case f.unwrap(name, args), knownPrograms[name]:
	case isShell(name):
		f.runShell(args)
	case isInterpreter(name):
		f.runInterpreter(args)
		f.runFile(argv[0], args, false) // it may be a script of that name
	default:
		f.runFile(argv[0], args, false)
	}
}

// isOwnScript reports whether a program is a shell script outside the system's directories. Its name then says nothing about what it does.
func (f *frame) isOwnScript(program string) bool {
	if !path.IsAbs(program) || strings.Contains(program, unknown) || slices.Contains([]string{"/bin", "/sbin", "/usr/bin", "/usr/sbin"}, path.Dir(program)) {
		return false
	}
	f.steps += 50 // a look at the file system
	text, _, _ := f.read(program, false)
	return isShellScript(text)
}

func isShell(name string) bool {
	return slices.Contains([]string{"sh", "bash", "dash", "ash", "ksh", "ksh93", "mksh", "zsh"}, name)
}

// runShell examines the arguments of a shell.
func (f *frame) runShell(args []string) {
	opts, rest := parseOptions(args, "-o", "-O", "--rcfile", "--init-file")
	switch {
	case !opts.has("-c") && (len(rest) == 0 || opts.has("-s")):
		f.runInput(rest)
	case len(rest) == 0:
	case opts.has("-c"):
		c := f.child()
		if c.args = rest[1:]; len(c.args) == 0 {
			c.args = []string{"sh"}
		}
		c.evaluate(rest[0], false)
	case rest[0] == "/dev/stdin":
		f.runInput(rest[1:])
	default:
		f.runFile(rest[0], rest[1:], true)
	}
}

// runFile examines a program if it is a script. byShell: a shell was given the file, so it needs no #! line.
func (f *frame) runFile(name string, args []string, byShell bool) {
	text, file := f.load(name, byShell)
	if text == "" {
		return
	}
	if f.redirectsToSystemd(file, text, args) {
		f.report(Finding{Kind: Daemon, Command: file + " " + args[0], To: "systemd", Remedy: useUnit})
		return
	}
	if byShell || isShellScript(text) {
		c := f.child()
		c.file, c.args, c.byInit = file, append([]string{file}, args...), false
		c.evaluate(text, true)
	} else if _, classified := starters[path.Base(name)]; !classified {
		f.searchText(text, file)
	}
}

func (f *frame) load(name string, sourced bool) (text, file string) {
	if strings.Contains(name, unknown) || name == "" {
		return "", ""
	}
	f.steps += 50 // a look at the file system
	text, file, err := f.read(name, sourced)
	if text != "" {
		f.scripts++
	}
	switch {
	case err != nil:
		f.report(Finding{Kind: Unread, Command: err.Error()})
	case text != "" && f.scripts > maxScripts:
		f.report(Finding{Kind: Unread, Command: fmt.Sprintf("it calls more than %d scripts", maxScripts)})
	default:
		return strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n"), file
	}
	return "", ""
}

// IsScript reports whether a file that begins like this is a script in any language.
func IsScript(text string) bool { return strings.HasPrefix(strings.TrimPrefix(text, "\ufeff"), "#!") }

func isShellScript(text string) bool {
	line, _, _ := strings.Cut(strings.TrimPrefix(text, "\ufeff"), "\n")
	rest, ok := strings.CutPrefix(line, "#!")
	return ok && slices.ContainsFunc(strings.Fields(rest), func(word string) bool { return isShell(path.Base(word)) || path.Base(word) == "init-d-script" })
}

// redirectsToSystemd reports whether an init script uses the library of Debian or Red Hat, which turns "start" into systemctl start.
func (f *frame) redirectsToSystemd(file, text string, args []string) bool {
	const skip = "SYSTEMCTL_SKIP_REDIRECT"
	return path.Base(path.Dir(file)) == "init.d" && len(args) > 0 && isStart(args[0]) && !f.byInit && f.vars[skip].text == "" && !strings.Contains(text, skip+"=") &&
		(strings.Contains(text, "/lsb/init-functions") || strings.Contains(text, "init.d/functions") || strings.Contains(text, "/init-d-script"))
}
