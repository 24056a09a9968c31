package sim

import (
	"slices"
	"time"

	"github.com/hanode/hanode/cluster/state"
)

// lame is a third phase: for as long as it lasts one member hears no datagrams, as behind a wrong firewall rule or a mistyped address, and in every other run
// nobody can open a connection to it either. It is heard itself. An operator, who knows of nothing, goes on moving services. In the end each service that another
// member could serve must be served.
func (w *world) lame() {
	h := w.pick()
	h.deaf, h.shut = true, w.chance(2)
	w.log(h, "---- no longer receives datagrams; connections to it: %v ----", !h.shut)
	for d := time.Duration(0); d < w.o.Lame/2; d += w.o.Lame / 6 {
		w.after(d, func() {
			if l := w.leader(); l != nil {
				for i := range l.core.State().Services {
					w.switchover(&l.core.State().Services[i])
				}
			}
		})
	}
	term := w.raft.term
	w.run(w.t + int64(w.o.Lame))
	w.res.Leaders = int(w.raft.term - term)
	well := 0
	for _, v := range w.raft.voters {
		if v != h.i {
			well++
		}
	}
	if !w.majority(well) {
		return
	}
	why := w.unserved(h)
	for end := w.t + int64(closes); why != "" && w.t < end; why = w.unserved(h) { // a service may be on its way just now
		w.run(w.t + int64(100*time.Millisecond))
	}
	if why != "" {
		w.fail("liveness: while %s receives nothing, %s", h.name, why)
	}
}

// closes is how long a service may be served by nobody because its last holder cannot stop it.
const closes = 5 * time.Second

// unserved says what is amiss while one member hears nothing; "": nothing.
func (w *world) unserved(h *host) string {
	l := w.leader()
	if l == nil {
		return "there is no leader"
	}
	for i := range l.core.State().Services {
		s := &l.core.State().Services[i]
		if !s.Stopped && w.servable(l, s, h) && !w.served(s) {
			return s.Name + " has no active node: " + l.why(s.No)
		}
	}
	return ""
}

// served says whether a service runs anywhere.
func (w *world) served(s *state.Service) bool {
	for _, h := range w.hosts {
		for _, g := range h.gates {
			if g.no == s.No && g.until > w.t {
				return true
			}
		}
	}
	return false
}

// servable says whether another member than one may serve a service.
func (w *world) servable(l *host, s *state.Service, not *host) bool {
	spec := l.core.State().Compiled().Service(s.Name)
	return spec != nil && slices.ContainsFunc(w.hosts, func(h *host) bool {
		return h != not && !h.gone && slices.Contains(spec.Nodes, h.name) && (!s.Lock.Data || s.Lock.InSync.Has(no(h.i)))
	})
}
