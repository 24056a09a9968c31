// Package ssh reaches other machines as a person does: with the ssh program of OpenSSH, its keys, its agent and its config. It never asks, never
// weakens the check of a host key, and leaves nothing on the other machine but what it was told to install.
//
// What is run there is a script for /bin/sh that travels on stdin with its arguments. No word of a user passes through the login shell of the other
// machine, whichever that is, and none stands in a list of processes.
package ssh

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Machine is one on which scripts are run, as root.
type Machine struct {
	To      string   // what stands behind ssh: root@10.0.0.12, or a name of ~/.ssh/config; "" is this machine
	Program string   // "": ssh
	Options []string // further ones for ssh
}

// Check refuses what ssh would take for an option.
func (m Machine) Check() error {
	if strings.HasPrefix(m.To, "-") || strings.TrimSpace(m.To) != m.To || strings.ContainsAny(m.To, "\n\x00") || m.To == "" {
		return fmt.Errorf("invalid SSH destination %q: expected USER@ADDRESS or a host from ~/.ssh/config", m.To)
	}
	return nil
}

// Script is what is run: Text finds Args as $1, $2 and so on.
type Script struct {
	Text string
	Args []string
	In   io.Reader    // its stdin; nil: empty
	Each func(string) // told each line of stdout at once; nil: nobody
}

// noClient is the Said of a Failure whose ssh program could not be found.
const noClient = "ssh is not installed on this machine"

// preamble makes each machine say the same, in the same language, and marks where the script's own output begins.
const preamble = `PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C; export PATH LC_ALL; umask 022
echo ` + begun + `
`

// begun separates what a login prints, with or without a final newline, from the output of the script.
const begun = "hanode-script-begins"

// bootstrap is all that the login shell of the other machine sees, and the process list: it reads the script, as root. A shell reads ahead, dd does not: what
// follows on stdin is the script's.
func bootstrap(size int) string {
	return `exec /bin/sh -c 'if [ "$(id -u)" = 0 ]; then exec /bin/sh -c "$0" sh "$SSH_CONNECTION"; fi; exec sudo -n /bin/sh -c "$0" sh "$SSH_CONNECTION"' ` +
		fmt.Sprintf(`'eval "$(dd bs=1 count=%d 2>/dev/null)"'`, size)
}

// Quote makes one word of sh of any text.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

func (s Script) text() string {
	var b strings.Builder
	b.WriteString(preamble)
	b.WriteString("CONNECTION=$1\nset --") // of sshd: the addresses and ports of both sides
	for _, a := range s.Args {
		b.WriteString(" " + Quote(a))
	}
	b.WriteString("\n" + s.Text + "\n")
	return b.String()
}

// Failure is a script that ended badly, or a machine that was not reached.
type Failure struct {
	Machine Machine
	Status  int    // of the script; Unreached: ssh did not get that far
	Said    string // its last words on stderr
	Login   string // what the login printed on stdout, if the script never began
}

// Unreached is the status with which ssh ends when it fails itself.
const Unreached = 255

func (f *Failure) Error() string {
	if f.Said == "" && f.Login != "" {
		return fmt.Sprintf("the SSH account on %s cannot run commands: %s", f.Machine, f.Login)
	}
	if f.Said == "" {
		return fmt.Sprintf("exited with status %d on %s", f.Status, f.Machine)
	}
	return f.Said
}

// String is how a sentence calls the machine.
func (m Machine) String() string {
	if m.To == "" {
		return "this machine"
	}
	return m.To
}

// Run runs a script to its end and returns what it printed. An error is a *Failure, or that of the context.
func (m Machine) Run(ctx context.Context, s Script) (string, error) {
	text := s.text()
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", bootstrap(len(text)))
	if m.To != "" {
		if err := m.Check(); err != nil {
			return "", err
		}
		program := m.Program
		if program == "" {
			program = "ssh"
		}
		// As sftp does: what the user's config forwards or runs on a login has no place here.
		args := append([]string{"-T", "-x", "-oBatchMode=yes", "-oConnectTimeout=10", "-oServerAliveInterval=15", "-oForwardAgent=no", "-oClearAllForwardings=yes",
			"-oPermitLocalCommand=no", "-oRemoteCommand=none"}, m.Options...)
		cmd = exec.CommandContext(ctx, program, append(args, "--", m.To, bootstrap(len(text)))...)
	}
	in := io.Reader(strings.NewReader(text))
	if s.In != nil {
		in = io.MultiReader(in, s.In)
	}
	var said tail
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = in, &said, 2*time.Second
	out := &lines{each: s.Each}
	cmd.Stdout = out
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return out.all.String(), ctx.Err()
	case errors.As(err, &exit):
		login := out.login()
		return out.all.String(), &Failure{Machine: m, Status: exit.ExitCode(), Said: said.String(), Login: login}
	case err == nil && !out.begun:
		return "", &Failure{Machine: m, Said: said.String(), Login: out.login()}
	case errors.Is(err, exec.ErrNotFound):
		return "", &Failure{Machine: m, Status: Unreached, Said: noClient}
	}
	return out.all.String(), err
}

