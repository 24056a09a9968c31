// Package availability keeps the 90-day history of each service on a node, and answers questions about it.
//
// Every node observes every service of its site, and stores the result in its data directory. It asks the other nodes only for the time
// that it could not observe. The rules are in failover/uptime. Observing never waits for the disk or the network.
package availability

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/failover/uptime"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/rt"
	"github.com/hanode/hanode/internal/base/smallfile"
)

const (
	fileName  = "availability.json"
	tendEvery = 2 * time.Second
	saveEvery = time.Minute
	// saveChanges is how often the file is written while services change their state.
	saveChanges = 10 * time.Second
	// askAfterGap is how long other nodes are asked about a gap. They may record its end a minute late.
	askAfterGap = 90 * time.Second
	askWithin   = 5 * time.Second
	askAtOnce   = 50 // services, so that a response stays below api.MaxLine
)

// History is the availability history of this node.
type History struct {
	Deps

	mu      sync.Mutex
	tracker uptime.Tracker
}

// RecordAvailability observes the services until ctx ends, and saves their history.
func (h *History) RecordAvailability(ctx context.Context) error {
	path := filepath.Join(h.StateDir, fileName)
	if err := h.load(path); err != nil {
		kept, keepErr := smallfile.KeepDamaged(path)
		h.Log.Warn("cannot read all of the availability history; it will be copied from the other nodes", "file", path, "renamed_to", kept, "err", errors.Join(err, keepErr))
	}
	var parts sync.WaitGroup
	parts.Go(func() {
		var samples []uptime.Sample
		rt.Every(ctx, uptime.Interval*time.Millisecond, func() { samples = h.observe(samples[:0]) })
	})
	parts.Go(func() {
		asked := map[string]int64{}
		rt.Every(ctx, tendEvery, func() { h.fillGaps(ctx, asked) })
	})
	saved, changes, failing := time.Now(), uint64(0), false
	save := func() {
		err := h.save(path)
		if err != nil && !failing {
			h.Log.Warn("cannot save the availability history; retrying every minute", "file", path, "err", err)
		}
		saved, failing = time.Now(), err != nil
	}
	rt.Every(ctx, tendEvery, func() {
		h.mu.Lock()
		now := h.tracker.Changes()
		h.mu.Unlock()
		if age := time.Since(saved); age >= saveEvery || age >= saveChanges && now != changes {
			changes = now
			save()
		}
	})
	parts.Wait()
	save()
	return nil
}

func (h *History) observe(samples []uptime.Sample) []uptime.Sample {
	samples, now, quorum, err := h.Member.Observe(samples)
	if err != nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tracker.Observe(now, samples, quorum)
	return samples
}

// fillGaps asks each reachable node for the time since it was last asked, if this node has had a gap since then.
func (h *History) fillGaps(ctx context.Context, asked map[string]int64) {
	h.mu.Lock()
	gap := h.tracker.LastGap()
	h.mu.Unlock()
	if gap == 0 {
		return
	}
	for _, node := range h.Peers.OtherNames() {
		if began := time.Now(); gap >= asked[node] {
			err := h.copyFrom(ctx, node, asked[node])
			if err == nil || api.AsError(err).Code == api.CodeNotFound { // an older version has no history
				asked[node] = began.Add(-askAfterGap).UnixMilli()
			} else {
				h.Log.Debug("cannot copy the availability history", "from", node, "err", err)
			}
		}
	}
}

func (h *History) copyFrom(ctx context.Context, node string, from int64) error {
	c, err := h.Peers.Peer(node)
	if err != nil {
		return err
	}
	defer c.Close()
	for names := range slices.Chunk(h.serviceNames(), askAtOnce) {
		ctx, cancel := context.WithTimeout(ctx, askWithin)
		answer, err := api.OpAvailabilityHistory.Get(ctx, c, api.HistoryQuery{Services: names, From: api.Stamp(from)})
		cancel()
		if err == nil {
			err = h.fill(answer)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fill adds every history that can be decoded.
func (h *History) fill(from *api.History) (problem error) {
	for name, encoded := range from.Services {
		t, err := uptime.Decode(encoded)
		if err != nil {
			problem = fmt.Errorf("service %.64s: %w", name, err)
			continue
		}
		h.mu.Lock()
		h.tracker.Fill(name, t)
		h.mu.Unlock()
	}
	return problem
}

// AvailabilityHistory returns recorded periods to another node.
func (h *History) AvailabilityHistory(_ context.Context, q api.HistoryQuery) (*api.History, error) {
	out := &api.History{Services: map[string][]byte{}}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range q.Services {
		if t := h.tracker.Timeline(name).Since(q.From.UnixMilli()); len(t) > 0 {
			out.Services[name] = t.Encode()
		}
	}
	return out, nil
}

func (h *History) load(path string) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var stored api.History
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	return errors.Join(err, h.fill(&stored))
}

func (h *History) save(path string) error {
	h.mu.Lock()
	names := h.tracker.Services()
	h.mu.Unlock()
	if len(names) == 0 {
		return nil
	}
	stored, _ := h.AvailabilityHistory(context.Background(), api.HistoryQuery{Services: names}) // it cannot fail
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	return smallfile.Replace(path, text, 0o600)
}
