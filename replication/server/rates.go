package server

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
)

// ratesOver is the time over which the rates of writes and of a line are taken.
const ratesOver = 3 * time.Second

// rates is how quickly the service writes, and a copy at another site takes it.
type rates struct {
	since          time.Time
	written, lacks int64 // bytes, as of since
	write, line    int64 // bytes/s before since
}

// note takes how many bytes were written in all, and how many of them the copy lacks.
func (r *rates) note(now time.Time, written, lacks int64) {
	took := now.Sub(r.since)
	if took < ratesOver {
		return
	}
	if more := written - r.written; !r.since.IsZero() {
		r.write = int64(float64(more) / took.Seconds())
		r.line = int64(float64(max(more-(lacks-r.lacks), 0)) / took.Seconds())
	}
	r.since, r.written, r.lacks = now, written, lacks
}

// SlowLine continues a sentence about a copy that takes less than is written; "": it keeps up.
func SlowLine(c *cluster.Copy) string {
	if !c.Connected || c.LineRate>>10 >= c.WriteRate>>10 {
		return ""
	}
	return fmt.Sprintf("; the WAN link is too slow: the service writes %s/s, but the link transfers %s/s", human.Bytes(c.WriteRate), human.Bytes(c.LineRate))
}
