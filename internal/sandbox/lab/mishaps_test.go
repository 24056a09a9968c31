package lab

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// mishapsVariable set to "all" plays the slow rows, too, and those that concern all services.
const mishapsVariable = "HANODE_MISHAPS"

// mishap is one row of the table: something ordinary that happens to a service or a member, and what the screens must say of it. Two rules hold in each of them, at
// every look: nothing is called protected while the next failure would be an outage, and nothing is called active whose clients have heard nothing for 5 s.
type mishap struct {
	name string
	on   string       // the kind of service to which it happens
	do   func(*trial) // what happens
	undo func(*trial) // how it ends; nil: by itself, or by do
	want screen       // what is said while it lasts
	// lasts is for how long a mishap that changes nothing is watched.
	lasts time.Duration
	// alone: it concerns more than its own service, and nothing else happens meanwhile.
	alone bool
	slow  bool
	// open says why the product cannot do this yet. A row that has it and is right fails, so that the mark goes.
	open string
}

// screen is what must be read. Unless it is down, the service must answer its clients, too.
type screen struct {
	state      string   // of the service; "": any
	protection string   // one of these, with | between them; "": any
	words      []string // each stands in an alarm, a reason, the note or the word on the next failure
	within     time.Duration
}

func (w screen) String() string {
	return fmt.Sprintf("%s %s, with the words %q, within %v", w.state, w.protection, w.words, w.within)
}

