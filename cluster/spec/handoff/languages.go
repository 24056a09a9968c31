package handoff

import (
	"slices"
	"strings"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

var (
	runsProgram = lazyregexp.New(`\b(system|popen|Popen|call|check_call|check_output|getoutput|getstatusoutput|run|exec\w*|spawn\w*)\b`)
	literal     = lazyregexp.New(`"([^"]*)"|'([^']*)'`)
	// startMethod matches the D-Bus methods of systemd that start a unit.
	startMethod = lazyregexp.New(`\b(Start|Restart|ReloadOrRestart|StartTransient)Unit(Replace|WithFlags)?\b|\bsystemd1\.Unit[. ](Start|Restart|ReloadOrRestart)\b`)
)

// EmbeddedCommand guesses the shell command that a line of Python, Perl or a similar language runs, as in os.system("...")
// and subprocess.run(["...", "..."]). It returns "" if the line runs none.
func EmbeddedCommand(line string) string {
	if !runsProgram.MatchString(line) {
		return ""
	}
	var words []string
	for _, m := range literal.FindAllStringSubmatch(line, -1) {
		words = append(words, m[1]+m[2])
	}
	return strings.Join(words, " ")
}

func isInterpreter(name string) bool {
	return slices.Contains([]string{"python", "perl", "ruby", "php", "node", "lua"}, strings.TrimRight(name, "0123456789."))
}

// runInterpreter examines the program that an interpreter is given.
func (f *frame) runInterpreter(args []string) {
	opts, rest := parseOptions(args, "-c", "-e", "-m", "-M", "-W", "-X")
	code, inline := opts.value("-c", "-e")
	switch {
	case inline:
		f.searchText(code, "")
	case opts.has("-m"):
	case len(rest) == 0:
		f.searchText(f.stdin, "")
	default:
		f.searchText(f.load(rest[0], true))
	}
}

// searchText searches a script in another language, line by line. file is "" for a part of the current command.
func (f *frame) searchText(text, file string) {
	f.steps += len(text) / 64
	at := f.child()
	for n, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") {
			continue
		}
		if file != "" {
			at.file, at.line = file, n+1
		}
		if method := startMethod.FindString(line); method != "" {
			at.report(Finding{Kind: Suspected, Command: method, To: "systemd", Remedy: useUnit})
		}
		// A call is also tried on its own, because the strings that follow it may not be valid shell.
		for call := range strings.SplitAfterSeq(line, ")") {
			at.guess(EmbeddedCommand(call))
		}
		at.guess(EmbeddedCommand(line))
	}
}

// guess examines what may be a shell command. It uses a search of its own, which reads no files and whose syntax errors mean nothing.
func (f *frame) guess(command string) {
	if command == "" || f.steps > maxSteps {
		return
	}
	s := &search{hook: f.hook, read: func(string, bool) (string, string, error) { return "", "", nil }, depth: f.depth, steps: f.steps}
	(&frame{search: s, vars: map[string]value{}, root: f.root}).evaluate(command, false)
	f.steps = s.steps
	for _, x := range s.found {
		if x.Kind == Daemon {
			x.Kind = Suspected
			f.report(x)
		}
	}
}
