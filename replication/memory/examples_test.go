package memory_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/tier"
	"github.com/hanode/hanode/replication/memory"
	"github.com/hanode/hanode/replication/memory/examples/calls"
)

// The examples run as they are, on the active and on the standby, and go on where the other has ended.

// examples is a pair of servers with the regions of all examples.
func examples(t *testing.T) (l *log, a, b *member) {
	regions := func(c *memory.Config) {
		c.Regions = []memory.Spec{{Name: "calls", Size: 1 << 20}, {Name: "sessions", Size: 64 << 20}, {Name: "sequence", Size: 4096}, {Name: "counter", Size: 4096}}
	}
	l = &log{}
	a, b = start(t, 1, tmp(t), regions), start(t, 2, tmp(t), regions)
	l.lead(t, a, b)
	connect(t, a, b)
	l.inSyncNow(t, a, b)
	return l, a, b
}

// program builds a command of the examples.
func program(t *testing.T, name string) string {
	t.Helper()
	bin := filepath.Join(t.TempDir(), name)
	if out, err := exec.Command("go", "build", "-o", bin, "./examples/"+name).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return bin
}

// on runs a program as a process of the service on a member, and returns what it prints.
func on(t *testing.T, m *member, name string, args ...string) (*exec.Cmd, *bufio.Scanner) {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "HANODE_MEMORY="+m.sock), os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	return cmd, bufio.NewScanner(out)
}

// lastPort is the one that freePort has tried last. Runs beside each other begin at different ones.
var lastPort = 20000 + os.Getpid()%1000*10

// freePort is an address on which nobody listens. It lies below the ports that the kernel gives out: of those, one of a thousand phones may get the server's before it listens.
func freePort(t *testing.T) string {
	for {
		lastPort++
		l, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", lastPort))
		if err == nil {
			defer l.Close()
			return l.Addr().String()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Fatal(err)
		}
	}
}

// web asks until there is an answer.
func web(t *testing.T, method, url, body string) (text string) {
	t.Helper()
	within(t, method+" "+url, func() bool {
		req, _ := http.NewRequest(method, url, strings.NewReader(body))
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return false
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		text = strings.TrimSpace(string(b))
		return err == nil && res.StatusCode == http.StatusOK
	})
	return text
}

func TestTheCountersCountOnOnTheOtherNode(t *testing.T) {
	for name, argv := range wholePrograms(t) {
		t.Run(name, func(t *testing.T) {
			l, a, b := examples(t)
			first, heard := on(t, a, argv[0], argv[1:]...)
			_, other := on(t, b, argv[0], argv[1:]...)
			last := 0
			for i := 1; i <= 5; i++ {
				if !heard.Scan() || heard.Text() != strconv.Itoa(i) {
					t.Fatalf("%q, want %d", heard.Text(), i)
				}
				last = i
			}
			first.Process.Kill()
			for heard.Scan() {
				last, _ = strconv.Atoi(heard.Text())
			}
			l.lead(t, b, a)
			if !other.Scan() {
				t.Fatal("the standby says nothing")
			}
			if n, _ := strconv.Atoi(other.Text()); n != last+1 && n != last+2 { // one more may have been held and not told
				t.Errorf("goes on with %d after %d", n, last)
			}
		})
	}
}

