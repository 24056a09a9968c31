package convert

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster/spec/handoff"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// sighting is where a script does something. It names programs only, because the rest of a line may hold a password.
type sighting struct {
	where string // file:line; "": in the command itself
	what  string
}

func (s *sighting) String() string {
	if s.where == "" {
		return s.what
	}
	return s.what + " at " + s.where
}

// behaviour is what a script or command does that has another effect under hanode. It is found by reading the text,
// so it can miss commands that are built at run time.
type behaviour struct {
	stops      *sighting // it stops keepalived
	stopsFails bool      // and then exits with a failure, each time
	watches    *sighting // it tests whether keepalived runs
	background *sighting // it leaves a process behind
	manager    *sighting // it starts a service through systemd or the like
	unit       string    // the unit that it starts, if that is known
	role       *sighting // it sets the replication role of a database
	bashism    *sighting // it needs bash, and is given to sh
	testsFile  bool      // it tests whether a file exists
	other      bool      // it does more than that
	calls      []string  // programs that it runs by their path
}

// merge adds what a called script does.
func (b *behaviour) merge(o *behaviour) {
	if o.stops != nil && (b.stops == nil || b.stopsFails) {
		b.stops, b.stopsFails = o.stops, o.stopsFails
	}
	if b.manager == nil {
		b.manager, b.unit = o.manager, o.unit
	}
	note(&b.background, o.background)
	note(&b.watches, o.watches)
	note(&b.role, o.role)
	note(&b.bashism, o.bashism)
	b.testsFile, b.other = b.testsFile || o.testsFile, b.other || o.other
}

func note(to **sighting, s *sighting) {
	if *to == nil {
		*to = s
	}
}

var (
	shells          = []string{"sh", "bash", "dash", "ksh", "zsh", "ash"}
	reserved        = []string{"if", "then", "else", "elif", "fi", "do", "done", "while", "until", "!", "{", "}"}
	wrappers        = []string{"sudo", "exec", "env", "time", "nice", "timeout", "xargs", "nohup"}
	managers        = []string{"systemctl", "service", "rc-service", "supervisorctl", "docker", "podman", "monit"}
	probes          = []string{"pidof", "pgrep", "ps", "killall", "pkill", "systemctl", "service"}
	detaching       = []string{"setsid", "daemon", "daemonize", "start-stop-daemon", "mysqld_safe", "startup.sh"}
	daemons         = []string{"nginx", "openresty", "haproxy", "httpd", "apache2", "redis-server", "mysqld", "named", "dnsmasq", "squid", "php-fpm", "varnishd", "unbound"}
	assignment      = lazyregexp.New(`^([A-Za-z_]\w*)=`)
	variable        = lazyregexp.New(`^\$\{?(\w+)\}?$`)
	queryFlag       = lazyregexp.New(`^(-[tTvVsh]|-vv|--(version|test|help|check\S*))$`)
	probeFlag       = lazyregexp.New(`(?i)^-?(0|1|(sig)?(hup|usr[12]))$`)
	namesKeepalived = lazyregexp.New(`keepalived(\.pid)?($|[^\w./-])`)
	findsPID        = lazyregexp.New(`keepalived\.pid|\b(pidof|pgrep|ps)\b.*keepalived`)
	liveFile        = lazyregexp.New(`\.(pid|sock|socket)\b|^/(proc|sys|dev)/`)
	bashSyntax      = lazyregexp.New(`^(&>|\[\[$|<<<|</dev/(tcp|udp)/|/dev/(tcp|udp)/)`)
	setsRole        = lazyregexp.New(`(?i)\b(slaveof|replicaof|read_only|change\s+master|change\s+replication|(start|stop)\s+(slave|replica)|pg_rewind|pg_promote|drbdadm)\b`)
)

// maxCalls is the number of scripts that are followed from one script.
const maxCalls = 16

// reading is the state while one script is read.
type reading struct {
	*behaviour
	file   string
	posix  bool // it is run by sh
	values map[string]string
	pids   map[string]bool // variables that hold the pid of keepalived
}