// TestMishaps plays the table on one cluster. Mishaps of different services happen side by side; after each of them all must be well again by itself.
func TestMishaps(t *testing.T) {
	alongside(t)
	most, all := 9*time.Minute, os.Getenv(mishapsVariable) == "all"
	if all {
		most = 25 * time.Minute
	}
	ctx, cancel := context.WithTimeout(t.Context(), most)
	defer cancel()
	f := openField(t, ctx)
	defer f.close(t)
	rows := slices.DeleteFunc(mishaps(), func(m mishap) bool { return (m.slow || m.alone) && !all })
	begin := time.Now()
	for left := rows; len(left) > 0; {
		left = f.sideBySide(t, ctx, left)
		if len(left) > 0 {
			t.Logf("%v: a service did not get well by itself; the daemons are restarted", time.Since(begin).Round(time.Second))
			if err := f.repair(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, m := range rows {
		if m.alone && !f.play(t, ctx, f.lane(m.on), m) {
			if err := f.repair(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Logf("%d mishaps in %v", len(rows), time.Since(begin).Round(time.Second))
}

func mishaps() []mishap {
	var all []mishap
	for _, some := range [][]mishap{networkMishaps(), programMishaps(), startMishaps(), checkMishaps(), volumeMishaps(), diskMishaps(), daemonMishaps(), hostMishaps(), operatorMishaps()} {
		all = append(all, some...)
	}
	return all
}

// sideBySide plays the rows of each kind of service on those of that kind, all at the same time, and returns the rows that none of them was well enough for.
func (f *field) sideBySide(t *testing.T, ctx context.Context, rows []mishap) (left []mishap) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	left = slices.DeleteFunc(slices.Clone(rows), func(m mishap) bool { return m.alone })
	next := func(kind string) *mishap {
		mu.Lock()
		defer mu.Unlock()
		i := slices.IndexFunc(left, func(m mishap) bool { return m.on == kind })
		if i < 0 {
			return nil
		}
		m := left[i]
		left = slices.Delete(left, i, i+1)
		return &m
	}
	for i := range f.lanes {
		l := &f.lanes[i]
		wg.Go(func() {
			for m := next(l.kind); m != nil && f.play(t, ctx, l, *m); m = next(l.kind) {
			}
		})
	}
	wg.Wait()
	return left
}

// gaveUp ends a trial.
type gaveUp struct{}

// trial is a mishap while it happens.
type trial struct {
	*field
	*lane
	ctx             context.Context
	t               *testing.T
	row             mishap
	active, standby string

	mu      sync.Mutex
	wrong   []string
	exposed time.Time // since when no status request may be answered with "protected"; zero: any may
	begun   time.Time
}

// complain takes down what is not as it must be; the same is told once.
func (x *trial) complain(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	x.mu.Lock()
	defer x.mu.Unlock()
	first, _, _ := strings.Cut(text, ":")
	if !slices.ContainsFunc(x.wrong, func(w string) bool { return strings.HasPrefix(w, first+":") }) {
		x.wrong = append(x.wrong, text)
	}
}

func (x *trial) must(err error) {
	if err != nil {
		x.complain("it could not be played: %v", err)
		panic(gaveUp{})
	}
}

func (x *trial) wait(d time.Duration) { x.must(sleep(x.ctx, d)) }

// play lets one happen, and says whether all is well afterwards.
func (f *field) play(t *testing.T, ctx context.Context, l *lane, m mishap) (well bool) {
	well = true // also where it was not chosen
	where := m.on
	if m.alone {
		where = "all"
	}
	t.Run(where+": "+m.name, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		x := &trial{field: f, lane: l, ctx: ctx, t: t, row: m, begun: time.Now()}
		well = x.attempt(func() { x.becomesWell(time.Now()) }) // the one before may have left something
		now := f.eyes.newest(x.lane.name)
		x.active, x.standby = now.Active, otherNode(now.Active)
		if well {
			f.eyes.watch(x)
			x.attempt(func() {
				m.do(x)
				x.shows(m.want)
			})
			x.mu.Lock()
			x.exposed = time.Time{}
			x.mu.Unlock()
			ended := time.Now()
			well = x.attempt(func() {
				if m.undo != nil {
					m.undo(x)
				}
			})
			well = x.attempt(func() { x.becomesWell(ended) }) && well
			f.eyes.forget(x)
			x.forgiven()
		}
		t.Logf("%v", time.Since(x.begun).Round(100*time.Millisecond))
		if len(x.wrong) > 0 {
			f.keepLogs(t)
		}
		switch {
		case len(x.wrong) == 0 && m.open != "":
			t.Errorf("it is right now: take the mark %q away", m.open)
		case len(x.wrong) > 0 && m.open != "":
			t.Skipf("open: %s\n%s", m.open, strings.Join(x.wrong, "\n"))
		case len(x.wrong) > 0:
			t.Errorf("%s", strings.Join(x.wrong, "\n"))
		}
	})
	return well
}

// attempt runs one part of a trial to its end, or to the first thing that makes the rest senseless.
func (x *trial) attempt(part func()) (done bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(gaveUp); !ok {
				panic(r)
			}
		}
	}()
	part()
	return true
}

// shows waits until all nodes say what must be said, and goes on to watch.
func (x *trial) shows(w screen) {
	if w.within == 0 {
		w.within = 20 * time.Second
	}
	if w.protection == api.Protected || x.row.lasts > 0 {
		x.wait(max(x.row.lasts, time.Second))
	}
	w.words = slices.Clone(w.words)
	for i := range w.words {
		w.words[i] = x.here(w.words[i])
	}
	from := time.Now()
	var lacks string
	for end := from.Add(tier.Timed(w.within, max(w.within, time.Minute))); ; x.wait(100 * time.Millisecond) {
		if lacks = x.lacks(w, from); lacks == "" {
			break
		}
		if time.Now().After(end) {
			x.complain("expected: %v\nseen: %s\n%s", w, lacks, x.screens())
			return
		}
	}
	if w.protection != "" && !strings.Contains(w.protection, api.Protected) {
		x.mu.Lock()
		x.exposed = time.Now()
		x.mu.Unlock()
		x.monitored(w.protection)
		x.wait(time.Second)
	}
}

// lacks compares the newest answer of each node with what is wanted.
func (x *trial) lacks(w screen, since time.Time) string {
	seen := x.eyes.since(since)
	if len(seen) == 0 {
		return "no node answers"
	}
	var text []string
	for _, s := range seen {
		sv := s.st.Service(x.lane.name)
		if sv == nil {
			return s.host + " does not know the service"
		}
		if !oneOf(w.protection, sv.Protection) || !oneOf(w.state, sv.State) {
			return fmt.Sprintf("%s says: %s", s.host, outline(sv))
		}
		text = append(text, textOf(s.st, sv)...)
	}
	for _, word := range w.words {
		if !slices.ContainsFunc(text, func(t string) bool { return strings.Contains(t, word) }) {
			return fmt.Sprintf("nobody says %q: %s", word, strings.Join(text, " | "))
		}
	}
	if silent := x.eyes.silence(x.lane.name); !strings.Contains(w.protection, api.Down) && w.state == "" && silent > 2*time.Second {
		return fmt.Sprintf("no client has been served for %v", silent.Round(100*time.Millisecond))
	}
	return ""
}

// oneOf says that a word is among those that are wanted, of which none means all.
func oneOf(wanted, word string) bool {
	return wanted == "" || slices.Contains(strings.Split(wanted, "|"), word)
}

// monitored asks as a plug-in for monitoring does.
func (x *trial) monitored(protection string) {
	for end := time.Now().Add(tier.Timed(3*time.Second, 30*time.Second)); ; x.wait(200 * time.Millisecond) { // what is down may just be tried again
		out, err := x.prod.command(x.ctx, x.prod.askable()[0], "status", "--nagios")
		if err != nil {
			out = []byte(err.Error())
		}
		if !strings.Contains(string(out), "HANODE OK") && (protection != api.Down || !strings.Contains(string(out), "HANODE WARNING")) {
			return
		}
		if time.Now().After(end) {
			x.complain("monitoring hears too little, though the service is %s: %s", protection, out)
			return
		}
	}
}

// becomesWell waits until the service is as it was before: active, protected, served, and without an alarm.
func (x *trial) becomesWell(from time.Time) {
	within := 40 * time.Second
	var lacks string
	for end := time.Now().Add(within); ; x.wait(100 * time.Millisecond) {
		if lacks = x.ill(from); lacks == "" {
			return
		}
		if time.Now().After(end) {
			x.complain("not well again by itself %v after the end: %s\n%s", within, lacks, x.screens())
			panic(gaveUp{})
		}
	}
}

// ofTheMachine are alarms that stand until somebody has read them, and those of a machine that has too much to do for all that it carries, or of which something hung or ended a while ago.
var ofTheMachine = []string{"failed-over", "profile-not-kept", "late", "unwell", "slow-log", "guard", "divergent", "duplicate-address"}

func (x *trial) ill(from time.Time) string {
	seen := x.eyes.since(from)
	if len(seen) < 2 {
		return "a node does not answer"
	}
	mine := []string{x.lane.name}
	if x.row.alone {
		mine = names(x.lanes)
	}
	for _, s := range seen {
		for _, name := range mine {
			sv := s.st.Service(name)
			if sv == nil || sv.State != api.StateActive || sv.Protection != api.Protected {
				return fmt.Sprintf("%s says: %s", s.host, outline(sv))
			}
		}
		for _, a := range s.st.Alarms {
			if a.AckedBy == "" && !slices.Contains(ofTheMachine, a.Code) && (x.row.alone || x.lane.concerns(a)) {
				return fmt.Sprintf("%s says still: %s %s: %s", s.host, a.Code, a.Object, a.Text)
			}
		}
	}
	for _, name := range mine {
		if silent := x.eyes.silence(name); silent > time.Second {
			return fmt.Sprintf("no client of %s has been served for %v", name, silent.Round(100*time.Millisecond))
		}
	}
	return ""
}
