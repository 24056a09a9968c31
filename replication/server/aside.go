package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/loss"
	"github.com/hanode/hanode/replication/resync"
	"github.com/hanode/hanode/replication/stream"
)

// asideDir is where the service keeps what was set aside.
func (w *works) asideDir() string { return filepath.Join(w.start.Volumes[0].Backing, "divergent") }

// asides is what is known of the sets. Each listing is read once, and again after forget.
type asides struct {
	mu  sync.Mutex
	all map[string]Aside
}

func (a *asides) forget(set string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.all, set)
}

func (a *asides) list(dir string) (out []Aside) {
	es, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := map[string]Aside{}
	for _, e := range es {
		if !e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		x, known := a.all[e.Name()]
		if !known {
			x.Set = e.Name()
			if s, err := resync.Summarize(dir, e.Name()); err == nil { // a damaged one is told without its numbers
				x.To, x.Operations, x.Bytes = s.To, int64(s.Operations), s.Kept
				x.SpanMs, x.Lost, x.Excludes = s.Span.Milliseconds(), s.Lost, s.Excludes
			}
		}
		now[x.Set] = x
		out = append(out, x)
	}
	a.all = now
	return out
}

// A divergent set has up to setLimit bytes of files. Those that may contain fsynced writes can take up to setRoom instead, which leaves space
// for the resync. Tests lower both.
var (
	setLimit int64 = 10 << 30
	setRoom        = func(free int64) int64 { return free / 2 }
)

// setAside keeps operations that nobody else has, and the content of what they touch, before they go.
func (w *works) setAside(tail loss.Tail) error {
	fs, err := w.trees[0].Statfs()
	if err != nil {
		return err
	}
	set, err := resync.SetAside(w.h.ctx, resync.AsideOptions{Dir: w.asideDir(), Journal: w.journal, From: tail.From, To: tail.To, Trees: w.trees,
		Names: cluster.VolumeNames(w.start.Volumes), Changes: w.stream.VolumeChanges(), Now: time.Now(), Excludes: tail.Excludes,
		Most: setLimit, Room: setRoom(int64(fs.Bavail) * fs.Bsize),
		Required: func(volume uint8) bool { return !tail.MayOmit(volume) },
		Omit: func(volume uint8) string {
			if w.start.Volumes[volume-1].Image() && tail.Unsynced(volume) {
				return "the image was not copied, because no fsync had completed for these writes"
			}
			return ""
		},
		Why: "the service continued on another node without these operations"})
	if large := new(resync.TooLarge); errors.As(err, &large) {
		return fmt.Errorf("%w: they take %s, so the disk of %s needs %s of free space", stream.ErrSetTooLarge,
			human.Bytes(large.Need), w.start.Volumes[0].Backing, human.Bytes(2*large.Need))
	}
	if err != nil {
		return err
	}
	w.h.log.Warn("operations that no other node has were saved as divergent writes", "set", set.Name, "operations", set.Operations, "files", len(set.Files), "lost", set.Lost)
	return nil
}

// divergentOrder are the words of an operator's order about what was set aside.
type divergentOrder struct {
	Set  string `json:"set"`
	File string `json:"file"`
	To   string `json:"to"`

	Cursor int64 `json:"cursor"` // of the page that is compared
}

// divergent compares, restores and discards what was set aside.
func (w *works) divergent(ctx context.Context, o Order) (json.RawMessage, error) {
	var d divergentOrder
	if len(o.Args) > 0 {
		if err := json.Unmarshal(o.Args, &d); err != nil {
			return nil, err
		}
	}
	var v any
	var err error
	switch o.What {
	case "divergent-diff":
		v, err = resync.DiffWith(ctx, w.asideDir(), d.Set, d.Cursor, func(f *resync.AsideFile) *resync.Tree { return w.treeOf(f.Volume) })
	case "divergent-restore":
		if !filepath.IsAbs(d.To) {
			return nil, fmt.Errorf("the destination %q is not an absolute path", d.To)
		}
		for i := range w.start.Volumes { // a process that uses its own mount waits for itself
			if p := w.start.Volumes[i].Path; strings.HasPrefix(d.To, p+"/") || strings.HasPrefix(filepath.Clean(d.To)+"/", p+"/") {
				return nil, fmt.Errorf("%s is inside the volume: restore to a directory outside it, check the file, and then copy it into the volume", d.To)
			}
		}
		v, err = resync.Restore(ctx, w.asideDir(), d.Set, d.File, d.To)
	case "divergent-discard":
		err = resync.DiscardVolume(w.asideDir(), d.Set, o.Volume)
		w.asides.forget(d.Set)
	default:
		return nil, fmt.Errorf("this version does not support the volume operation %q", o.What)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}
