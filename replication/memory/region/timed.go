package region

import "time"

// Point marks a point at which the region is consistent, and creates a timed checkpoint if one is due. Otherwise it takes about
// a nanosecond. See Options.Points.
func (r *Region) Point() {
	if r.due.Load() && r.due.CompareAndSwap(true, false) {
		r.timed()
	}
}

func (r *Region) timer(every time.Duration) {
	t := time.NewTicker(max(every, time.Millisecond))
	defer t.Stop()
	for {
		select {
		case <-r.stop:
			return
		case <-r.app.done:
			return
		case <-t.C:
		}
		if role, _ := r.app.Role(); role != Active {
			continue
		}
		if r.opt.Points {
			r.due.Store(true)
		} else {
			r.timed()
		}
	}
}

// last makes a timed checkpoint before its time: the service is about to move.
func (r *Region) last() {
	switch {
	case !r.clock.Load():
	case r.opt.Points:
		r.due.Store(true)
	default:
		r.timed()
	}
}

func (r *Region) timed() {
	h, err := r.app.begin(false, r)
	if err == nil {
		if r.opt.Points {
			r.app.wg.Go(func() { r.report(h) })
			return
		}
		r.report(h)
		return
	}
	if r.opt.OnError != nil {
		r.opt.OnError(err)
	}
}

func (r *Region) report(h *Handle) {
	if _, err := h.Wait(); err != nil && r.opt.OnError != nil {
		r.opt.OnError(err)
	}
}
