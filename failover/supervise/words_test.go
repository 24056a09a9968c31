package supervise

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestTheLastWordsAreThoseOfTheRunThatEndedHoweverLateTheyAreRead(t *testing.T) {
	ended := make(chan struct{})
	end := sync.OnceFunc(func() { close(ended) })
	first := filepath.Join(t.TempDir(), "first")
	w := newWorld(t, func(c *Config) {
		c.OnFailure.Restarts = 1
		output, events := c.Output, c.Events
		c.Output = func(p string, line []byte) {
			if string(line) == "reading app.conf" {
				<-ended
			}
			output(p, line)
		}
		c.Events = func(e Event) {
			events(e)
			if e.Kind == GaveUp {
				end()
			}
		}
	}, sh("app", `test -e `+first+` || { touch `+first+`; echo all is well; exit 1; }; echo reading app.conf; echo cannot read app.conf >&2; exit 3`))
	t.Cleanup(end)
	_ = w.Start(within(t, tier.Timeout(10*time.Second)), Active, cluster.Epoch(7))
	again, _ := w.event(Restarting, 1)
	if got := again.Words.Last(tier.Timeout(10 * time.Second)); got != "all is well" {
		t.Errorf("the words of the first run are %q", got)
	}
	e, _ := w.event(GaveUp, 1)
	if got := e.Words.Last(tier.Timeout(10 * time.Second)); got != "cannot read app.conf" {
		t.Errorf("the words of the second run are %q", got)
	}
}

func TestWordsAreWaitedForNoLongerThanTold(t *testing.T) {
	w := NewWords()
	w.Note([]byte("half of\x07it\n"))
	w.Note([]byte(" \n"))
	if got := w.Last(time.Millisecond); got != "half of it" {
		t.Errorf("%q", got)
	}
	if got := (*Words)(nil).Last(time.Hour); got != "" {
		t.Errorf("of a program that never ran: %q", got)
	}
}

func TestTheLastLineIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWords()
		time.AfterFunc(time.Second, func() { w.Note([]byte("late")); w.End() })
		if now, later := w.Last(0), w.Last(time.Minute); now != "" || later != "late" {
			t.Errorf("got %q, and then %q", now, later)
		}
	})
}

func TestTheLastOutputIncludesTheCause(t *testing.T) {
	for output, want := range map[string]string{
		"LOG: could not bind IPv6|FATAL: bad key|LOG: shut down": "FATAL: bad key ... LOG: shut down",
		"starting|cannot read app.conf":                          "cannot read app.conf",
		"ERROR: long ago|1|2|3|4|5|bye":                          "bye",
	} {
		w := NewWords()
		for line := range strings.SplitSeq(output, "|") {
			w.Note([]byte(line))
		}
		if got := w.Last(0); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
