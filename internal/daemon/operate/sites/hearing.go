package sites

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/survey"
)

const (
	// inFlight is how long the last messages of a dead site may still arrive.
	inFlight = 500 * time.Millisecond
	// heartbeatGap is the longest time between two heartbeats of a site that runs, with a margin.
	heartbeatGap = 2 * time.Second
)

// heardBy names a node of this site that has heard another site since a command began; "": none has.
// A site that is too busy to answer, or that only one direction connects, still sends its heartbeats.
// If that site was heard just before, heardBy waits until the next heartbeat would have come.
func (b *Handlers) heardBy(ctx context.Context, other string, began time.Time) string {
	for {
		asked := time.Now()
		node, ago := lastHeard(b.surveyHere(ctx), other)
		heard := asked.Add(-ago) // never later than the truth
		if own := b.Sites.Visit(other).Heard; !own.IsZero() && (node == "" || own.After(heard)) {
			node, heard = b.Self, own
		}
		quiet := began.Add(inFlight + heartbeatGap)
		switch {
		case node != "" && heard.Sub(began) > inFlight:
			return node
		case node == "" || began.Sub(heard) > heartbeatGap || asked.After(quiet):
			return ""
		}
		select {
		case <-time.After(min(inFlight, time.Until(quiet)+time.Millisecond)):
		case <-ctx.Done():
			return node
		}
	}
}

// heardSince says whether any node of this site has heard another site since a command began.
func (b *Handlers) heardSince(other string, began time.Time) bool {
	return b.heardBy(context.Background(), other, began) != ""
}

// lastHeard names the node that has most recently heard a site, on a connection of either direction.
func lastHeard(s survey.Views, other string) (node string, ago time.Duration) {
	for _, by := range slices.Sorted(maps.Keys(s)) {
		note := func(heard api.Millis) {
			if heard >= 0 && (node == "" || heard.D() < ago) {
				node, ago = by, heard.D()
			}
		}
		for _, l := range s[by].Links {
			if l.Site == other {
				note(l.HeardMs)
			}
		}
		for _, sv := range s[by].Services {
			if sv.Lock != nil && (sv.Holder == other || sv.Other == other) {
				note(sv.Lock.PeerHeardMs)
			}
		}
	}
	return node, ago
}
