package lab

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// office is three bare machines at which somebody types what a document says: a and b for nodes, w for the witness, with the addresses of the quick start, a
// file system of their own (bareRoot) and a stand-in for systemctl (systemctlMain). In root's home lies a checkout of the sources after "make build".
type office struct {
	*testing.T
	ctx   context.Context
	world *world.World
	token string
	count int
}

func openOffice(t *testing.T, ctx context.Context, bin string) *office {
	dir, err := chooseDir()
	must(t, err)
	return openOfficeIn(t, ctx, bin, dir)
}

// openOfficeIn keeps the machines' files in dir, which it removes at the end.
func openOfficeIn(t *testing.T, ctx context.Context, bin, dir string) *office {
	w, err := world.Up(ctx, world.Config{Self: testSelf(t), Dir: dir, Links: 1, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	o := &office{T: t, ctx: ctx, world: w}
	t.Cleanup(func() {
		if t.Failed() {
			for _, h := range []string{nodeA, nodeB, witnessHost} {
				for _, log := range []string{"hanode", "hanode-witness"} {
					if _, err := os.Stat(w.Host(h).Log(log)); err == nil {
						t.Logf("%s on %s: %s", log, h, w.Host(h).Tail(log, 6000))
					}
				}
			}
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	must(t, copyFile(testSelf(t)[0], filepath.Join(w.Dir(), "lab.test"))) // it is systemctl there, and /tmp is the hosts' own
	for i, name := range []string{nodeA, nodeB, witnessHost} {
		o.joinsNetwork(name, 11+i)
		must(t, os.MkdirAll(o.at(name, "/root/bin"), 0o755))
		for _, program := range []string{"hanode", "witness"} {
			must(t, copyFile(filepath.Join(bin, program), o.at(name, "/root/bin/"+program)))
		}
	}
	return o
}

// joinsNetwork makes a bare machine with the address 10.0.0.NUMBER and switches it on.
func (o *office) joinsNetwork(name string, number int) {
	o.Helper()
	_, err := o.world.Add(o.ctx, world.Spec{Name: name, Nics: []world.Nic{{Link: 0, Prefix: fmt.Sprintf("10.0.0.%d/24", number), MAC: fmt.Sprintf("02:00:00:00:00:%d", number)}}})
	must(o.T, err)
	o.furnish(name)
}

func (o *office) sh(host, script string) (string, int) {
	o.Helper()
	h := o.world.Host(host)
	res, err := h.Exec(o.ctx, world.Cmd{Argv: []string{"/bin/bash", "-c", script}, Dir: "/root", Timeout: 60 * time.Second, Env: []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}})
	if err != nil {
		o.Fatalf("on %s, %s: %v", host, script, err)
	}
	return string(res.Stdout) + string(res.Stderr), res.Exit
}

var tokenRE = regexp.MustCompile(`hn1-[A-Za-z0-9_-]+`)

// types runs a command on a machine; TOKEN is the last one that was printed, and 10.0.0.x stays what it is.
func (o *office) types(host, line string) string {
	o.Helper()
	out, exit := o.tries(host, line)
	for end := time.Now().Add(20 * time.Second); tooEarly(out, exit) && time.Now().Before(end); {
		o.Logf("on %s, %s: typed again after:\n%s", host, line, out)
		must(o.T, sleep(o.ctx, time.Second))
		out, exit = o.tries(host, line)
	}
	if exit != 0 {
		o.Fatalf("on %s, %s: exit status %d\n%s", host, line, exit, out)
	}
	return out
}

var (
	retryAdviceRE = regexp.MustCompile(`run the command again|(spec change;|is in use:) try again in a moment`)
	siteMoveRE    = regexp.MustCompile(`site \w+ of \S+ (refused|did not complete)`) // must succeed the first time
)

// tooEarly reports whether a command was refused, or found no leader, with the advice to run it again.
func tooEarly(out string, exit int) bool {
	out = wordsOf(out)
	return exit == 3 && retryAdviceRE.MatchString(out) && !siteMoveRE.MatchString(out) || exit == 4 && strings.Contains(out, "run the command on another node")
}

func (o *office) tries(host, line string) (string, int) {
	o.Helper()
	o.count++
	out, exit := o.sh(host, strings.ReplaceAll(line, "TOKEN", o.token))
	if exit == 2 && strings.Contains(wordsOf(out), "add --yes") { // a person would be asked, and says yes
		out, exit = o.sh(host, strings.ReplaceAll(line, "TOKEN", o.token)+" --yes")
	}
	if t := tokenRE.FindString(out); t != "" {
		o.token = t
	}
	return out, exit
}

// sees waits until a command on a machine prints something.
func (o *office) sees(host, line, words string, within time.Duration) string {
	o.Helper()
	out := ""
	for end := time.Now().Add(within); time.Now().Before(end); {
		if out, _ = o.sh(host, line); strings.Contains(out, words) {
			return out
		}
		must(o.T, sleep(o.ctx, 100*time.Millisecond))
	}
	o.Fatalf("on %s, %s does not say %q within %v:\n%s", host, line, words, within, out)
	return ""
}
