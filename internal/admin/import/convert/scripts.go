package convert

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
)

const (
	MaxScript  = 256 << 10 // bytes of a script that is examined
	MaxScripts = 256       // files that one import examines

	defaultUser = "keepalived_script"
)

// Machine is what the import learns from the machine on which it runs. A nil function finds nothing.
type Machine struct {
	// Changeable says who other than root can change a program, as in "everybody may write /opt/check"; "": nobody, or it is not on this machine.
	Changeable func(path string) string
	// Script finds the program that the configuration file conf names by an absolute path; nil: it is not there.
	Script func(conf, path string) *Script
	// User finds a user; nil: there is none.
	User func(name string) *User
	// ScriptUser runs the scripts for which the configuration names no user; "": keepalived's rule is applied to this machine.
	ScriptUser string
}

// Script is a file that a check or notify line runs.
type Script struct {
	Path       string // where it was found
	Text       []byte
	Binary     bool
	Unread     string // why Text is missing
	Installed  bool   // it is at the path that was asked for, and is not a copy
	Executable bool
}

// User is an account on this machine.
type User struct {
	Group  string   // the primary group
	Others []string // the supplementary groups
}

// inspector reads each script once.
type inspector struct {
	Machine
	seen map[string]*behaviour
}

func (ins *inspector) user(name string) *User {
	if ins.User == nil {
		return nil
	}
	return ins.User(name)
}

// account is who runs a script under keepalived.
type account struct {
	user, group   string
	supplementary bool       // it has the supplementary groups of its user
	assumed       bool       // the configuration names no user
	from          *statement // the script_user line that applies
}

// account applies keepalived's rules to the user and group that a line names, if any.
func (n *node) account(words []string) account {
	a := account{supplementary: n.supplementary}
	if len(words) == 0 && len(n.users) > 0 {
		a.from = n.users[len(n.users)-1]
		words = a.from.Words[1:]
	}
	switch {
	case len(words) > 0:
		if a.user = words[0]; len(words) > 1 {
			group, all := strings.CutPrefix(words[1], ":")
			a.group, a.supplementary = group, a.supplementary || all
		}
	case n.ScriptUser != "":
		a.user = n.ScriptUser
	case n.secure != nil || n.inspector.user(defaultUser) != nil: // with enable_script_security, keepalived does not fall back to root
		a.user, a.assumed = defaultUser, true
	default:
		a.user, a.assumed = "root", true
	}
	return a
}

// remark is a difference between keepalived and hanode that follows from a script.
type remark struct {
	kind Kind
	text string
}

// command is the program of a script or notify line.
type command struct {
	line       *statement
	check      string // the name of its vrrp_script; "": it is a notify script
	text       string
	argv, rest []string
	account
	behaviour
	onlyGroup string // the only group that it may have, if its user has more
	bySh      bool   // it has no #! line
	refused   string // why keepalived does not run it
	remarks   []remark
	findings  []Finding
}

func (n *node) command(s *statement, check string) *command {
	c := &command{line: s, check: check}
	c.text, c.argv, c.rest = s.Command()
	n.commands = append(n.commands, c)
	return c
}

// label names the command in a report.
func (c *command) label() string {
	if c.check != "" {
		return "vrrp_script " + c.check
	}
	return c.line.String()
}

func (c *command) remark(kind Kind, format string, args ...any) {
	c.remarks = append(c.remarks, remark{kind, fmt.Sprintf(format, args...)})
}

func (c *command) find(warning bool, do, format string, args ...any) {
	subject := c.line.Name()
	if c.check != "" {
		subject = "the check " + printable(c.check)
	}
	c.findings = append(c.findings, Finding{At: c.line.At, Warning: warning, What: subject + " " + fmt.Sprintf(format, args...), Do: do})
}

