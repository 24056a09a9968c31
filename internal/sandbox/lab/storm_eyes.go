package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/lazyregexp"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	// unservedAndActive is how long a service may be silent to its clients while the status calls it active.
	unservedAndActive = 20 * time.Second
	askedEvery        = 2 * time.Second
	clientsJudged     = 4 * time.Second
	resourcesEvery    = 20 * time.Second
)

// pulse is what the clients of one service hear.
type pulse struct {
	file    string // of acknowledgements, as clerks write it; "": the probes
	read    int64
	last    cluster.Instant
	answers int
	silence time.Duration // the longest since rest
	denied  int           // how often the status called it active while it was silent
}

func (p *pulse) feed(at cluster.Instant) {
	if p.last > 0 && at > p.last {
		p.silence = max(p.silence, at.Sub(p.last))
	}
	p.last = max(p.last, at)
	p.answers++
	p.denied = 0
}

// rest begins a new account.
func (p *pulse) rest() { p.silence, p.answers = 0, 0 }

// far is the longest silence, the present one included if it is one: answers are told in batches.
func (p *pulse) far() time.Duration {
	if now := probe.Now().Sub(p.last); now > time.Second {
		return max(p.silence, now)
	}
	return p.silence
}

func (p *pulse) follow() error {
	f, err := os.Open(p.file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, p.read, 1<<40))
	if err != nil {
		return err
	}
	whole := bytes.LastIndexByte(b, '\n') + 1
	p.read += int64(whole)
	for line := range bytes.Lines(b[:whole]) {
		var text string
		var sent, acked int64
		if n, _ := fmt.Sscan(string(line), &text, &sent, &acked); n == 3 {
			p.feed(cluster.Instant(acked))
		}
	}
	return nil
}

// asker keeps the newest status, so that nobody waits for it.
type asker struct {
	mu    sync.Mutex
	st    status
	err   error
	asked time.Time // when the answer was asked for
	end   context.CancelFunc
	done  chan struct{}
}

func (s *storm) ask(ctx context.Context) {
	ctx, end := context.WithCancel(ctx)
	a := &asker{end: end, done: make(chan struct{})}
	s.asker = a
	prod := s.prod
	go func() {
		defer close(a.done)
		for ctx.Err() == nil {
			at := time.Now()
			st, err := prod.status(ctx)
			a.mu.Lock()
			if a.err = err; err == nil {
				a.st, a.asked = st, at
			}
			a.mu.Unlock()
			_ = sleep(ctx, askedEvery)
		}
	}()
}

// view is the newest status that anybody gave.
func (s *storm) view() status {
	s.asker.mu.Lock()
	defer s.asker.mu.Unlock()
	return s.asker.st
}

// pass lets time go by, with open eyes.
func (s *storm) pass(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); ; {
		left := time.Until(end)
		if left > 300*time.Millisecond { // a blow that is due is not kept waiting
			if err := s.look(ctx); err != nil {
				return err
			}
			left = min(time.Until(end), 250*time.Millisecond)
		}
		if err := sleep(ctx, left); err != nil || !time.Now().Before(end) {
			return err
		}
	}
}

// look compares what the clients have with what the status says, and whether all runs that must.
func (s *storm) look(ctx context.Context) error {
	now := probe.Now()
	for _, r := range s.bed.coll.Since(client, s.pulses[serviceName].last+1) {
		if r.Why == probe.OK {
			s.pulses[serviceName].feed(r.End)
		}
	}
	for _, p := range s.pulses {
		if p.file != "" {
			if err := p.follow(); err != nil {
				return err
			}
		}
	}
	if to := now.Add(-400 * time.Millisecond); to.Sub(s.judged) > clientsJudged {
		f := s.bed.judge(probe.Window{Fault: s.judged, End: to})
		if f.Dual > 0 || f.Stale > 0 {
			s.find(ctx, "two-actives", "split brain: two nodes responded for %v; %d responses came from an outdated epoch", f.Dual, f.Stale)
		}
		s.bed.coll.Forget(s.judged)
		s.judged = to
	}
	s.denied(ctx)
	s.listen(ctx)
	if time.Since(s.counted) > resourcesEvery {
		s.counted = time.Now()
		s.count(ctx)
	}
	return nil
}

