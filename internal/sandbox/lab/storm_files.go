package lab

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/replication/memory/examples/calls"
)

// The shelf is a service with data whose files come, change their names and go. Its porters know what must lie on it.
const (
	shelfCommand    = "shelf"
	porterCommand   = "porter"
	readbackCommand = "readback"
	callersCommand  = "callers"

	shelfVIP  = "10.77.0.104"
	shelfPort = 8084
	shelfPath = "/srv/shelf"

	porterPatience = time.Second
	porterNames    = 12 // of each porter
	porterChecks   = 5 * time.Second
)

func stormClientMain(args []string, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	var err error
	switch {
	case len(args) == 3 && args[0] == shelfCommand:
		err = serveShelf(ctx, args[1], args[2])
	case len(args) == 3 && args[0] == porterCommand:
		err = carry(ctx, args[1], args[2])
	case len(args) == 3 && args[0] == callersCommand:
		err = call(ctx, args[1], args[2])
	case len(args) == 3 && args[0] == readbackCommand:
		err = readBack(args[1], args[2])
	default:
		return 2
	}
	if err != nil {
		fmt.Fprintln(stderr, args[0]+":", err)
		return 1
	}
	return 0
}

// serveShelf answers "put NAME TEXT", "move NAME NAME", "drop NAME" by "ok" when that is durable, and "all" by all names with their texts. A directory that does not take a file ends it.
func serveShelf(ctx context.Context, listen, dir string) error {
	ln, err := net.Listen("tcp4", listen)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	var one sync.Mutex
	for {
		c, err := ln.Accept()
		if err != nil {
			if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
				return cause
			}
			return nil
		}
		go func() {
			defer c.Close()
			for in := bufio.NewScanner(c); in.Scan(); {
				one.Lock()
				answer, err := onShelf(dir, strings.Fields(in.Text()))
				one.Unlock()
				if err != nil {
					end(err)
					return
				}
				if _, err := c.Write(answer); err != nil {
					return
				}
			}
		}()
	}
}

func onShelf(dir string, words []string) ([]byte, error) {
	path := func(i int) string { return filepath.Join(dir, "on-"+filepath.Base(words[i])) }
	var err error
	switch {
	case len(words) == 1 && words[0] == "all":
		files, err := os.ReadDir(dir) // filepath.Glob would report a fenced volume as empty
		var out bytes.Buffer
		for _, f := range files {
			if name, ok := strings.CutPrefix(f.Name(), "on-"); ok {
				b, e := os.ReadFile(filepath.Join(dir, f.Name()))
				err = errors.Join(err, e)
				fmt.Fprintf(&out, "%s %s\n", name, b)
			}
		}
		return append(out.Bytes(), ".\n"...), err
	case len(words) == 3 && words[0] == "put":
		err = putFile(filepath.Join(dir, "new"), path(1), words[2])
	case len(words) == 3 && words[0] == "move":
		err = os.Rename(path(1), path(2))
	case len(words) == 2 && words[0] == "drop":
		err = os.Remove(path(1))
	default:
		return []byte("what?\n"), nil
	}
	if errors.Is(err, os.ErrNotExist) {
		return []byte("missing\n"), nil
	}
	return []byte("ok\n"), errors.Join(err, syncDir(dir))
}

