package ticket

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	// SeizeOnceIn is the least time between two automatic takeovers by one site. A planned move away
	// from that site ends the wait.
	SeizeOnceIn = 24 * time.Hour
	// UnableFor is how long every node of the other site must be unable to take over before the holder goes manual.
	UnableFor = 3 * time.Second
	// AbleAgainAfter is how long the other site must be able to take over without a break before a holder
	// that went manual because of it returns to automatic mode.
	AbleAgainAfter = 10 * time.Second
)

// standbyWatch follows whether any node of the other site could take over automatically (T15).
// It only chooses the mode. Safety does not rest on it.
type standbyWatch struct {
	answeredAt  cluster.Instant // the latest answer of any node
	ableAt      cluster.Instant // the latest answer of a node that could take over
	ableSince   cluster.Instant // such answers have come without a break since then
	unableSince cluster.Instant // every answer since then came from a node that could not; 0: the latest did not
	whyNot      string          // the latest reason of a node that could not
	failed      bool            // the other site became unable while the holder relied on it
}

func (w *standbyWatch) note(now cluster.Instant, ans Answer) {
	interrupted := now.Sub(w.answeredAt) >= Silence
	w.answeredAt = now
	if ans.Unable != "" {
		if w.whyNot = ans.Unable; w.unableSince == 0 || interrupted {
			w.unableSince = now
		}
		return
	}
	w.unableSince = 0
	if !w.able(now) {
		w.ableSince = now
	}
	w.ableAt = now
	w.failed = w.failed && now.Sub(w.ableSince) < AbleAgainAfter
}

func (w *standbyWatch) able(now cluster.Instant) bool {
	return w.ableAt != 0 && now.Sub(w.ableAt) < Silence
}

// refuses says that the other site answers, and none of its nodes has been able to take over for a while.
func (w *standbyWatch) refuses() bool {
	return w.unableSince != 0 && w.answeredAt.Sub(w.unableSince) >= UnableFor
}

// unable says that the other site would not take over now. The replica of a site that does not answer
// keeps aging, until the loss at a takeover would exceed maxLoss.
func (w *standbyWatch) unable(now cluster.Instant, maxLoss time.Duration) bool {
	silent := now.Sub(w.answeredAt)
	return w.refuses() || w.answeredAt != 0 && maxLoss > 0 && silent >= max(Silence, maxLoss-WritesFor)
}

// reliable says that the holder may begin to rely on the other site.
func (w *standbyWatch) reliable(now cluster.Instant) bool { return w.able(now) && !w.failed }

// OtherSiteUnable returns why the other site would not take over automatically, or "" if it would or
// has not said. recovering says that it is able again, but not yet for AbleAgainAfter.
func (a *Agent) OtherSiteUnable(now cluster.Instant) (why string, recovering bool) {
	w := &a.standby
	if w.refuses() {
		return w.whyNot, false
	}
	return "", w.failed && w.able(now)
}