// readScript reads a script by the interpreter in its first line. One without that line is run by sh.
func readScript(file, text string) *behaviour {
	r := &reading{behaviour: &behaviour{}, file: file, values: map[string]string{}, pids: map[string]bool{"PPID": true}}
	interpreter := "sh"
	if first, _, _ := strings.Cut(text, "\n"); strings.HasPrefix(first, "#!") {
		if words := unwrap(strings.Fields(first[2:])); len(words) > 0 {
			interpreter = path.Base(words[0])
		}
	}
	if r.posix = interpreter == "sh" || interpreter == "dash"; slices.Contains(shells, interpreter) {
		r.commands(splitShell(text), 0)
		return r.behaviour
	}
	r.other = true
	for n, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		r.roleIn(n+1, line)
		r.nested(n+1, handoff.EmbeddedCommand(line), 0)
	}
	return r.behaviour
}

// readCommand reads the command of a script or notify line.
func readCommand(argv []string) *behaviour {
	r := &reading{behaviour: &behaviour{}, values: map[string]string{}, pids: map[string]bool{}}
	r.commands([]simple{{words: argv}}, 0)
	return r.behaviour
}

func (r *reading) sight(line int, what string) *sighting {
	if r.file == "" {
		return &sighting{what: printable(what)}
	}
	return &sighting{fmt.Sprintf("%s:%d", printable(r.file), line), printable(what)}
}

func (r *reading) roleIn(line int, text string) {
	if r.role == nil {
		if m := setsRole.FindString(text); m != "" {
			r.role = r.sight(line, m)
		}
	}
}

// nested reads text that a command on one line gives to a shell.
func (r *reading) nested(line int, text string, depth int) {
	if depth < 3 {
		all := splitShell(text)
		for i := range all {
			all[i].line = line
		}
		r.commands(all, depth+1)
	}
}

// unwrap removes what stands before the program: reserved words, variables, and programs such as sudo with their options.
func unwrap(words []string) []string {
	for wrapped := false; len(words) > 0; words = words[1:] {
		switch w := words[0]; {
		case slices.Contains(wrappers, path.Base(w)):
			wrapped = true
		case wrapped && w == "-u" && len(words) > 1:
			words = words[1:]
		case slices.Contains(reserved, w), assignment.MatchString(w), wrapped && w != "" && strings.ContainsRune("-0123456789", rune(w[0])):
		default:
			return words
		}
	}
	return nil
}

func (r *reading) commands(all []simple, depth int) {
	waits := slices.ContainsFunc(all, func(c simple) bool { w := unwrap(c.words); return len(w) > 0 && w[0] == "wait" })
	aboutKeepalived := false // earlier in this pipeline
	for i, c := range all {
		text := strings.Join(c.words, " ")
		aboutKeepalived = c.piped && aboutKeepalived || namesKeepalived.MatchString(text)
		r.roleIn(c.line, text)
		words := r.expand(c.words)
		if at := slices.IndexFunc(c.words, bashSyntax.MatchString); at >= 0 && r.posix {
			note(&r.bashism, r.sight(c.line, bashSyntax.FindString(c.words[at])))
		}
		if c.background && !waits {
			note(&r.background, r.sight(c.line, "&"))
		}
		if len(words) == 0 {
			continue
		}
		if r.stopsKeepalived(words, aboutKeepalived) {
			fails := i+1 < len(all) && len(all[i+1].words) == 2 && all[i+1].words[0] == "exit" && number(all[i+1].words[1], 0) > 0
			r.merge(&behaviour{stops: r.sight(c.line, path.Base(words[0])), stopsFails: fails, other: true})
			continue
		}
		if name := path.Base(words[0]); slices.Contains(probes, name) && hasAny(words[1:], "keepalived", "keepalived.service") {
			note(&r.watches, r.sight(c.line, name))
		}
		r.program(c.line, words, depth)
	}
}