// wholePrograms are those of docs/guides/replicated-memory.md, built with its lines from what make install-libraries brings.
func wholePrograms(t *testing.T) map[string][]string {
	doc, err := os.ReadFile("../../docs/guides/replicated-memory.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(doc), "## A complete example\n")
	text, _, _ = strings.Cut(text, "\n## ")
	block := func(language string) string {
		_, b, found := strings.Cut(text, "```"+language+"\n")
		if !found {
			t.Fatalf("docs/guides/replicated-memory.md has no whole program in %s", language)
		}
		b, _, _ = strings.Cut(b, "```")
		return b
	}
	if _, wrong := spec.Parse("docs/guides/replicated-memory.md", []byte(block("hcl"))); len(wrong) > 0 {
		t.Error(wrong)
	}
	root, dir := t.TempDir(), t.TempDir()
	lib := root + "/opt/lib"
	t.Setenv("PKG_CONFIG_PATH", lib+"/pkgconfig")
	t.Setenv("PKG_CONFIG_SYSROOT_DIR", root)
	t.Setenv("LD_LIBRARY_PATH", lib)
	t.Setenv("PYTHONPATH", lib+"/python3/dist-packages")
	t.Setenv("PYTHONDONTWRITEBYTECODE", "1")
	if out, err := exec.Command("make", "-C", "../..", "install-libraries", "PREFIX=/opt", "DESTDIR="+root).CombinedOutput(); err != nil {
		t.Fatalf("make install-libraries: %v\n%s", err, out)
	}
	all := map[string][]string{}
	for line := range strings.Lines(block("sh")) {
		words := strings.Fields(line)
		language := map[string]string{"go": "go", "cc": "c", "python3": "python"}[words[0]]
		if _, err := exec.LookPath(words[0]); err != nil {
			t.Logf("no %s on this machine", words[0])
			continue
		}
		file := filepath.Join(dir, "counter"+map[string]string{"go": ".go", "c": ".c", "python": ".py"}[language])
		if err := os.WriteFile(file, []byte(block(language)), 0o644); err != nil {
			t.Fatal(err)
		}
		if language == "python" {
			all[language] = []string{"python3", file}
			continue
		}
		bin := filepath.Join(dir, language) // built here, where the module is
		line = strings.NewReplacer("-o counter", "-o "+bin, filepath.Base(file), file).Replace(line)
		if out, err := exec.Command("sh", "-ec", line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		all[language] = []string{bin}
	}
	return all
}

func TestTheSequencerGivesNoNumberTwice(t *testing.T) {
	l, a, b := examples(t)
	bin, here, there := program(t, "sequencer"), freePort(t), freePort(t)
	on(t, a, bin, here)
	on(t, b, bin, there)
	last := 0
	next := func(addr string) {
		t.Helper()
		n, err := strconv.Atoi(web(t, "GET", "http://"+addr, ""))
		if err != nil || n <= last {
			t.Fatalf("%d after %d, %v", n, last, err)
		}
		last = n
	}
	for range 1500 {
		next(here)
	}
	if last != 1500 {
		t.Errorf("%d after 1500 questions", last)
	}
	l.lead(t, b, a)
	next(there)
	if last > 2001 {
		t.Errorf("%d: more than one reserve was skipped", last)
	}
}

func TestSessionsAreThereAfterTheMachineHasDied(t *testing.T) {
	tier.Cluster(t)
	l, a, b := examples(t)
	bin, here, there := program(t, "sessions"), freePort(t), freePort(t)
	on(t, a, bin, here)
	on(t, b, bin, there)
	web(t, "PUT", "http://"+here+"/first", "1")
	for i := range 10100 { // more than are kept as records
		web(t, "PUT", fmt.Sprintf("http://%s/%d", here, i%50), strconv.Itoa(i))
	}
	web(t, "DELETE", "http://"+here+"/7", "")
	l.lead(t, b, a)
	for name, want := range map[string]string{"first": "1", "0": "10050", "49": "10099"} {
		if got := web(t, "GET", "http://"+there+"/"+name, ""); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if res, err := http.Get("http://" + there + "/7"); err != nil || res.StatusCode != http.StatusNotFound {
		t.Errorf("a session that was ended: %v, %v", res, err)
	}
}

func TestTheCallServerDropsNoCall(t *testing.T) {
	l, a, b := examples(t)
	bin, addr := program(t, "callserver"), freePort(t)
	active, _ := on(t, a, bin, "serve", addr)
	p := &calls.Phones{Address: addr, Calls: 2000, Every: 500 * time.Millisecond}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { p.Run(ctx); close(ended) }()
	t.Cleanup(func() { stop(); <-ended })
	heard := func(n int) (all calls.Account) {
		t.Helper()
		for end := time.Now().Add(tier.Hang); all.Answers <= n || all.Calls != p.Calls; time.Sleep(time.Millisecond) { // as quickly as the machine is
			if all.Add(p.Account()); len(all.Dropped)+len(all.Back) > 0 {
				t.Fatalf("dropped %v, forgotten %v", all.Dropped, all.Back)
			}
			if time.Now().After(end) {
				t.Fatalf("%d of %d answers, to %d of %d calls, within 2 minutes", all.Answers, n, all.Calls, p.Calls)
			}
		}
		return all
	}
	heard(6000)
	kill := func() { active.Process.Kill(); active.Wait() }
	kill()
	active, _ = on(t, a, bin, "serve", addr) // the daemon starts it anew
	heard(6000)
	kill()
	a.end(t)
	l.lead(t, b) // the node is dead
	on(t, b, bin, "serve", addr)
	heard(6000)
}
