package uptime

import "cmp"

// Sample is what a node knows about one service at one moment.
type Sample struct {
	Service string
	State   State // never Mixed

	Node int   // Up: the node that serves it, or 0 if it runs everywhere
	Age  int64 // Up: how old the evidence is

	Failed    bool // Down: it has failed, and is not merely starting
	Elsewhere bool // Unknown: another site owns it
	Idle      bool // Unknown: the last known active node is not serving it, but a quorum out of reach may have chosen another

	Epoch   uint64
	Granted int64  // when the epoch began
	Move    uint64 // the decision behind the latest move
	Ready   int64  // how long the service was unavailable during that move; 0: not measured yet

	Requested bool // an operator requested that move
}

// Interval is the time between two observations.
const Interval = 250

const (
	maxPause     = 3000      // a longer time between two observations is unknown
	catchUp      = 3000      // after a gap, a node's information may be out of date for this long
	maxStartup   = 60_000    // a requested start that takes longer is an outage
	startedAfter = 1000      // a requested start has succeeded once the service has been up for this long
	moveSlack    = 1000      // the most by which observations overstate the outage of a move
	forgetDays   = 7         // how long the history of a deleted service is kept
	tidyEvery    = 3_600_000 // how often old periods are dropped
)

// track is the history of a service, and what is needed to continue it.
type track struct {
	Timeline
	last Sample // the latest one that was recorded
	at   int64  // up to when it was recorded; 0: nothing has been observed yet

	start *startup
	idle  *idleSpell
	moved *Period // the outage of the latest move, until its measured length is known
	move  uint64  // the latest move before the current outage
}

// startup is a requested start that has neither succeeded nor failed yet.
type startup struct {
	from         int64
	before, move uint64 // the latest move before it, and its own
	ready        int64  // when it was first seen to be ready in the log; 0: not yet
	up           int64  // since when it has been up without a break; 0: it is not up
	wasUp        bool
}

// idleSpell is a time without a quorum in which the service was not served in the epoch that this node knew.
type idleSpell struct {
	from, until int64
	epoch       uint64
}

// Tracker holds the histories of all services. The zero Tracker is empty. It is not safe for concurrent use.
type Tracker struct {
	tracks   map[string]*track
	observed int64 // the time of the latest observation
	complete bool  // it listed all services of the cluster
	lastGap  int64
	tidied   int64
	changes  uint64
}

func (t *Tracker) track(service string) *track {
	if t.tracks == nil {
		t.tracks = map[string]*track{}
	}
	if t.tracks[service] == nil {
		t.tracks[service] = new(track)
	}
	return t.tracks[service]
}

// Observe records the samples of one moment. complete says that the node has a quorum, so the samples list every service.
func (t *Tracker) Observe(now int64, samples []Sample, complete bool) {
	continuous := now >= t.observed && now-t.observed <= maxPause
	for _, s := range samples {
		k := t.track(s.Service)
		switch {
		case k.at == 0 && continuous && t.complete && len(k.Timeline) == 0: // it has just been created
			k.at, k.last = now, Sample{State: Stopped}
		case k.at == 0 || !continuous || now-k.at > maxStartup+maxPause:
			k.at, k.last, k.start, k.idle, k.moved, t.lastGap = now, Sample{}, nil, nil, nil, now
		}
		if s.State == Unknown && !s.Elsewhere {
			t.lastGap = now
			// When a node dies, other members may have received a later heartbeat than this one. That must not turn the failover into a gap.
			if complete && k.last.State == Up && now-k.at < maxPause {
				continue
			}
		}
		before := k.last.State
		if k.observe(now, s); k.last.State != before {
			t.changes++
		}
		if len(k.Timeline) > maxPeriods {
			k.shrink()
		}
	}
	t.observed, t.complete = now, complete
	if complete && (now < t.tidied || now-t.tidied > tidyEvery) {
		t.tidy(now, samples)
	}
}

func (k *track) observe(now int64, s Sample) {
	was, until := k.last, now
	k.followStart(now, s)
	switch {
	case s.State == Up:
		until = max(k.at, now-s.Age)
	case s.State == Down && was.State == Stopped && k.start != nil:
		return // a start that succeeds is not an outage
	case s.State == Down && was.State == Unknown && now-k.at < catchUp:
		return
	}
	state := between(was, s)
	if state != Unknown {
		k.change(k.at, until, Unknown, state)
	}
	k.resolveIdle(until, s)
	if s.State == Up {
		if state == Down && s.Move != k.move && len(k.Timeline) > 0 {
			k.moved = new(k.Timeline[min(k.after(until-1), len(k.Timeline)-1)])
		}
		k.move = s.Move
		k.applyMeasurement(s.Ready)
	} else {
		k.moved = nil
	}
	k.last, k.at = s, until
}

