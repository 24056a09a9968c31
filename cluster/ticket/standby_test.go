package ticket

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
)

// holder is a serving node in automatic mode whose arbiter always answers.
type holder struct {
	r   Record
	a   Agent
	now cluster.Instant
}

func newHolder(t *testing.T) *holder {
	h := &holder{a: Agent{Self: theRun, Started: present}, now: present}
	h.r.Begin("lyon", cluster.SetOf(theRun.Node))
	h.r.Arbiter = "x"
	if h.run(5*time.Second, ""); h.r.Mode != Automatic {
		t.Fatalf("the other site can take over, and the mode is %d", h.r.Mode)
	}
	return h
}

// run lets time pass. In each round one node of the other site answers with each of these reasons.
func (h *holder) run(d time.Duration, unable ...string) {
	for end := h.now.Add(d); h.now < end; h.now = h.now.Add(AskEvery) {
		q := h.a.AskArbiter(&h.r, 30*time.Second)
		h.r.Apply(h.a.FromArbiter(h.now, h.now, &h.r, q, Answer{Yes: true, Word: q.Word, Nonce: 1}), theRun)
		for _, why := range unable {
			h.a.FromSite(h.now, &h.r, h.a.AskSite(&h.r), Answer{Phase: Away, Word: h.r.Word(), Unable: why})
		}
		s := Situation{Automatic: true, Time: 30 * time.Second, MaxLoss: 10 * time.Second, Arbiter: "x", Gates: h.now.Add(time.Second)}
		h.r.Apply(h.a.Tend(h.now, &h.r, s), theRun)
	}
}

func TestTheHolderIsManualWhileTheOtherSiteCouldNotTakeOver(t *testing.T) {
	const behind = "the replica is behind"
	h := newHolder(t)
	for _, x := range []struct {
		what    string
		lasts   time.Duration
		answers []string
		want    Mode
		why     string
	}{
		{"one of two nodes is unable", time.Minute, []string{"", behind}, Automatic, ""},
		{"both recover", time.Second, []string{"", ""}, Automatic, ""},
		{"both are unable for a moment", UnableFor - time.Second, []string{behind, behind}, Automatic, ""},
		{"both stay unable", 3 * time.Second, []string{behind, behind}, Manual, behind},
		{"one is able, but not for long", AbleAgainAfter - time.Second, []string{""}, Manual, ""},
		{"it is unable again", time.Minute, []string{behind}, Manual, behind},
		{"it is able again, but not for long", AbleAgainAfter - time.Second, []string{""}, Manual, ""},
		{"it stays able", 3 * time.Second, []string{""}, Automatic, ""},
		{"it is silent, within max_loss", 6 * time.Second, nil, Automatic, ""},
		{"it is silent, and its replica ages beyond max_loss", 3 * time.Second, nil, Manual, ""},
	} {
		h.run(x.lasts, x.answers...)
		if why, _ := h.a.OtherSiteUnable(h.now); h.r.Mode != x.want || why != x.why {
			t.Fatalf("%s: mode %d because %q, want %d because %q", x.what, h.r.Mode, why, x.want, x.why)
		}
	}
}

func TestOnlyARecentAnswerProvesThatNoReplicaFollows(t *testing.T) {
	r := &Record{Phase: Here, Term: 1}
	for _, x := range []struct {
		what string
		Heard
		want bool
	}{
		{"no answer", Heard{}, true},
		{"the lost site held it when it last answered", Heard{Answer{Phase: Here}, present.Add(-time.Minute)}, true},
		{"it has returned, and does not know yet", Heard{Answer{Phase: Here}, present}, true},
		{"it had not copied the service yet", Heard{Answer{Phase: None}, present.Add(-time.Minute)}, true},
		{"it follows", Heard{Answer{Phase: Away, Word: Word{Term: 1}}, present}, true},
		{"it has no such service", Heard{Answer{Phase: None}, present}, false},
		{"it has an unrelated service of that name", Heard{Answer{Phase: Here, Word: Word{Term: 1}}, present}, false},
	} {
		if got := (&Agent{Site: x.Heard}).MayBeFollowed(present, r); got != x.want {
			t.Errorf("%s: got %v", x.what, got)
		}
	}
}
