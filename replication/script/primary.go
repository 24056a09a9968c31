package script

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

// answerValid limits both the wait for a standby's answer and its use.
const answerValid = 1500 * time.Millisecond

// stalled is how long commits may wait without any of them returning.
const stalled = 2 * time.Second

// serving is the state of a primary.
type serving struct {
	waits     native.Waits
	waitsAt   time.Time
	pending   string // see status
	pendingAt time.Time
	position  native.Position // of the last sample
	sawIdle   bool            // the last sample that the caller has judged was idle
	restarted bool            // it was promoted from the state idle, and no sample has said so yet
	standbys  cluster.MemberSet

	asking  sync.Mutex
	answers [cluster.MaxMembers + 1]answer
}

type answer struct {
	native.Peer
	plausible bool // since it began to follow, a later sample of the primary has included its position
	arrivedAt time.Time
	at        time.Time // when the question was sent that Peer answers
	askedAt   time.Time
	askedFor  native.Position // of the primary
	pending   bool
}

// observePrimary adds the standbys to a sample, and asks them again.
func (d *Driver) observePrimary(ctx context.Context, s status, out *native.Sample) {
	if s.position < d.position { // its log was reset
		d.restarted = true
		d.update(func() { d.own.Run = rand.Text() })
	}
	out.Restarted, d.restarted, d.position = d.restarted, false, s.position
	out.Overridden = s.waits != "" && s.waits != d.wantsWaits()
	if s.pending == "" || s.pending != d.pending || d.pendingAt.Before(d.waitsAt) {
		d.pending, d.pendingAt = s.pending, time.Now()
	} else if time.Since(d.pendingAt) >= stalled { // the positions do not show an acknowledgment that was lost
		out.Lost = d.waits.Members
	}
	d.asking.Lock()
	defer d.asking.Unlock()
	for _, n := range d.standbys.List() {
		a := &d.answers[n]
		follows, older := a.Follows != "" && a.Follows == d.own.Run, a.arrivedAt.Before(s.at)
		ahead := follows && older && a.Position > s.position // so its position is from another history
		if a.plausible = follows && !ahead && (a.plausible || older); time.Since(a.at) > answerValid {
			a.plausible = false
		} else if a.Restarted || ahead {
			out.Lost = out.Lost.With(n)
		} else if a.plausible {
			out.Standbys = append(out.Standbys, native.Standby{Member: n, Position: min(a.Position, s.position), Applied: min(a.Applied, s.position), Streaming: true})
		}
		if !a.pending && (time.Since(a.askedAt) >= statusEvery || a.askedAt.Before(d.waitsAt) || s.position > a.askedFor) {
			a.pending, a.askedAt, a.askedFor = true, time.Now(), s.position
			go d.ask(ctx, n)
		}
	}
}

func (d *Driver) wantsWaits() string {
	if d.waits.Members != 0 || d.waits.Blocked {
		return "yes"
	}
	return "no"
}

func (d *Driver) ask(ctx context.Context, n cluster.MemberNo) {
	ctx, cancel := context.WithTimeout(ctx, answerValid)
	defer cancel()
	p, err := d.Ask(ctx, n)
	d.asking.Lock()
	defer d.asking.Unlock()
	a := &d.answers[n]
	if a.pending = false; err == nil {
		a.Peer, a.at, a.arrivedAt = p, a.askedAt, time.Now()
	}
}

// Promote makes the server a primary whose first commit waits as requested. The script may need several calls for that.
func (d *Driver) Promote(ctx context.Context, _ cluster.MemberSet) error {
	s, err := d.status(ctx, 0)
	if err != nil || s.state == statePrimary {
		return err
	}
	if s.idle() && !d.sawIdle {
		return errors.New("the database has just restarted") // the next sample lets the caller judge that
	}
	d.restarted = d.restarted || s.idle()
	d.update(func() { d.own.Run, d.own.Tenure, d.own.Follows = rand.Text(), 0, "" })
	if err := d.WaitFor(ctx, d.waits); err != nil {
		return err
	}
	d.position = 0
	return d.act(ctx, actionTimeout, "promote", s.state, d.wantsWaits())
}

// Serve records that the data is a primary's, and announces the tenure to the standbys.
func (d *Driver) Serve(_ context.Context, tenure cluster.Epoch, standbys cluster.MemberSet) error {
	if d.standbys = standbys; d.standby {
		if err := d.mark(false); err != nil {
			return err
		}
	}
	if d.own.Run == "" {
		return errors.New("the database has accepted writes before it was promoted; its start command must start it read-only")
	}
	d.update(func() { d.own.Tenure = tenure })
	return nil
}

// WaitFor makes commits wait for these standbys.
func (d *Driver) WaitFor(ctx context.Context, w native.Waits) error {
	d.waits, d.waitsAt = w, time.Now()
	if s, err := d.status(ctx, statusEvery); err != nil && s.state == "" {
		return err // it is still starting, and Promote repeats this
	}
	if w.Blocked {
		return d.act(ctx, statusTimeout, "block")
	}
	var hosts []string
	for _, n := range w.Members.List() {
		addresses := d.Hosts(n)
		if len(addresses) == 0 {
			return d.act(ctx, statusTimeout, "block") // the node is being removed
		}
		hosts = append(hosts, addresses[0])
	}
	return d.act(ctx, statusTimeout, "wait", hosts...)
}

// Barrier returns a position after which every commit waits. The action wait has taken effect when it returns.
//
// It returns 0 until the standbys have answered since then. One that restarts after such an answer finds itself in Peer.Counted.
func (d *Driver) Barrier(ctx context.Context) (native.Position, error) {
	s, err := d.status(ctx, statusEvery)
	if err != nil || s.state != statePrimary || s.waits == "no" {
		return 0, err
	}
	d.asking.Lock()
	defer d.asking.Unlock()
	for _, n := range d.waits.Members.List() {
		if a := &d.answers[n]; a.at.Before(d.waitsAt) || a.Follows != d.own.Run {
			return 0, nil
		}
	}
	return s.position, nil
}
