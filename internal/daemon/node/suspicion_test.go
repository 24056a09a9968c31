package node

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/gossip"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/daemon/membership"
)

func TestANodeSuspectsItselfBeforeItsLeasesEnd(t *testing.T) {
	const ttl = 250 * time.Millisecond
	start := cluster.Instant(time.Hour)
	at := func(d time.Duration) cluster.Instant { return start.Add(d) }

	var s suspicion
	for i := range 100 { // punctual enough
		s.ring(at(time.Duration(i)*100*time.Millisecond), ttl/latePart-1, ttl)
	}
	if n := s.note(at(10 * time.Second)); n != "" || s.presses(at(10*time.Second)) {
		t.Fatalf("suspected without a reason: %q", n)
	}

	s = suspicion{}
	for i := range 4 { // once a minute is no habit
		s.ring(at(time.Duration(i)*time.Minute), 200*time.Millisecond, ttl)
	}
	if s.note(at(3*time.Minute)) != "" {
		t.Error("four times in three minutes is no habit")
	}

	s = suspicion{}
	first := time.Duration(0)
	for d := time.Duration(0); d < 10*time.Second; d += 200 * time.Millisecond {
		s.ring(at(d), 80*time.Millisecond, ttl)
		if s.presses(at(d)) && first == 0 {
			first = d
		}
	}
	if first < lateLasts || first > lateLasts+2*time.Second {
		t.Errorf("late 5 times a second: it presses after %v", first)
	}
	if n := s.note(at(10 * time.Second)); !strings.Contains(n, "80 ms") {
		t.Errorf("note %q", n)
	}
	if s.presses(at(20*time.Second)) || s.note(at(20*time.Second)) != "" {
		t.Error("punctual for ten seconds, and still suspected")
	}

	s = suspicion{}
	s.disk(at(0), true)
	s.disk(at(time.Second), true)
	if s.presses(at(stallLasts-1)) || !s.presses(at(stallLasts)) || s.note(at(time.Second)) == "" {
		t.Error("a disk that hangs")
	}
	s.disk(at(4*time.Second), false)
	if s.presses(at(10*time.Second)) || s.note(at(10*time.Second)) != "" {
		t.Error("the disk is well again")
	}
}

func TestWhatIsOverDoesNotOutweighWhatLasts(t *testing.T) {
	for _, x := range []struct {
		what          string
		standby       gossip.Health
		pressed, calm bool
	}{
		{"well", gossip.Health{}, true, true},
		{"late once, minutes ago", gossip.Health{Degraded: true}, true, false},
		{"keeps missing its timers", gossip.Health{Degraded: true, Lasting: true}, false, false},
	} {
		h := membership.Health{Health: x.standby, Known: true}
		if better(h, true) != x.pressed || better(h, false) != x.calm {
			t.Errorf("a standby that is %s: better %v where it presses, %v in calm", x.what, better(h, true), better(h, false))
		}
	}
	if better(membership.Health{}, true) || better(membership.Health{}, false) {
		t.Error("a standby of which nothing is known is taken for better")
	}
}

func TestANodeThatHadNothingToGiveMayGiveAtOnceLater(t *testing.T) {
	now := time.Now()
	c := conscience{accused: map[cluster.ServiceNo]uint64{1: 1}, at: now.Add(-accuseCalm)}
	if len(c.due(now)) != 1 {
		t.Fatal("nothing is due after the calm")
	}
	c.suspicion.disk(rt.Now().Add(-stallLasts), true) // the service had moved meanwhile: it was not given
	if !c.presses(now) {
		t.Fatal("what was not given away counts as given")
	}
	c.given(now)
	if c.presses(now.Add(accusePause-1)) || !c.presses(now.Add(accusePause)) {
		t.Error("it does not keep the pause between two times")
	}
}
