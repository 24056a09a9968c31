package verification

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/smallfile"
	"github.com/hanode/hanode/internal/daemon/peers"
	"github.com/hanode/hanode/internal/daemon/verify"
)

const (
	reportFile   = "verify-report.json"
	scheduleFile = "verify-schedule.json"

	peerTime = 900 * time.Millisecond // for the exchange of schedules and reports
	// settleTime passes after the start of the daemon or of the first service, so that a scheduled run does not report the start itself.
	settleTime = 10 * time.Minute
	recheck    = time.Hour // between scheduled runs while a failure has an alarm
)

// store keeps the last report of this node, and the schedule, which all nodes share. Neither is in the
// log: safety does not depend on them, and a report must be possible without a quorum.
type store struct {
	dir     string
	changed chan struct{}

	mu       sync.Mutex // held while a new schedule is saved. Readers do not take it, so the status does not wait for the disk.
	schedule atomic.Pointer[api.VerifySchedule]
}

func (s *store) open(dir string) {
	s.dir, s.changed = dir, make(chan struct{}, 1)
	saved := new(api.VerifySchedule)
	if !s.load(scheduleFile, saved) {
		saved = new(api.VerifySchedule) // another node's replaces it, or the next run does
	}
	s.schedule.Store(saved)
}

func (s *store) load(name string, into any) bool {
	b, err := os.ReadFile(filepath.Join(s.dir, name))
	return err == nil && json.Unmarshal(b, into) == nil
}

func (v *Verifier) save(name string, value any) {
	b, err := json.Marshal(value)
	if err == nil {
		err = smallfile.ReplaceSoon(filepath.Join(v.dir, name), b, 0o600)
	}
	if err != nil {
		v.Log.Warn("cannot save the result of a verification", "err", err)
	}
}

func (s *store) current() api.VerifySchedule { return *s.schedule.Load() }

// BlockingFailures returns the failures of the last verifications with which a failover would probably fail.
func (v *Verifier) BlockingFailures() []api.VerifyFinding {
	return slices.DeleteFunc(slices.Clone(v.current().Open), func(f api.VerifyFinding) bool { return !verify.EndsProtection(f) })
}

// MergeVerifySchedule keeps the later of two schedules, and returns it.
func (v *Verifier) MergeVerifySchedule(_ context.Context, other api.VerifySchedule) (*api.VerifySchedule, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	own := v.current()
	// If two nodes have made the same revision, all must keep the same one. The loser's next Recheck restores its failures.
	tie := slices.CompareFunc(other.Open, own.Open, func(a, b api.VerifyFinding) int { return cmp.Compare(a.Key(), b.Key()) })
	if cmp.Or(cmp.Compare(other.Revision, own.Revision), other.LastRun.Compare(own.LastRun.Time), tie) > 0 {
		v.schedule.Store(&other)
		v.save(scheduleFile, other)
		select {
		case v.changed <- struct{}{}:
		default:
		}
	}
	out := v.current()
	return &out, nil
}

// exchange leaves this node with the latest schedule of all reachable nodes, and gives them this node's. It reports whether any answered.
func (v *Verifier) exchange(ctx context.Context) (answered bool) {
	own := v.current()
	for _, other := range peers.AskNodes(ctx, v.Peers, peerTime, v.Peers.OtherNames(), func(ctx context.Context, c *api.Client) (*api.VerifySchedule, error) {
		return api.OpVerifySchedule.Get(ctx, c, own)
	}) {
		_, _ = v.MergeVerifySchedule(ctx, *other) // it cannot fail
		answered = true
	}
	return answered
}

// record stores a report, and updates the failures that have an alarm.
func (v *Verifier) record(ctx context.Context, r *api.VerifyReport, ignore []string) {
	if r.Service == "" {
		v.save(reportFile, r)
	}
	was := v.current()
	next := api.VerifySchedule{Revision: was.Revision + 1, LastRun: was.LastRun, Open: verify.StillOpen(was.Open, r, ignore)}
	if r.Scheduled {
		next.LastRun = r.At
	} else if slices.Equal(was.Open, next.Open) {
		return
	}
	_, _ = v.MergeVerifySchedule(ctx, next) // it cannot fail
	v.exchange(ctx)
}

// LastVerify returns the latest report of any reachable node.
func (v *Verifier) LastVerify(ctx context.Context, q api.StatusQuery) (*api.VerifyReport, error) {
	last := new(api.VerifyReport)
	if !v.load(reportFile, last) {
		last = new(api.VerifyReport)
	}
	if q.Local {
		return last, nil
	}
	for _, r := range peers.AskNodes(ctx, v.Peers, 2*peerTime, v.Peers.OtherNames(), func(ctx context.Context, c *api.Client) (*api.VerifyReport, error) {
		return api.OpLastVerify.Get(ctx, c, api.StatusQuery{Local: true})
	}) {
		if r.At.After(last.At.Time) {
			last = r
		}
	}
	return last, nil
}

// responsible reports whether this is the first reachable node that can verify. If two nodes both think so, the checks merely run twice.
func (v *Verifier) responsible() bool {
	c := v.Cluster.Snapshot()
	for _, m := range c.State().Members {
		if !m.Removed && m.Role == cluster.RoleNode && (m.No == c.Self() || c.Alive(m.No) && m.Level >= cluster.LevelMachines) {
			return m.No == c.Self()
		}
	}
	return false
}

// due reports whether a scheduled run should start. up is the time for which the daemon has had something to verify.
func due(s api.VerifySchedule, every, up time.Duration, now time.Time) bool {
	if len(s.Open) > 0 {
		every = min(every, recheck)
	}
	// A last run in the future was made with a wrong clock.
	return up >= min(every, settleTime) && now.Sub(s.LastRun.Time).Abs() >= every
}

// KeepVerifying runs the scheduled verifications until ctx ends. It calls alarms with the failures for which this node should have an alarm.
func (v *Verifier) KeepVerifying(ctx context.Context, alarms func([]api.VerifyFinding)) {
	for began, merged := time.Now(), false; ; {
		sp := v.spec()
		every := cmp.Or(sp.VerifyEvery, cluster.DefaultVerifyEvery)
		if len(sp.Services) == 0 && len(v.current().Open) == 0 { // the alarm of a deleted service still needs a run to clear it
			began = time.Now()
		}
		isDue := func() bool { return due(v.current(), every, time.Since(began), time.Now()) }
		if !merged && len(v.current().Open) > 0 {
			merged = v.exchange(ctx) // another node may have verified while this one was down
		}
		var open []api.VerifyFinding
		if v.responsible() {
			if isDue() {
				v.exchange(ctx)
			}
			if isDue() {
				if _, err := v.verify(ctx, "", true); err != nil && ctx.Err() == nil {
					v.Log.Warn("the scheduled verification failed", "err", err)
				}
			}
			open = v.current().Open
		}
		alarms(open)
		select {
		case <-ctx.Done():
			return
		case <-v.changed:
		case <-time.After(min(every/10, 10*time.Second)):
		}
	}
}
