package uptime

import "testing"

const start = 20_000 * Day

// watcher feeds a Tracker with the samples of one service.
type watcher struct {
	Tracker
	now int64
}

func (w *watcher) sees(s Sample, ms int64) {
	s.Service = "db"
	for end := w.now + ms; w.now < end; w.now += Interval {
		w.Observe(start+w.now, []Sample{s}, s.State != Unknown)
	}
}

var (
	onA     = Sample{State: Up, Node: 1, Epoch: 1, Move: 1}
	onB     = Sample{State: Up, Node: 2, Epoch: 2, Move: 2}
	down    = Sample{State: Down, Epoch: 1, Move: 1}
	stopped = Sample{State: Stopped}
	idle    = Sample{Idle: true, Epoch: 1}
)

func with(s Sample, change func(*Sample)) Sample {
	change(&s)
	return s
}

func TestWhatCountsAsDowntime(t *testing.T) {
	type step struct {
		Sample
		ms int64
	}
	measured := func(ms int64) Sample { return with(onB, func(s *Sample) { s.Ready = ms }) }
	granted := func(epoch uint64, at int64) Sample {
		return with(onB, func(s *Sample) { s.Epoch, s.Granted = epoch, start+at })
	}
	for name, c := range map[string]struct {
		steps                       []step
		down, stopped, unknown, out int64
	}{
		"an outage includes both uncertain edges":      {[]step{{down, 2000}, {onA, 1000}}, 2250, 0, 0, 1},
		"an outage begins at the last heartbeat":       {[]step{{with(onA, func(s *Sample) { s.Age = 250 }), 250}, {with(onA, func(s *Sample) { s.Age = 500 }), 250}, {down, 500}, {onA, 1000}}, 1250, 0, 0, 1},
		"a move between two samples is an outage":      {[]step{{onB, 1000}}, 250, 0, 0, 1},
		"a move has its measured length":               {[]step{{onB, 500}, {measured(30), 500}}, 30, 0, 0, 1},
		"a slow stop is part of the move":              {[]step{{measured(4000), 1000}}, 4000, 0, 0, 1},
		"a measurement does not hide earlier failures": {[]step{{down, 5000}, {measured(30), 1000}}, 5250, 0, 0, 1},
		"a stop and a start are not an outage":         {[]step{{with(stopped, func(s *Sample) { s.Move = 1 }), 2000}, {down, 5000}, {measured(5000), 1000}}, 0, 7250, 0, 0},
		"a start that fails is an outage":              {[]step{{stopped, 1000}, {down, 1000}, {with(down, func(s *Sample) { s.Failed = true }), 1000}, {onA, 1000}}, 2250, 1000, 0, 1},
		"a late heartbeat does not fail a start":       {[]step{{stopped, 1000}, {with(down, func(s *Sample) { s.Ready = 5 }), 9000}, {onA, 1000}}, 0, 10_250, 0, 0},
		"a start that hangs is an outage":              {[]step{{stopped, 1000}, {down, 70_000}, {onA, 1000}}, 70_250, 1000, 0, 1},
		"time without a quorum is unknown":             {[]step{{Sample{}, 5000}, {onA, 1000}}, 0, 0, 5250, 0},
		"a node that is catching up records no outage": {[]step{{Sample{}, 5000}, {down, 2000}, {onB, 1000}}, 0, 0, 7250, 0},
		"nobody served if no epoch came in between":    {[]step{{idle, 8000}, {down, 1000}, {granted(2, 18_500), 1000}}, 9250, 0, 0, 1},
		"the next epoch began out of sight":            {[]step{{idle, 8000}, {granted(2, 12_000), 1000}}, 2250, 0, 6000, 1},
		"several epochs passed out of sight":           {[]step{{idle, 8000}, {granted(3, 17_900), 1000}}, 0, 0, 8250, 0},
	} {
		w := new(watcher)
		w.sees(onA, 10_000)
		for _, s := range c.steps {
			w.sees(s.Sample, s.ms)
		}
		got := w.Timeline("db").Sum(0, lastTime)
		unknown := w.now - Interval - got.Up - got.Down - got.Stopped
		if got.Down != c.down || got.Stopped != c.stopped || unknown != c.unknown || got.Outages != c.out {
			t.Errorf("%s: %+v with %d unknown", name, got, unknown)
		}
	}
}

