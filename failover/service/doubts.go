package service

import (
	"maps"
	"slices"
	"strings"
)

// Doubt is a reason why this node cannot be sure to fence a service. While any node of a service has a doubt, the service is not shown as protected.
// A doubt neither stops the service nor prevents a failover.
type Doubt struct {
	Why    string // what was found
	Remedy string // what the operator should do

	// StaysReady keeps this node ready as a standby. Use it for a doubt that every node has, which would otherwise refuse all switchovers.
	StaysReady bool
	// HasAlarm says that another alarm reports the cause, so fence-unverified is not raised for it.
	HasAlarm bool
}

// SetDoubt records the doubt of one source, such as "gate" or "unit nginx", and replaces that source's previous one. It never blocks, so the loop may call it.
// The other members learn of it with the next Tend.
func (d *Needs) SetDoubt(source string, doubt Doubt) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, ok := d.doubts[source]; ok && old == doubt {
		return
	}
	if d.doubts == nil {
		d.doubts = map[string]Doubt{}
	}
	d.doubts[source], d.doubtsChanged = doubt, true
}

// ClearDoubt removes the doubt of a source, if it has one.
func (d *Needs) ClearDoubt(source string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.doubts[source]; ok {
		delete(d.doubts, source)
		d.doubtsChanged = true
	}
}

// Doubts returns the current doubts, ordered by source.
func (d *Needs) Doubts() []Doubt {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sortedDoubts()
}

func (d *Needs) sortedDoubts() (out []Doubt) {
	if len(d.doubts) == 0 {
		return nil
	}
	for _, source := range slices.Sorted(maps.Keys(d.doubts)) {
		out = append(out, d.doubts[source])
	}
	return out
}

// doubtForTakeover is the reason why doubts keep this node from being a ready standby, or "". Called with mu held.
func (d *Needs) doubtForTakeover() string {
	why, _ := JoinDoubts(slices.DeleteFunc(d.sortedDoubts(), func(x Doubt) bool { return x.StaysReady }))
	return why
}

// takeDoubtsChanged reports whether the doubts have changed since the last call.
func (d *Needs) takeDoubtsChanged() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := d.doubtsChanged
	d.doubtsChanged = false
	return changed
}

// JoinDoubts combines doubts into one reason and one remedy.
func JoinDoubts(doubts []Doubt) (why, remedy string) {
	var whys, remedies []string
	for _, x := range doubts {
		whys = append(whys, x.Why)
		if x.Remedy != "" && !slices.Contains(remedies, x.Remedy) {
			remedies = append(remedies, x.Remedy)
		}
	}
	return strings.Join(whys, "; "), strings.Join(remedies, "; ")
}
