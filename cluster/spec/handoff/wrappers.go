package handoff

import (
	"slices"
	"strings"
)

// wrapper is a program that runs the rest of its arguments.
type wrapper struct {
	valued   []string // options whose value is the next word
	operands int      // before the command
}

var wrappers = map[string]wrapper{
	"exec": {valued: []string{"-a"}}, "command": {}, "busybox": {}, "nohup": {}, "setsid": {}, "time": {}, "tini": {}, "dumb-init": {}, "unshare": {},
	"env":         {valued: []string{"-u", "--unset", "-C", "--chdir"}},
	"nice":        {valued: []string{"-n", "--adjustment"}},
	"ionice":      {valued: []string{"-c", "--class", "-n", "--classdata"}},
	"stdbuf":      {valued: []string{"-i", "-o", "-e"}},
	"xargs":       {valued: []string{"-n", "-I", "-P", "-L", "-d", "-a"}},
	"timeout":     {valued: []string{"-s", "--signal", "-k", "--kill-after"}, operands: 1},
	"chrt":        {operands: 1},
	"taskset":     {operands: 1},
	"gosu":        {operands: 1},
	"su-exec":     {operands: 1},
	"setuidgid":   {operands: 1},
	"chpst":       {valued: []string{"-u", "-U", "-e", "-n", "-o", "-m"}},
	"nsenter":     {valued: []string{"-t", "--target"}},
	"prlimit":     {},
	"flock":       {valued: []string{"-w", "--timeout", "-E"}, operands: 1},
	"cgexec":      {valued: []string{"-g"}},
	"systemd-cat": {valued: []string{"-t", "-p"}},
	"setpriv":     {valued: []string{"--reuid", "--regid", "--groups", "--inh-caps", "--ambient-caps", "--bounding-set"}},
	"doas":        {valued: []string{"-u", "-C"}},
	"sudo":        {valued: []string{"-u", "--user", "-g", "--group", "-C", "-D", "-h", "-p", "-R", "-T", "-U"}},
	"su":          {valued: suOptions},
	"runuser":     {valued: suOptions},
	"systemd-run": {valued: []string{"-u", "--unit", "-p", "--property", "--description", "--slice", "--uid", "--gid", "--nice", "-E", "--setenv", "--working-directory"}},
}

var suOptions = []string{"-c", "--command", "--session-command", "-s", "--shell", "-g", "--group", "-G", "-w", "-u", "--user"}

// unwrap examines the command that a wrapper runs, and reports whether name is a wrapper.
func (f *frame) unwrap(name string, args []string) bool {
	w, ok := wrappers[name]
	if !ok {
		return false
	}
	opts, rest := parseOptions(args, w.valued...)
	rest = rest[min(w.operands, len(rest)):]
	c := f.child()
	user, switches := opts.value("-u", "--user")
	switch name {
	case "command":
		if opts.has("-v", "-V") {
			return true
		}
	case "unshare":
		c.ownCgroupRoot = c.ownCgroupRoot || opts.has("-C", "--cgroup")
	case "flock":
		if len(rest) > 0 && rest[0] == "-c" {
			rest = append([]string{"sh"}, rest...)
		}
	case "sudo", "doas":
		c.root = !switches || user == "root"
		if len(rest) == 0 && opts.has("-i", "--login", "-s", "--shell") {
			rest = []string{"sh"}
		}
	case "su", "runuser":
		if !switches { // the options may follow the user
			user = "root"
			if len(rest) > 0 {
				user = rest[0]
				var more options
				more, rest = parseOptions(rest[1:], w.valued...)
				opts = append(opts, more...)
			}
			if text, ok := opts.value("-c", "--command", "--session-command"); ok {
				rest = append([]string{"-c", "--", text}, rest...)
			}
			rest = append([]string{"sh"}, rest...)
		}
		c.root = user == "root"
	}
	if name == "env" && len(args) > len(rest) || slices.Contains([]string{"sudo", "doas", "su", "runuser"}, name) {
		c.dockerHost = "" // these can reset the environment
	}
	for (name == "env" || name == "sudo") && len(rest) > 0 && strings.Contains(rest[0], "=") {
		key, text, _ := strings.Cut(rest[0], "=")
		c.vars[key], rest = value{text: text}, rest[1:]
	}
	c.run(rest)
	return true
}

type option struct{ name, value string }

type options []option

func (o options) has(names ...string) bool {
	_, ok := o.value(names...)
	return ok
}

func (o options) value(names ...string) (string, bool) {
	for _, x := range o {
		if slices.Contains(names, x.name) {
			return x.value, true
		}
	}
	return "", false
}

// parseOptions splits off the leading options as getopt_long does. valued are the options that take a value.
func parseOptions(args []string, valued ...string) (opts options, rest []string) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		word := args[0]
		args = args[1:]
		next := func() (text string) {
			if len(args) > 0 {
				text, args = args[0], args[1:]
			}
			return text
		}
		if word == "--" {
			break
		}
		if strings.HasPrefix(word, "--") {
			name, text, joined := strings.Cut(word, "=")
			if !joined && slices.Contains(valued, name) {
				text = next()
			}
			opts = append(opts, option{name, text})
			continue
		}
		for i := 1; i < len(word); i++ {
			o := option{name: "-" + word[i:i+1]}
			if slices.Contains(valued, o.name) {
				if o.value, i = word[i+1:], len(word); o.value == "" {
					o.value = next()
				}
			}
			opts = append(opts, o)
		}
	}
	return opts, args
}
