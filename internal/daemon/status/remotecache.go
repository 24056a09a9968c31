package status

import (
	"context"
	"sync"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Status never depends on the WAN link. It starts a survey of both sites, waits briefly for it, and
// otherwise uses the previous one. A local status always uses the previous one.

// surveyWait is how long after the start of a survey a status still waits for its result.
const surveyWait = 900 * time.Millisecond

// surveyPeriod is the interval of background surveys. It grows with their size, which bounds their
// share of the WAN link and of the CPU.
func surveyPeriod(services int) time.Duration {
	return 5*time.Second + time.Duration(services)*100*time.Millisecond
}

// siteSurvey is one survey of both sites. Its result may be read after done is closed.
type siteSurvey struct {
	began  time.Time
	done   chan struct{}
	result *api.SiteStatus
	ended  time.Time
}

// surveyCache runs one survey at a time and keeps the last result.
type surveyCache struct {
	mu            sync.Mutex
	survey        func(context.Context) *api.SiteStatus
	running, last *siteSurvey
}

// SurveySitesWith sets the function that asks the nodes of both sites. It has to bound its own time.
func (b *Reporter) SurveySitesWith(survey func(context.Context) *api.SiteStatus) {
	b.surveys.mu.Lock()
	defer b.surveys.mu.Unlock()
	b.surveys.survey = survey
}

// start returns the survey in progress, and starts one if there is none.
func (c *surveyCache) start() *siteSurvey {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		return c.running
	}
	s, survey := &siteSurvey{began: time.Now(), done: make(chan struct{})}, c.survey
	c.running = s
	go func() {
		defer close(s.done)
		if survey != nil {
			s.result = survey(context.Background()) // shared by all callers, so none of them may cancel it
		}
		s.ended = time.Now()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running, c.last = nil, s
	}()
	return s
}

// await waits until the survey has ended or is older than limit.
func (s *siteSurvey) await(ctx context.Context, limit time.Duration) {
	t := time.NewTimer(limit - time.Since(s.began))
	defer t.Stop()
	select {
	case <-s.done:
	case <-t.C:
	case <-ctx.Done():
	}
}

// refresh waits for a survey that began after this call.
func (c *surveyCache) refresh(ctx context.Context) {
	for asked := time.Now(); ctx.Err() == nil; {
		s := c.start()
		select {
		case <-s.done:
		case <-ctx.Done():
		}
		if !s.began.Before(asked) {
			return
		}
	}
}

// current returns the last result and its age. The result is nil if it is too old to be evidence.
func (c *surveyCache) current(now time.Time) (*api.SiteStatus, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil || c.last.result == nil {
		return nil, 0
	}
	age := now.Sub(c.last.ended)
	if age > 3*surveyPeriod(len(c.last.result.Services)) {
		return nil, 0
	}
	return c.last.result, age
}

// Surveyed returns a service as the last survey found it. The result is empty if no survey is current.
func (b *Reporter) Surveyed(service string) api.SiteService {
	if st, _ := b.surveys.current(time.Now()); st != nil {
		for i := range st.Services {
			if st.Services[i].Name == service {
				return st.Services[i]
			}
		}
	}
	return api.SiteService{}
}

// WatchSites returns the state of both sites for alarms, and surveys them when that is due. While a
// service is down every call does so, so that a short outage does not look like a long one.
// The result must not be changed; nil: there is none.
func (b *Reporter) WatchSites(ctx context.Context) *api.SiteStatus {
	st, age := b.surveys.current(time.Now())
	due := st == nil || age >= surveyPeriod(len(st.Services))
	for i := 0; !due && i < len(st.Services); i++ {
		due = isDown(&st.Services[i])
	}
	if due {
		b.surveys.refresh(ctx)
		st, _ = b.surveys.current(time.Now())
	}
	return st
}
