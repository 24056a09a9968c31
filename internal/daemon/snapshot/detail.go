package snapshot

import (
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/plan"
)

// Detail is a snapshot with the core's evaluation of some services.
type Detail struct {
	*Snapshot
	view     plan.View
	services map[cluster.ServiceNo]evaluation
	shared   []Shared
}

type evaluation struct {
	look    decide.Look
	barred  string
	data    decide.Facts
	hasData bool
}

// TakeDetail is like Take, and also evaluates the services for which wanted returns true.
func TakeDetail(c *decide.Core, st *state.State, now cluster.Instant, wall time.Time, wanted func(service string) bool) *Detail {
	view := c.View(now, wall.UnixMilli()) // first, because it advances the core's time
	d := &Detail{Snapshot: Take(c, st, now, wall), view: *view, services: map[cluster.ServiceNo]evaluation{}, shared: SharedOf(c)}
	d.view.Group, d.view.Others = &st.Group, slices.Clone(view.Others)
	for i, other := range d.view.Others {
		if other.Facts != nil { // it points into the core
			facts := *other.Facts
			facts.Lock, facts.Reports = &st.Service(facts.No).Lock, maps.Clone(facts.Reports)
			d.view.Others[i].Facts = &facts
		}
	}
	for i := range st.Services {
		s := &st.Services[i]
		if !wanted(s.Name) {
			continue
		}
		if look, ok := c.Look(view, s.No); ok {
			look.Facts.Lock = &s.Lock
			data, hasData := c.Facts(s.No)
			d.services[s.No] = evaluation{look: look, barred: c.Barred(s.No), data: data, hasData: hasData}
		}
	}
	return d
}

// Unavailable returns the snapshot of a member that has stopped.
func Unavailable(why error) *Detail {
	st := new(state.State)
	return &Detail{Snapshot: &Snapshot{err: why, state: st}, view: plan.View{Group: &st.Group, Timing: st.Timing()}}
}

// View returns the input of package plan. Each call returns a new one, which the caller may modify.
func (d *Detail) View() *plan.View {
	view := d.view
	view.Members, view.Others = slices.Clone(view.Members), slices.Clone(view.Others)
	return &view
}

// Look returns the evaluation of a service, or false if the service does not exist or was not requested.
func (d *Detail) Look(no cluster.ServiceNo) (decide.Look, bool) {
	e, ok := d.services[no]
	e.look.Outlook.Reasons = slices.Clone(e.look.Outlook.Reasons) // the status edits this list
	return e.look, ok
}

// Barred returns why this node may not run a service that runs everywhere, or "".
func (d *Detail) Barred(no cluster.ServiceNo) string { return d.services[no].barred }

// Facts returns what the core last reported to the volume server of a service, or false if it has no data.
func (d *Detail) Facts(no cluster.ServiceNo) (decide.Facts, bool) {
	e := d.services[no]
	return e.data, e.hasData
}

// Shared lists the services that have two sites.
func (d *Detail) Shared() []Shared { return d.shared }