// lines keeps what a script writes, without the output of the login before it, and reports each whole line.
type lines struct {
	all   bytes.Buffer
	begun bool
	told  int
	each  func(string)
}

// login removes and returns the end of what was printed, if the script never began.
func (l *lines) login() string {
	if l.begun {
		return ""
	}
	var t tail
	_, _ = l.all.WriteTo(&t)
	return t.String()
}

func (l *lines) Write(b []byte) (int, error) {
	const most = 4 << 20 // more than any script of ours prints
	if l.all.Len()+len(b) > most {
		return 0, errors.New("the remote command produced too much output")
	}
	l.all.Write(b)
	if !l.begun {
		at := bytes.Index(l.all.Bytes(), []byte(begun+"\n"))
		if l.begun = at >= 0; !l.begun {
			return len(b), nil
		}
		l.all.Next(at + len(begun) + 1)
	}
	for l.each != nil {
		line, _, whole := bytes.Cut(l.all.Bytes()[l.told:], []byte("\n"))
		if !whole {
			break
		}
		l.told += len(line) + 1
		l.each(string(line))
	}
	return len(b), nil
}

// tail keeps the last words.
type tail struct{ b []byte }

func (t *tail) Write(b []byte) (int, error) {
	const most = 4 << 10
	t.b = append(t.b, b...)
	t.b = t.b[max(0, len(t.b)-most):]
	return len(b), nil
}

// String is without what ssh says of itself, which helps nobody.
func (t *tail) String() string {
	var out []string
	for s := bufio.NewScanner(bytes.NewReader(t.b)); s.Scan(); {
		l := strings.TrimSpace(s.Text())
		if l != "" && !strings.HasPrefix(l, "@@@") && !strings.HasPrefix(l, "Warning: Permanently added") && !strings.HasPrefix(l, "Connection to ") {
			out = append(out, l)
		}
	}
	return strings.Join(out, "\n")
}

// Trouble is something that stands in the way, and what mends it.
type Trouble struct{ Text, Do string }

// Explain says what a failure means where the words of ssh and sudo do not tell what to do.
func Explain(err error) Trouble {
	var f *Failure
	if !errors.As(err, &f) {
		return Trouble{Text: err.Error()}
	}
	to, has := f.Machine.To, func(words string) bool { return strings.Contains(f.Said, words) }
	_, host, at := strings.Cut(to, "@")
	if !at {
		host = to
	}
	by := "ssh " + Word(to)
	switch {
	case has("REMOTE HOST IDENTIFICATION HAS CHANGED"):
		return Trouble{Text: "the host key has changed; the machine was reinstalled, or another machine has its address",
			Do: "verify the new key; if it is correct, run ssh-keygen -R " + Word(host) + ", then " + by}
	case has("Host key verification failed"):
		return Trouble{Text: "the host key is unknown", Do: "run " + by + " true, then verify and accept the fingerprint"}
	case has("Permission denied"):
		return Trouble{Text: "SSH public key authentication failed", Do: "ssh-copy-id " + Word(to) + " (run ssh-keygen first if you have no key)"}
	case has("sudo:"):
		return Trouble{Text: "the SSH user is not root, and sudo failed: " + last(f.Said), Do: "connect as root@" + host + ", or temporarily allow that user to run sudo without a password"}
	case f.Said == noClient:
		return Trouble{Text: f.Said, Do: "apt install openssh-client"}
	case f.Login != "" && f.Said == "" && f.Status != Unreached:
		user := "USER"
		if m := otherUser.FindStringSubmatch(f.Login); m != nil {
			user = m[1]
		}
		return Trouble{Text: "the SSH account cannot run commands: " + last(f.Login), Do: "specify a user with passwordless sudo: --ssh " + Word(user+"@"+host)}
	case f.Status == Unreached:
		return Trouble{Text: "cannot connect over SSH: " + last(f.Said), Do: "test the connection with " + by + " true"}
	}
	return Trouble{Text: f.Error()}
}

// otherUser finds the user that cloud-init names when it turns root away.
var otherUser = lazyregexp.New(`login as the user "([\w.-]+)"`)

func last(s string) string {
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// Word is a text as a person types it in a shell: quoted where that is needed.
func Word(s string) string {
	if s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789@%+=:,./_-") == "" {
		return s
	}
	return Quote(s)
}