// followStart ends a requested start once its result is known, and turns a failed one into downtime.
func (k *track) followStart(now int64, s Sample) {
	if k.start == nil && k.last.State == Stopped && s.State != Stopped {
		k.start = &startup{from: k.at, before: k.last.Move, move: k.last.Move}
	}
	st := k.start
	if st == nil {
		return
	}
	if st.move == st.before {
		st.move = s.Move
	}
	if s.Move != st.before && s.Ready != 0 {
		st.ready = cmp.Or(st.ready, now)
	}
	if s.State == Up {
		st.up, st.wasUp = cmp.Or(st.up, now), true
	} else {
		st.up = 0
	}
	// The samples can miss the report of a failure. The log still shows that the service has moved, or that it had been ready.
	// While it has never been up, the heartbeat that says so may still arrive.
	moved, exited := s.Move != st.move, st.ready != 0 && now-st.ready >= catchUp
	failedOver := moved && !s.Requested
	failed := s.Failed || failedOver || !moved && exited && st.wasUp || now-st.from >= maxStartup
	switch {
	case s.State == Down && failed, s.State == Up && failedOver, s.State == Stopped && exited && !st.wasUp:
		k.change(st.from, k.at, Stopped, Down)
		k.change(st.from, k.at, Up, Down) // a program that exits at once can be sampled while it runs
		k.change(k.at, now, Unknown, Down)
		k.start = nil
	case moved && s.Requested && k.last.State == Stopped: // the start has not failed, and the outage of the move begins here
		k.change(k.at, now, Unknown, Stopped)
		k.start = nil
	case s.State == Stopped, s.State == Unknown, moved, s.State == Up && now-st.up >= startedAfter:
		k.start = nil
	}
}

// between is the state of the time between two samples. In doubt, it is not Up.
func between(a, b Sample) State {
	switch {
	case b.State == Down:
		return Down
	case a.State == Unknown || b.State == Unknown:
		return Unknown
	case a.State == Down:
		return Down
	case a.State == Stopped || b.State == Stopped:
		return Stopped
	case a.Node != b.Node:
		return Down
	}
	return Up
}

// resolveIdle decides what happened while there was no quorum. If no other epoch came in between, no other node can have served.
func (k *track) resolveIdle(now int64, s Sample) {
	switch idle := k.idle; {
	case s.Idle && (idle == nil || idle.epoch != s.Epoch):
		k.idle = &idleSpell{from: k.at, until: now, epoch: s.Epoch}
	case s.Idle:
		idle.until = now
	case idle == nil || s.State == Unknown:
	default:
		if s.State == Stopped || s.Epoch > idle.epoch+1 {
			now = idle.from
		} else if s.Epoch > idle.epoch && s.Granted < idle.until-moveSlack { // the next epoch began out of this node's sight
			now = s.Granted
		}
		k.change(idle.from, now, Unknown, Down)
		k.idle = nil
	}
}

// applyMeasurement gives the outage of a move the length that the new active node measured. Observations are up to an Interval
// too long at each end, and they miss the time that the old active node spent stopping the service.
func (k *track) applyMeasurement(ready int64) {
	p := k.moved
	if p == nil || ready == 0 {
		return
	}
	k.moved = nil
	if began := p.Until - ready; began < p.From {
		k.change(max(0, began), p.From, Up, Down)
	} else if began-p.From <= moveSlack {
		k.change(p.From, began, Down, Up)
	}
}

// tidy drops old periods, and the services that were deleted long ago.
func (t *Tracker) tidy(now int64, samples []Sample) {
	t.tidied = now
	exists := map[string]bool{}
	for _, s := range samples {
		exists[s.Service] = true
	}
	for name, k := range t.tracks {
		if k.shrink(); !exists[name] && len(k.Since(now-forgetDays*Day)) == 0 {
			delete(t.tracks, name)
		}
	}
}

// Fill copies periods from an earlier run, or from another node, into the gaps of a service's history.
func (t *Tracker) Fill(service string, other Timeline) {
	k, until := t.track(service), int64(lastTime)
	if k.at != 0 {
		until = k.at // the later time is this node's to observe
	}
	k.fill(other, until)
}

// Timeline returns the history of a service. It is valid until the next change of t.
func (t *Tracker) Timeline(service string) Timeline {
	if k := t.tracks[service]; k != nil {
		return k.Timeline
	}
	return nil
}

// DownSince returns when the current outage of a service began, or 0 if it is not known to be down.
func (t *Tracker) DownSince(service string, now int64) int64 {
	k := t.tracks[service]
	if k == nil || k.last.State != Down || now-k.at > maxPause {
		return 0
	}
	if rest := k.Since(k.at - 1); len(rest) > 0 && rest[0].State == Down {
		return rest[0].From
	}
	return 0
}

// ServedAgain returns when a service that went down at about the given time was next up for more than a moment, or 0.
func (t *Tracker) ServedAgain(service string, after int64) int64 {
	for _, p := range t.Timeline(service).Since(after) {
		if p.State == Up && p.From > after && p.Until-p.From >= catchUp {
			return p.From
		}
	}
	return 0
}

// Downtime returns the downtime of an outage that was observed between two times, which may each be a little off.
// It is 0 if the history has a gap there.
func (t *Tracker) Downtime(service string, from, until int64) int64 {
	line := t.Timeline(service)
	if sum := line.Sum(from, until); sum.Up+sum.Down+sum.Stopped < until-from-moveSlack {
		return 0
	}
	return line.Sum(from-moveSlack, until+moveSlack).Down
}

// Services lists the services that have a history, in no particular order.
func (t *Tracker) Services() (names []string) {
	for name := range t.tracks {
		names = append(names, name)
	}
	return names
}

// Settled returns the time up to which the observations have been recorded. The last second is still open.
func (t *Tracker) Settled(now int64) int64 {
	if now < t.observed || now-t.observed > maxPause {
		return now
	}
	return t.observed - moveSlack
}

// LastGap is the latest time at which this node could not observe a service of its site.
func (t *Tracker) LastGap() int64 { return t.lastGap }

// Changes counts how often a service has changed its state.
func (t *Tracker) Changes() uint64 { return t.changes }