// examine reads a command and the scripts that it runs, and notes how they behave differently under hanode.
func (n *node) examine(c *command) {
	if len(c.argv) == 0 || c.argv[0] == "" {
		c.refused = "it does not specify a program"
		return
	}
	n.examineAccount(c)
	if c.check != "" && len(c.rest) > 0 {
		c.find(broken, fmt.Sprintf("put the whole command in quotes: script \"%s\"", printable(strings.Join(c.line.Words[1:], " "))), "runs %s without its arguments, because they are outside the quotes", printable(c.argv[0]))
		c.remark(Otherwise, "hanode passes the arguments that are outside the quotes. keepalived dropped them, so the result of the check can differ")
	}
	switch {
	case strings.HasPrefix(c.text, "<"):
	case forShell(c.argv):
		c.find(broken, "put the command in a script that starts with #!/bin/bash, and run that script", "uses shell syntax, but keepalived does not use a shell: %s receives %s as arguments", printable(c.argv[0]), printable(strings.Join(c.argv[1:], " ")))
		c.remark(Otherwise, "hanode runs it with %s, as it was written for a shell. keepalived 2 passed the shell syntax as arguments, so the result can differ", shellFor(c.text))
	case !strings.Contains(c.argv[0], "/"):
		c.find(risky, "use its absolute path", "specifies %s without a path, so keepalived runs the first match in PATH", printable(c.argv[0]))
	}
	if strings.HasPrefix(c.argv[0], "/") && !forShell(c.argv) {
		n.examineFile(c)
	}
	argv := c.exec(nil)
	if c.bySh {
		argv = argv[1:]
	}
	c.behaviour = *readCommand(argv)
	for _, program := range c.calls {
		c.follow(n, program)
	}
	if c.user == "root" || c.group == "root" {
		n.examineOwners(c)
	}
	c.judge()
}

func (n *node) examineAccount(c *command) {
	u := n.inspector.user(c.user)
	switch {
	case c.assumed && c.user == "root":
		c.remark(Otherwise, "it runs as root, as under keepalived on a machine without the user %s. If the nodes have that user, import again with --script-user %[1]s", defaultUser)
	case c.user == "root":
	case u == nil:
		c.remark(Otherwise, "it runs as %s, with that user's supplementary groups. This machine has no such user, and hanode apply requires it on every node", printable(c.user))
		if c.assumed {
			c.find(risky, "create the user, or set script_user", "is not run on a node without the user %s, because of enable_script_security. This machine has no such user", defaultUser)
		} else if c.check == "" && len(c.rest) > 0 {
			c.find(risky, "if it is an argument, put the whole command in quotes", "treats %s as a user name, and is not run on a node without that user. This machine has no such user", printable(c.user))
		}
	case len(u.Others) > 0 && !c.supplementary:
		c.onlyGroup = cmp.Or(c.group, u.Group)
		c.remark(Otherwise, "it runs through runuser, so that %s does not gain the groups %s, which keepalived withheld", printable(c.user), printable(strings.Join(u.Others, ", ")))
	case c.assumed:
		c.remark(Otherwise, "it runs as %s, as under keepalived, because this machine has that user. If the nodes do not, import again with --script-user root", defaultUser)
	}
}

// examineServer looks for scripts of a virtual server that force a failover by stopping keepalived.
func (n *node) examineServer(s *statement) {
	for _, l := range s.Block {
		if n.examineServer(l); !slices.Contains([]string{"notify_up", "notify_down", "quorum_up", "quorum_down", "misc_path"}, l.Name()) {
			continue
		}
		_, argv, _ := l.Command()
		if len(argv) == 0 {
			continue
		}
		c := &command{line: l, behaviour: *readCommand(argv)}
		for _, program := range c.calls {
			c.follow(n, program)
		}
		for _, r := range c.remarks {
			n.tell(l.At, r.kind, l.String(), r.text)
		}
		if c.stops != nil {
			n.find(l.At, risky, fmt.Sprintf("%s stops keepalived (%v), so the node cannot take over again until keepalived is restarted", l.Name(), c.stops), "use a vrrp_script that exits with status 1 instead")
			n.tell(l.At, Missing, l.String(), fmt.Sprintf("it forces a failover by stopping keepalived (%v). That has no effect on hanode, so the service does not fail over. Add a check for this server to the service", c.stops))
		}
	}
}

// examineFile finds out whether the kernel can execute the program.
func (n *node) examineFile(c *command) {
	s := n.scriptAt(c.argv[0])
	switch {
	case s == nil:
	case s.Installed && !s.Executable:
		c.refused = printable(s.Path) + " is not executable, so keepalived does not run it either. Run chmod +x on it and import again"
		c.find(broken, "run chmod +x on it", "is not run: %s is not executable", printable(s.Path))
	case s.Binary || s.Unread != "":
	case !bytes.HasPrefix(s.Text, []byte("#!")):
		c.bySh = true
		c.find(risky, "add #!/bin/sh as the first line, without a byte order mark", "runs %s, which has no #! line. keepalived runs it with /bin/sh, and treats \"command not found\" as success", printable(s.Path))
		c.remark(Otherwise, "%s has no #! line, so the spec runs it with /bin/sh, as keepalived does. Exit status 126 and 127 now count as failures", printable(s.Path))
	default:
		if first, _, _ := bytes.Cut(s.Text, []byte("\n")); bytes.HasSuffix(first, []byte("\r")) {
			c.find(broken, "convert it to Unix line endings", "cannot start %s, which has Windows line endings. keepalived counts that as success", printable(s.Path))
			c.remark(Missing, "%s has Windows line endings and cannot be started. keepalived counted that as success, and hanode counts it as a failure. Convert the file to Unix line endings", printable(s.Path))
		}
	}
}