// denied finds services that nobody is served by while the status calls them active.
func (s *storm) denied(ctx context.Context) {
	s.asker.mu.Lock()
	st, asked, err := s.asker.st, s.asker.asked, s.asker.err
	s.asker.mu.Unlock()
	if err != nil || asked.Equal(s.heard) {
		return
	}
	s.heard = asked
	for _, x := range stormServices {
		p, v := s.pulses[x.name], st.service(x.name)
		if probe.Now().Sub(p.last) < unservedAndActive/2 || v.State != api.StateActive && v.Protection != api.Protected {
			p.denied = 0
			continue
		}
		if p.denied++; probe.Now().Sub(p.last) > unservedAndActive && p.denied >= 4 {
			s.find(ctx, "unserved-but-active", "%s has not responded to any client for %v, but its status is %s on %q, %s %v", x.name,
				probe.Now().Sub(p.last).Round(time.Second), v.State, v.Active, v.Protection, v.Reasons)
		}
	}
}

// exitRecord matches the attributes that the daemon logs when a process of a service exits with a status, as opposed to being killed.
var exitRecord = lazyregexp.New(`\bpid=[1-9]\d*\scode=\d+\ssignal=`)

// listen reads the logs for panics and process exits, and looks whether each daemon that must run does.
func (s *storm) listen(ctx context.Context) {
	for _, host := range members {
		h, hurt := s.bed.world.Host(host), s.hurts[host]
		if f, err := os.Open(h.Log("daemon")); err == nil {
			b, _ := io.ReadAll(io.NewSectionReader(f, s.logs[host], 16<<20))
			f.Close()
			whole := bytes.LastIndexByte(b, '\n') + 1
			s.logs[host] += int64(whole)
			s.exits += len(exitRecord.FindAllIndex(b[:whole], -1))
			for _, word := range []string{"panic:", "fatal error:", "DATA RACE", "unexpected fault address"} {
				if i := bytes.Index(b[:whole], []byte(word)); i >= 0 {
					s.find(ctx, "panic", "the log of %s contains: %s", host, firstLines(string(b[i:min(whole, i+1500)]), 12))
				}
			}
		}
		if h.Alive() && !hurt.frozen && !hurt.ended && !s.runs(ctx, host) {
			s.find(ctx, "daemon-ended", "the daemon on %s exited unexpectedly; last log output: %s", host, lastLines(h.Tail("daemon", 2000), 6))
			hurt.ended = true // mend starts it again
		}
	}
	for _, name := range []string{shelfName, callsName} {
		file := s.pulses[name].file + ".found"
		b, err := os.ReadFile(file)
		switch {
		case err != nil || len(b) == 0:
			continue
		case name == shelfName:
			s.find(ctx, "data-lost", "the file service: %s", firstLines(string(b), 8))
		case s.memoryMayGo():
			s.step.Notes = append(s.step.Notes, "lost memory that had no other replica: "+firstLines(string(b), 1))
		default:
			s.find(ctx, "memory-lost", "the call server: %s", firstLines(string(b), 8))
		}
		_ = os.Remove(file)
	}
}

// memoryMayGo says that the step hurts both nodes, which may take away what is in memory only.
func (s *storm) memoryMayGo() bool {
	return strings.Contains(s.step.Fault, " + ") || slices.Contains([]string{"power-loss", "daemons-restarted", "unmounted"}, s.step.Fault)
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "; ")
}

// use is what one process holds, first when it had settled and now.
type use struct {
	Files    int   `json:"files"`
	Resident int64 `json:"resident_bytes"`
	begun    time.Time
	files    int
	resident int64
}

