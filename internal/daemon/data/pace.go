package data

import (
	"time"

	"github.com/hanode/hanode/replication/server"
)

// paceOver is over how long the throughput is taken.
const paceOver = 10 * time.Second

// pace is how much is written, from what the volume server has counted at each look.
type pace []paceMark

type paceMark struct {
	at      time.Time
	volumes []server.Volume
}

func (p *pace) note(now time.Time, volumes []server.Volume) {
	if k := len(*p); k > 0 {
		before := (*p)[k-1].volumes
		anew := len(before) != len(volumes)
		for i := range volumes {
			anew = anew || volumes[i].Ops < before[i].Ops // another server counts from zero
		}
		if anew {
			*p = nil
		}
	}
	for len(*p) > 1 && now.Sub((*p)[1].at) >= paceOver {
		*p = (*p)[1:]
	}
	*p = append(*p, paceMark{now, volumes})
}

// of is what a volume has taken each second.
func (p pace) of(i int) (bytes, operations int64) {
	if len(p) < 2 || i >= len(p[0].volumes) {
		return 0, 0
	}
	first, last := p[0], p[len(p)-1]
	took := last.at.Sub(first.at).Seconds()
	if took <= 0 {
		return 0, 0
	}
	a, b := &first.volumes[i], &last.volumes[i]
	return int64(float64(b.WriteBytes-a.WriteBytes)/took + .5), int64(float64(b.Ops-a.Ops)/took + .5)
}

// Rate is the throughput of a volume here.
func (v *Copy) Rate(i int) (bytes, operations int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.pace.of(i)
}