func (n *node) scriptAt(program string) *Script {
	if n.Script == nil {
		return nil
	}
	return n.Script(n.file, program)
}

// follow reads a script that the command runs, and the scripts which that one runs.
func (c *command) follow(n *node, program string) {
	s := n.scriptAt(program)
	switch {
	case s == nil && places[path.Base(program)] != "", s != nil && s.Binary:
	case s == nil || s.Unread != "":
		why := "it is neither on this machine nor next to the configuration file"
		if s != nil {
			why = s.Unread
		}
		c.remark(Otherwise, "%s was not examined: %s. Make sure that it begins with #!, does not stop keepalived, and starts no server", printable(program), why)
	default:
		b := n.behaviourOf(s)
		c.merge(b)
		for _, next := range b.calls {
			if s := n.scriptAt(next); s != nil && len(s.Text) > 0 {
				c.merge(n.behaviourOf(s))
			}
		}
		return
	}
	c.other = true
}

func (ins *inspector) behaviourOf(s *Script) *behaviour {
	if ins.seen[s.Path] == nil {
		ins.seen[s.Path] = readScript(s.Path, string(s.Text))
	}
	return ins.seen[s.Path]
}

// examineOwners looks for programs that root runs and others can change.
func (n *node) examineOwners(c *command) {
	if n.Changeable == nil {
		return
	}
	for _, program := range c.calls {
		who := n.Changeable(program)
		switch {
		case who == "":
			continue
		case n.secure != nil && program == c.argv[0]:
			c.refused = who + ", so enable_script_security keeps keepalived from running it as root. Make it writable only by root and import again"
			c.find(broken, "run chown root and chmod go-w on the file and its parent directories", "is not run, because of enable_script_security: %s", who)
		default:
			c.find(broken, "run chown root and chmod go-w on the file and its parent directories", "runs as root, but %s. Anyone who can change it controls this machine", who)
		}
		return
	}
}

// judge states the consequences of what the command does.
func (c *command) judge() {
	const asProcess = "Run the server as a process of the service instead"
	isCheck := c.check != ""
	if s := c.stops; s != nil {
		c.find(risky, "let a check exit with status 1 instead", "stops keepalived (%v), so the node cannot take over again until keepalived is restarted", s)
		if isCheck && c.stopsFails {
			c.remark(Otherwise, "it stops keepalived (%v), which has no effect on hanode. Its exit status triggers the failover, and the node stays in the cluster. Remove that command", s)
		} else {
			c.remark(Missing, "it forces a failover by stopping keepalived (%v). That has no effect on hanode, so the service does not fail over. Let a check exit with status 1 instead", s)
		}
	}
	if s := c.watches; s != nil && c.stops == nil {
		c.remark(Missing, "it depends on the keepalived process (%v), which no longer runs after the migration. Remove that from the script", s)
	}
	if s := c.background; s != nil {
		c.find(risky, "let systemd run the server", "starts a process in the background (%v), which nothing supervises", s)
		if isCheck {
			c.remark(Missing, "it starts a process in the background (%v). hanode kills that process when the check exits, so the check can succeed while the server is not running. %s", s, asProcess)
		} else {
			c.remark(Otherwise, "it starts a process in the background (%v). hanode neither supervises nor fences that process, so it can run on two nodes. %s", s, asProcess)
		}
	}
	if s := c.manager; s != nil {
		do := asProcess
		if c.unit != "" {
			do += ": hanode spec from-unit " + c.unit
		}
		if isCheck {
			c.find(risky, "let systemd restart the server", "starts a service (%v), which hides repeated crashes", s)
		} else {
			c.find(risky, "make sure that the service may run on both nodes", "starts a service (%v), which runs on both nodes during a network partition or after keepalived is killed", s)
		}
		c.remark(Otherwise, "it starts a service (%v). hanode neither supervises nor fences that service, so it can run on two nodes. %s", s, do)
	}
	if s := c.bashism; s != nil {
		c.find(risky, "run it with bash", "runs bash syntax with sh (%v). Where sh is dash, as on Debian and Ubuntu, the result differs: a command with &> always succeeds", s)
		c.remark(Otherwise, "it runs bash syntax with sh (%v), as under keepalived. Where sh is dash, the result is wrong: a command with &> always succeeds. Run it with bash", s)
	}
}

// marker reports whether the command only tests for a file, as a preference does.
func (c *command) marker() bool { return c.testsFile && !c.other }