// expand notes the variables that a command sets, and returns its program and arguments with simple variables filled in.
func (r *reading) expand(words []string) (out []string) {
	for _, w := range words {
		if m := assignment.FindStringSubmatch(w); m != nil {
			r.pids[m[1]], r.values[m[1]] = findsPID.MatchString(w), ""
			if value := w[len(m[0]):]; len(value) < 256 && !strings.Contains(value, "$") && !r.pids[m[1]] {
				r.values[m[1]] = value
			}
			r.other = r.other || strings.Contains(w, " ") // it runs a command
		}
		if m := variable.FindStringSubmatch(w); m != nil && r.values[m[1]] != "" {
			out = append(out, strings.Fields(r.values[m[1]])...)
		} else {
			out = append(out, w)
		}
	}
	return unwrap(out)
}

func hasAny(words []string, any ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(any, w) })
}

func (r *reading) stopsKeepalived(words []string, mentioned bool) bool {
	switch name := path.Base(words[0]); {
	case name == "kill" || name == "killall" || name == "pkill":
		byVariable := slices.ContainsFunc(words[1:], func(w string) bool { m := variable.FindStringSubmatch(w); return m != nil && r.pids[m[1]] })
		return (mentioned || byVariable) && !slices.ContainsFunc(words[1:], probeFlag.MatchString)
	case slices.Contains(managers, name) || name == "keepalived":
		return strings.Contains(strings.Join(words, " "), "keepalived") && (hasAny(words, "stop", "kill", "restart") || hasAny(words, "disable", "mask") && hasAny(words, "--now"))
	}
	return false
}

// program looks at one program that does not stop keepalived.
func (r *reading) program(line int, words []string, depth int) {
	name, args := path.Base(words[0]), words[1:]
	verb := slices.IndexFunc(args, func(a string) bool { return a == "start" || a == "restart" })
	switch {
	case slices.Contains([]string{"test", "[", "[[", "ls", "stat"}, name):
		r.testsFile = r.testsFile || name == "ls" || name == "stat" || hasAny(args, "-e", "-f", "-d")
		r.other = r.other || slices.ContainsFunc(args, func(a string) bool { return liveFile.MatchString(a) || strings.Contains(a, " ") })
		return
	case slices.Contains([]string{"exit", "echo", "true", "false", "logger", "set"}, name):
		return
	case slices.Contains(shells, name) || name == "su":
		if at := slices.Index(args, "-c"); at >= 0 && at+1 < len(args) {
			outer := r.posix
			r.posix = name == "sh" || name == "dash"
			r.nested(line, args[at+1], depth)
			r.posix = outer
			return
		}
		fallthrough
	case strings.HasPrefix(name, "python"), name == "perl", name == "ruby", name == "source", name == ".":
		if at := slices.IndexFunc(args, func(a string) bool { return !strings.HasPrefix(a, "-") }); at >= 0 {
			r.call(args[at])
		}
	case slices.Contains(managers, name) || strings.Contains(words[0], "/init.d/"):
		if r.manager == nil && (verb >= 0 || hasAny(args, "run", "up") && hasAny(args, "-d", "--detach")) {
			r.manager, r.unit = r.sight(line, name), unitOf(name, args, verb)
		}
	case slices.Contains(detaching, name), verb >= 0 && strings.HasSuffix(strings.ToLower(name), "ctl"), name == "pg_ctlcluster" && verb >= 0,
		slices.Contains(daemons, name) && !slices.ContainsFunc(args, queryFlag.MatchString) && (name != "haproxy" || !hasAny(args, "-c")):
		note(&r.background, r.sight(line, name))
	default:
		r.call(words[0])
	}
	if r.file != "" || len(r.calls) == 0 { // what a script does is known when that script has been read
		r.other = true
	}
}

func (r *reading) call(program string) {
	if strings.HasPrefix(program, "/") && len(r.calls) < maxCalls && !slices.Contains(r.calls, program) {
		r.calls = append(r.calls, program)
	}
}

// unitOf is the systemd unit that a command starts; "": it is not known.
func unitOf(name string, args []string, verb int) (unit string) {
	switch {
	case name == "systemctl" && verb >= 0 && verb+1 < len(args):
		unit = args[verb+1]
	case name == "service" && verb == 1:
		unit = args[0]
	}
	if !plainWord.MatchString(unit) || strings.HasPrefix(unit, "-") {
		return ""
	}
	return printable(unit)
}
