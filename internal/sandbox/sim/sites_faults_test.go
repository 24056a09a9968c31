package sim

import (
	"time"

	"github.com/hanode/hanode/cluster"
)

// nemesis lets places and lines fail, in bursts, with time between them for the ticket to arm.
func (p *pair) nemesis() {
	x := p.third
	if x.healed {
		return
	}
	x.res.Faults++
	d, w := x.between(100*time.Millisecond, 5*p.timeout), p.sites[x.rng.IntN(2)]
	switch x.rng.IntN(10) {
	case 0, 1:
		x.log(nil, "FAULT: %s loses its power for %v", siteNames[w.place().side], d)
		for _, h := range w.hosts {
			if !h.gone && (h.role == cluster.RoleNode || x.chance(2)) {
				w.crash(h, d+x.between(0, time.Second), !x.chance(4))
			}
		}
		if x.chance(3) {
			p.stopArbiter(x.between(0, d))
		}
	case 2:
		p.stopArbiter(d)
	case 3:
		p.stopArbiter(d / 20)
	case 4:
		p.dyingLine(w, d+p.timeout)
	case 5:
		p.spoil(endsAt(x.rng.IntN(3)), anywhere, d)
	case 6:
		p.spoil(endsAt(0), endsAt(1), 3*d)
	case 7:
		p.spoil(endsAt(w.place().side), endsAt(2), d)
	case 8:
		h := w.anyNode()
		p.spoil(func(end int) bool { return end == h.lineEnd() }, anywhere, d)
	case 9: // a node that speaks for its site from an old log
		w.anyNode().behind = w.t + int64(2*d)
	}
	if x.chance(3) || p.restless {
		x.after(x.between(2*p.timeout, 10*p.timeout), p.nemesis)
	} else {
		x.after(x.between(0, 2*p.timeout), p.nemesis)
	}
}

func endsAt(place int) func(end int) bool { return func(end int) bool { return end/perSite == place } }

func anywhere(int) bool { return true }

func (p *pair) stopArbiter(d time.Duration) {
	p.third.log(nil, "FAULT: the arbiter is off for %v", d)
	p.arbiter.up = false
	p.third.after(d, p.startArbiter)
}

// cutLines separates two places permanently. 0 and 1 are the sites, and 2 is the arbiter.
func (p *pair) cutLines(a, b int) {
	for i := range parties {
		for j := range parties {
			if i/perSite == a && j/perSite == b {
				p.lines[i][j].cut++
				p.lines[j][i].cut++
			}
		}
	}
}

// dyingLine cuts a site off, and lets the last answers to it arrive much later.
func (p *pair) dyingLine(w *world, d time.Duration) {
	for i := range perSite {
		late := &p.lines[arbiterEnd][w.place().side*perSite+i].late
		*late++
		p.third.after(time.Second, func() { *late = max(0, *late-1) })
	}
	p.third.after(time.Second, func() { p.spoil(endsAt(w.place().side), anywhere, d) })
}

// hush keeps the news of a takeover at h from the other parties, now and then.
func (p *pair) hush(h *host) {
	x, d := p.third, 6*p.timeout
	if x.healed || x.chance(2) {
		return
	}
	x.res.Faults++
	if o := h.w.anyNode(); o != h && x.chance(2) {
		o.behind = x.t + int64(d)
		p.spoil(func(end int) bool { return end == h.lineEnd() }, anywhere, d)
	} else {
		p.spoil(endsAt(h.w.place().side), anywhere, d)
	}
	if x.chance(3) {
		p.stopArbiter(time.Second)
	}
}

// spoil cuts or delays the lines between two sets of their ends, in one direction or in both.
func (p *pair) spoil(a, b func(end int) bool, d time.Duration) {
	x := p.third
	if x.healed {
		return
	}
	late, way := x.chance(4), x.rng.IntN(6)
	for i := range parties {
		for j := range parties {
			if i/perSite == j/perSite || !(a(i) && b(j) && way != 0 || a(j) && b(i) && way != 1) {
				continue
			}
			faults := &p.lines[i][j].cut
			if late {
				faults = &p.lines[i][j].late
			}
			*faults++
			x.after(d, func() { *faults = max(0, *faults-1) })
		}
	}
	x.log(nil, "FAULT: lines are bad for %v (late: %v)", d, late)
}

// respecSite changes site_timeout at one site.
func (w *world) respecSite(h *host) {
	timeout := w.place().timeout * time.Duration(1+w.rng.IntN(4)/3)
	for i := range w.specs.spec.Services {
		w.specs.spec.Services[i].SiteTimeout = timeout
	}
	w.order(h, w.specCommand(h.core.State().Spec.N))
}
