package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hanode/hanode/failover/alarm"
)

// Each class of alarms has places of its own, so that hundreds of services that fail keep no alarm about the cluster away. Who finds none is remembered, counted in the
// alarm MoreAlarms, and gets the next place that becomes free. An alarm without a place is not listed, and is sent only to the alerts of its service.

// The classes, the most important first.
const (
	ofCluster = iota // of a member, a link, an address, the cluster
	severe           // of services
	minor            // of services
)

// maxKnown bounds what is remembered beyond the places: some for each service.
const maxKnown = 4096

// reserved is how many alarms of each code get a place even if their class is full, so that one code cannot hide another.
const reserved = 8

func (a *Alarm) class() int {
	switch {
	case !a.Ends.OfService():
		return ofCluster
	case rank(a.Severity) == rank(alarm.Crit):
		return severe
	}
	return minor
}

// places counts the alarms that stand.
type places struct {
	taken  [minor + 1]int // how many of each class have a place
	ofCode map[string]int // the same by code
	left   int            // how many have none
	told   int            // of those, when MoreAlarms was raised last
}

func (p *places) room(s *standing) bool {
	return p.taken[s.class()] < MaxAlarms || p.ofCode[s.Code] < reserved
}

func (p *places) place(s *standing) {
	s.placed = true
	p.left--
	p.taken[s.class()]++
	if p.ofCode == nil {
		p.ofCode = map[string]int{}
	}
	p.ofCode[s.Code]++
}

// leave takes an alarm out of the counts.
func (p *places) leave(s *standing) {
	if s.placed {
		p.taken[s.class()]--
		p.ofCode[s.Code]--
	} else {
		p.left--
	}
	s.placed = false
}

// fill gives the free places to those who wait for one.
func (d *Desk) fill() {
	for d.left > 0 {
		var first *standing
		for _, s := range d.alarms {
			if !s.over && !s.placed && (first == nil || before(s, first) < 0) && d.room(s) {
				first = s
			}
		}
		if first == nil {
			return
		}
		d.place(first)
	}
}

// before orders alarms by importance, then by age.
func before(a, b *standing) int {
	return cmp.Or(cmp.Compare(a.class(), b.class()), a.Since.Compare(b.Since), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Object, b.Object))
}

// rest is the alarm about those without a place; false: all have one.
func (d *Desk) rest(node string) (alarm.Alarm, bool) {
	if d.left == 0 {
		return alarm.Alarm{}, false
	}
	codes, severity := map[string]int{}, alarm.Warn
	for _, s := range d.alarms {
		if !s.over && !s.placed {
			codes[s.Code]++
			if s.Severity == alarm.Crit {
				severity = alarm.Crit
			}
		}
	}
	var each []string
	for code, n := range codes {
		each = append(each, fmt.Sprintf("%d %s", n, code))
	}
	slices.Sort(each)
	return alarm.MoreAlarms.At(severity).Of(node, d.left, strings.Join(each, ", ")), true
}
