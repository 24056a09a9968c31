package resync

import (
	"context"
	"sync"
	"time"
)

// pace limits how fast the workers of a source read.
type pace struct {
	rate func() int64 // as in SourceOptions
	busy func() bool

	mu       sync.Mutex
	next     time.Time // when the next read may begin
	nextRate int64     // the rate from which next was computed
}

// busyMost bounds how long content of a MiB makes way for applications, so that a resync ends under any load.
const busyMost = 20 * time.Millisecond

// rateCheck is how often a waiting worker checks for a new rate. At a low rate, one read can wait for many minutes.
const rateCheck = time.Second

func (p *pace) currentRate() int64 {
	if p.rate == nil {
		return 0
	}
	return p.rate()
}

// reserve returns when a read may begin. A new rate cancels all earlier reservations.
func (p *pace) reserve(bytes int, rate int64) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); p.next.Before(now) || rate != p.nextRate {
		p.next, p.nextRate = now, rate
	}
	at := p.next
	p.next = at.Add(time.Duration(float64(bytes) / float64(rate) * float64(time.Second)))
	return at
}

// wait returns when a read of this size may begin.
func (p *pace) wait(ctx context.Context, bytes int) error {
	for rate := p.currentRate(); rate > 0; rate = p.currentRate() {
		at := p.reserve(bytes, rate)
		for p.currentRate() == rate {
			left := time.Until(at)
			if err := sleep(ctx, min(left, rateCheck)); err != nil || left <= rateCheck {
				return err
			}
		}
	}
	if p.busy == nil {
		return nil
	}
	for most := busyMost * time.Duration(bytes) >> 20; most > 0 && p.busy(); most -= 2 * time.Millisecond {
		if err := sleep(ctx, min(most, 2*time.Millisecond)); err != nil {
			return err
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