func putFile(aside, path, text string) error {
	f, err := os.Create(aside)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(aside, path)
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// porters put files on the shelf, and compare what they were told with what lies there.
type porters struct {
	target, file string
	out          *os.File

	turn sync.RWMutex // read: one order is under way
	mu   sync.Mutex
	lies map[string]string // name to text, of all whose fate is known
	gone map[string]bool
}

// carry works until ctx ends. The file gets a line for each acknowledgement as a clerk's does; file.found, one for each file that is not as it must be.
func carry(ctx context.Context, target, file string) error {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	p := &porters{target: target, file: file, out: out, lies: map[string]string{}, gone: map[string]bool{}}
	var wg sync.WaitGroup
	for w := range 2 {
		wg.Go(func() { p.work(ctx, w) })
	}
	for sleep(ctx, porterChecks) == nil {
		if err := p.look(); err != nil {
			return err
		}
	}
	wg.Wait()
	return nil
}

func (p *porters) work(ctx context.Context, w int) {
	var c net.Conn
	var in *bufio.Reader
	r := rand.New(rand.NewPCG(uint64(w), 1))
	names := make([]string, porterNames)
	for n := 0; ctx.Err() == nil; n++ {
		if c == nil {
			var err error
			if c, err = net.DialTimeout("tcp4", p.target, porterPatience); err != nil {
				c = nil
				_ = sleep(ctx, 20*time.Millisecond)
				continue
			}
			in = bufio.NewReader(c)
		}
		i := r.IntN(porterNames)
		name, fresh, text := names[i], fmt.Sprintf("%d-%d", w, n), fmt.Sprintf("text-%d-%d", w, n)
		order, after := "put "+fresh+" "+text, fresh
		if name != "" {
			switch r.IntN(3) {
			case 0:
				order, after = "put "+name+" "+text, name
			case 1:
				order, text = "move "+name+" "+fresh, p.text(name)
			default:
				order, after = "drop "+name, ""
			}
		}
		p.turn.RLock()
		sent := probe.Now()
		_ = c.SetDeadline(time.Now().Add(porterPatience))
		_, err := fmt.Fprintln(c, order)
		var answer string
		if err == nil {
			answer, err = in.ReadString('\n')
		}
		p.note(name, after, text, err == nil && answer == "ok\n")
		names[i] = after
		if err != nil {
			c.Close()
			c, names[i] = nil, "" // nobody knows what became of it: it is left alone
		} else if answer == "ok\n" {
			fmt.Fprintf(p.out, "%d-%d %d %d\n", w, n, sent, probe.Now())
		} else {
			p.found("unexpected response to %s: %q", order, answer)
			names[i] = ""
		}
		p.turn.RUnlock()
		_ = sleep(ctx, 40*time.Millisecond)
	}
}

func (p *porters) text(name string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lies[name]
}

func (p *porters) note(before, after, text string, done bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.lies, before)
	if done && after != "" {
		p.lies[after] = text
	}
	if done && before != "" && before != after {
		p.gone[before] = true
	}
}

func (p *porters) found(format string, args ...any) { noteFound(p.file, format, args...) }

func noteFound(file, format string, args ...any) {
	f, err := os.OpenFile(file+".found", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err == nil {
		fmt.Fprintf(f, format+"\n", args...)
		f.Close()
	}
}

// look compares, if the shelf answers.
func (p *porters) look() error {
	p.turn.Lock()
	defer p.turn.Unlock()
	lines, err := askAll(p.target)
	if err != nil {
		return nil // another time
	}
	have := map[string]string{}
	for _, l := range lines {
		name, text, _ := strings.Cut(l, " ")
		have[name] = text
	}
	for name, text := range p.lies {
		if have[name] != text {
			p.found("file %s should contain %q but contains %q", name, text, have[name])
			delete(p.lies, name) // told once
		}
	}
	for name := range p.gone {
		if text, there := have[name]; there {
			p.found("file %s was removed but has reappeared with the content %q", name, text)
		}
	}
	clear(p.gone)
	return nil
}

// call keeps some calls up with the call server until ctx ends, and writes as porters do.
func call(ctx context.Context, target, file string) error {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	p := &calls.Phones{Address: target, Calls: 60, Every: time.Second}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			p.Run(ctx) // ends when the server knows none of the calls any more, as after a loss of power of all nodes
		}
	}()
	for sleep(ctx, 50*time.Millisecond) == nil {
		a, now := p.Account(), probe.Now()
		if a.Answers > 0 {
			fmt.Fprintf(out, "answers %d %d\n", now, now)
		}
		if len(a.Dropped)+len(a.Back) > 0 {
			noteFound(file, "%d calls were dropped and %d were rolled back: %.300v", len(a.Dropped), len(a.Back), append(a.Dropped, a.Back...))
		}
	}
	<-ended
	return nil
}

// askAll asks a ledger or a shelf for all it has.
func askAll(target string) ([]string, error) {
	c, err := net.DialTimeout("tcp4", target, porterPatience)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := fmt.Fprintln(c, "all"); err != nil {
		return nil, err
	}
	var out []string
	for in := bufio.NewScanner(c); in.Scan(); out = append(out, in.Text()) {
		if in.Text() == "." {
			return out, nil
		}
	}
	return nil, io.ErrUnexpectedEOF
}

// readBack asks the ledger for all entries and prints those that a clerk was told are in it, and are not.
func readBack(target, journal string) error {
	told, err := (&clerk{out: journal}).acked() // before the ledger is asked
	if err != nil {
		return err
	}
	have, err := askAll(target)
	if err != nil {
		return err
	}
	for _, e := range missing(told, have) {
		fmt.Println(e)
	}
	return nil
}