// count finds programs of the product whose open files or memory grow without end.
func (s *storm) count(ctx context.Context) {
	for _, p := range s.programs() {
		if !slices.Contains([]string{"run", "guard", "volume-server"}, p.kind) {
			continue
		}
		dir := fmt.Sprintf("/proc/%d", p.pid)
		files, err := os.ReadDir(dir + "/fd")
		taken, err2 := takenBy(dir)
		if err != nil || err2 != nil {
			continue // it has just ended
		}
		u := s.uses[p.pid]
		if u == nil {
			u = &use{begun: time.Now()}
			s.uses[p.pid] = u
		}
		u.Files, u.Resident = len(files), taken.rss
		most := s.report.Most[p.kind]
		s.report.Most[p.kind] = use{Files: max(most.Files, u.Files), Resident: max(most.Resident, u.Resident)}
		switch {
		case time.Since(u.begun) < 2*time.Minute:
			u.files, u.resident = max(u.files, u.Files), max(u.resident, u.Resident)
		case u.Files > 3*u.files+300 || u.Resident > 4*u.resident+400<<20:
			s.find(ctx, "grows", "%s on %s (pid %d) has %d open files (initially %d) and uses %d MiB (initially %d MiB)", p.kind, p.host, p.pid, u.Files, u.files, u.Resident>>20, u.resident>>20)
			u.files, u.resident = u.Files, u.Resident
		}
	}
}

// Finding is something that must not be.
type Finding struct {
	Kind  string `json:"kind"`
	Step  int    `json:"step"`
	Fault string `json:"fault"`
	Text  string `json:"text"`
	Dir   string `json:"dir"` // logs, status and state of that moment
}

// find takes a violation down, and keeps what there is to see. The same kind is told once in a step.
func (s *storm) find(ctx context.Context, kind, format string, args ...any) {
	for _, f := range s.report.Findings {
		if f.Kind == kind && f.Step == s.step.Number {
			return
		}
	}
	f := Finding{Kind: kind, Step: s.step.Number, Fault: s.step.Fault, Text: fmt.Sprintf(format, args...)}
	f.Dir = filepath.Join(s.how.Evidence, fmt.Sprintf("step-%d-%s", f.Step, kind))
	s.report.Findings = append(s.report.Findings, f)
	fmt.Fprintf(s.out, "  VIOLATION %s in step %d, %s: %s\n    diagnostics saved in %s\n    to reproduce: %s\n", kind, f.Step, f.Fault, f.Text, f.Dir, s.repeat(f.Step))
	if err := s.keep(ctx, f); err != nil {
		fmt.Fprintln(s.out, "    some diagnostics could not be saved:", firstLines(err.Error(), 3))
	}
}

// keep copies logs and states, and asks what there is to ask.
func (s *storm) keep(ctx context.Context, f Finding) error {
	if err := os.MkdirAll(f.Dir, 0o755); err != nil {
		return err
	}
	b, err := json.MarshalIndent(struct {
		Finding Finding
		Steps   []StormStep
	}{f, append(slices.Clone(s.report.Steps), *s.step)}, "", "  ")
	errs := []error{err, os.WriteFile(filepath.Join(f.Dir, "finding.json"), b, 0o644)}
	for _, host := range members {
		h, to := s.bed.world.Host(host), filepath.Join(f.Dir, host)
		errs = append(errs, copyFiles(filepath.Join(h.Dir(), "log"), filepath.Join(to, "log")), copyFiles(s.prod.dataDir(host), filepath.Join(to, "data")))
		if host == witnessHost || !h.Alive() || s.hurts[host].frozen {
			continue
		}
		asks := [][]string{{"status"}, {"status", "--json"}, {"events"}, {"alarm", "list"}}
		for _, x := range stormServices {
			asks = append(asks, []string{"explain", x.name})
			if x.volume != "" {
				asks = append(asks, []string{"volume", "status", x.name})
			}
		}
		for _, words := range asks {
			asking, cancel := context.WithTimeout(ctx, 3*time.Second)
			res, err := h.Exec(asking, world.Cmd{Argv: append([]string{s.prod.hanode}, words...), Env: s.prod.env(host)})
			cancel()
			if err == nil {
				err = os.WriteFile(filepath.Join(to, strings.Join(words, "-")+".txt"), append(res.Stdout, res.Stderr...), 0o644)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// copyFiles copies the plain files of a tree that lives meanwhile.
func copyFiles(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		name, _ := filepath.Rel(from, path)
		switch {
		case errors.Is(err, os.ErrNotExist):
			return nil
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o755)
		case !d.Type().IsRegular() || d.Name() == "ballast":
			return nil
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESTALE) {
			return nil
		}
		return errors.Join(err, os.WriteFile(filepath.Join(to, name), b, 0o600))
	})
}