func TestAPausedDaemonRecordsNothingAndCopiesTheGap(t *testing.T) {
	var paused, other watcher
	paused.sees(onA, 1000)
	paused.now += 60_000
	paused.sees(onB, 1000)
	if got := paused.Timeline("db").Sum(0, lastTime); got != (Totals{Up: 1500}) || paused.LastGap() != start+61_000 {
		t.Fatalf("%+v, last gap at %d", got, paused.LastGap()-start)
	}
	other.sees(stopped, 500) // it contradicts what the paused node saw
	other.sees(onA, 500)
	other.sees(down, 2000)
	other.sees(onB, 100_000)
	paused.Fill("db", other.Timeline("db"))
	paused.sees(down, 1000) // the other node's clock is ahead, and its future must not cover this
	if got := paused.Timeline("db").Sum(0, lastTime); got != (Totals{Up: 59_500, Down: 3250, Outages: 2, Longest: 2250}) {
		t.Errorf("%+v", got)
	}
}

func TestTheFirstStartOfANewServiceIsNotAnOutage(t *testing.T) {
	w := &watcher{now: Interval}
	w.Observe(start, nil, true)
	w.sees(down, 5000)
	w.sees(onA, 1000)
	if got := w.Timeline("db").Sum(0, lastTime); got != (Totals{Up: 750, Stopped: 5000}) {
		t.Errorf("%+v", got)
	}
}

func TestADeletedServiceIsForgottenAfterAWeek(t *testing.T) {
	w := new(watcher)
	w.sees(onA, 1000)
	w.Observe(start+6*Day, nil, true)
	if w.Observe(start+8*Day, nil, false); len(w.Timeline("db")) == 0 {
		t.Fatal("the history was dropped after six days, or without a quorum")
	}
	if w.Observe(start+8*Day, nil, true); len(w.Services()) != 0 {
		t.Errorf("%v is still kept", w.Services())
	}
}

func TestAFailoverCountsAlthoughAnotherMemberHadALaterHeartbeat(t *testing.T) {
	for indirect, want := range map[int64]Totals{
		Interval: {Up: 1500, Down: 1500, Outages: 1, Longest: 1500},
		10_000:   {Up: 1500}, // a partition
	} {
		w := new(watcher)
		w.sees(onA, 1000)
		for end := w.now + indirect; w.now < end; w.now += Interval {
			w.Observe(start+w.now, []Sample{{Service: "db", Epoch: 1, Move: 1}}, true)
		}
		w.sees(down, 1000)
		w.sees(onB, 1000)
		if got := w.Timeline("db").Sum(0, lastTime); got != want {
			t.Errorf("reachable only by others for %d ms: %+v", indirect, got)
		}
	}
}

// A node may report a failure so briefly that no sample has it.
func TestAFailedStartIsAnOutageEvenIfTheSamplesMissTheFailure(t *testing.T) {
	moved := with(down, func(s *Sample) { s.Move = 2 })
	exited := with(down, func(s *Sample) { s.Ready = 5 })
	failed := with(down, func(s *Sample) { s.Failed = true })
	for name, c := range map[string]struct {
		up      int64 // how long the service is up after its start
		then    Sample
		stopped int64
	}{
		"it fails over":               {0, moved, 750},
		"it exits once it is ready":   {0, exited, 750},
		"it is up for a moment":       {250, exited, 750},
		"it fails after a good start": {10_000, failed, 3000},
		"it is up, then fails over":   {250, moved, 750},
		"it is up on the next node":   {0, onB, 1000},
		"it is switched over at once": {250, with(moved, func(s *Sample) { s.Requested = true }), 3000},
		"it moves before it is up":    {0, with(moved, func(s *Sample) { s.Requested = true }), 3000},
		"it is stopped as it starts":  {0, down, 11_000},
	} {
		w := new(watcher)
		w.sees(stopped, 1000)
		w.sees(down, 2000)
		w.sees(onA, c.up)
		w.sees(c.then, 8000)
		w.sees(stopped, Interval)
		if got := w.Timeline("db").Sum(0, lastTime); got.Stopped != c.stopped {
			t.Errorf("%s: %+v, want %d stopped", name, got, c.stopped)
		}
	}
}

func TestAStartThatIsUpOnlyForMomentsIsOneOutage(t *testing.T) {
	w := new(watcher)
	w.sees(stopped, 1000)
	for range 4 {
		w.sees(onA, 500)
		w.sees(down, 500)
	}
	w.sees(with(down, func(s *Sample) { s.Failed = true }), 1000)
	if got, want := w.Timeline("db").Sum(0, lastTime), (Totals{Down: 5000, Stopped: 750, Outages: 1, Longest: 5000}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
