package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/resync"
)

// OrderVerify compares this copy of a volume with the active's and changes nothing. Args are VerifyArgs, the answer is a Verified.
const OrderVerify = "verify"

// VerifyArgs say how it is compared.
type VerifyArgs struct {
	Limit time.Duration `json:"limit,omitempty"` // after which it is canceled; 0: none
	Rate  int64         `json:"rate"`            // bytes of content per second; 0: resync_rate
	Scrub bool          `json:"scrub"`           // nobody waits for it: an operator's order ends it and begins
}

// Verified is the outcome.
type Verified struct {
	Volume      string              `json:"volume"`
	Files       int64               `json:"files"` // inodes
	Bytes       int64               `json:"bytes"` // of content
	Differences []resync.Difference `json:"differences"`
	More        int                 `json:"more"`      // differences beyond those
	Undecided   int                 `json:"undecided"` // changed each time that they were looked at
	TookMs      int64               `json:"took_ms"`
}

// checking is how far a verification has come.
type checking struct {
	mu    sync.Mutex
	on    chan struct{} // closed at its end; nil: there is none
	scrub bool
	stop  context.CancelFunc
	from  time.Time
	at    resync.Progress
}

// begin makes room for a verification: a scrub gives way to an operator's.
func (c *checking) begin(ctx context.Context, stop context.CancelFunc, scrub bool) error {
	for {
		c.mu.Lock()
		on := c.on
		if on == nil {
			c.on, c.stop, c.scrub, c.from, c.at = make(chan struct{}), stop, scrub, time.Now(), resync.Progress{}
			c.mu.Unlock()
			return nil
		}
		if !c.scrub || scrub {
			c.mu.Unlock()
			return errors.New("this replica is already being verified")
		}
		c.stop()
		c.mu.Unlock()
		select {
		case <-on:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *checking) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.on)
	c.on = nil
}

func (c *checking) told(p resync.Progress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = p
}

func (c *checking) progress() *cluster.Resync {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.on == nil {
		return nil
	}
	return shown(c.from, c.at)
}

func (w *works) verify(ctx context.Context, o Order) (json.RawMessage, error) {
	i := slices.IndexFunc(w.start.Volumes, func(v cluster.VolumeSpec) bool { return v.Name == o.Volume })
	if i < 0 {
		return nil, fmt.Errorf("service %s has no volume %q on this node", w.start.Service, o.Volume)
	}
	var args VerifyArgs
	if len(o.Args) > 0 {
		if err := json.Unmarshal(o.Args, &args); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if args.Limit > 0 {
		defer time.AfterFunc(args.Limit, cancel).Stop()
	}
	if err := w.checking.begin(ctx, cancel, args.Scrub); err != nil {
		return nil, fmt.Errorf("cannot verify volume %s/%s: %w", w.start.Service, o.Volume, err)
	}
	defer w.checking.end()
	var r resync.Report
	err := w.stream.Verify(ctx, uint8(i+1), args.Rate, func(ctx context.Context, ch io.ReadWriter) (err error) {
		r, err = w.copying.volumes().Verify(ctx, ch, uint8(i+1), w.stream.Reached, w.checking.told)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("cannot verify volume %s/%s: %w", w.start.Service, o.Volume, err)
	}
	out := Verified{Volume: o.Volume, Files: r.Inodes, Bytes: r.Bytes, More: r.More, Undecided: r.Undecided, TookMs: r.Took.Milliseconds(), Differences: append([]resync.Difference{}, r.Differences...)}
	return json.Marshal(out)
}
