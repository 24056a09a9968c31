package convert

import (
	"fmt"
	"math"
	"time"

	"github.com/hanode/hanode/cluster"
)

// Detection describes how the original cluster treats an unreachable node.
type Detection struct {
	After     time.Duration // from the node's last message until it counts as failed
	Tolerates time.Duration // the longest network interruption that never causes a failover
	Source    string        // a sentence that states After, and where it comes from
}

// longestLease is the upper limit of the spec key lease.
const longestLease = time.Minute

// Convert returns a cluster block with which hanode acts no sooner than the original, and the report about it.
//
// An interruption can begin just before one renewal and end just after another, so a lease survives its duration less two renewal intervals.
func (d Detection) Convert() (block string, kind Kind, how string) {
	const step = 100 * time.Millisecond
	normal, _ := cluster.Profile("normal") // it exists, and needs nothing of a machine
	renewals := normal.TTL / normal.Renew
	needed := max(normal.TTL, d.After, d.Tolerates/(renewals-2)*renewals)
	lease := min((needed + step - 1).Truncate(step), longestLease)
	value := fmt.Sprintf(`"%gs"`, float64(lease/step)/10)

	kind, advice := Otherwise, "For a faster failover, shorten the lease or remove the cluster block"
	if needed > lease {
		kind, advice = Missing, "This is the longest possible lease, so hanode can act sooner than the original cluster"
	}
	block = fmt.Sprintf("# %s.\ncluster {\nprofile = %q\nlease = %s\n}\n", d.Source, normal.Profile, value)
	return block, kind, fmt.Sprintf("%s. With lease = %s, hanode tolerates a network interruption of %v, and takes over %v after a node's last heartbeat. %s",
		d.Source, value, (lease * (renewals - 2) / renewals).Truncate(step), cluster.Wait(lease).Round(step), advice)
}

// detection is VRRP's master down timer: a number of advertisement intervals, and a skew of up to one more that depends on the priority.
func (i *instance) detection() Detection {
	seconds := i.interval
	if !i.third {
		seconds = math.Ceil(seconds) // version 2 has whole seconds
	}
	interval, adverts := time.Duration(seconds*float64(time.Second)).Round(time.Millisecond), time.Duration(i.adverts)
	after := (adverts + 1) * interval
	return Detection{after, (adverts - 1) * interval, fmt.Sprintf("keepalived takes over at most %v after the last advertisement", after)}
}

// timing writes the cluster block. All services have the same lease, so it must suit every instance.
func (w *writer) timing() {
	var slowest *instance
	var tolerates time.Duration
	for _, n := range w.nodes {
		for _, i := range n.instances {
			if slowest == nil || i.detection().After > slowest.detection().After {
				slowest = i
			}
			tolerates = max(tolerates, i.detection().Tolerates)
		}
	}
	if slowest == nil {
		return
	}
	d := slowest.detection()
	d.Tolerates = tolerates
	block, kind, how := d.Convert()
	w.text.WriteString(block)
	w.tell(slowest.at, kind, "failure detection", how)
}
