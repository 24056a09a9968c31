package server

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hanode/hanode/replication/resync"
)

// asideDir is where the service keeps what was set aside.
func (w *works) asideDir() string { return filepath.Join(w.start.Volumes[0].Backing, "divergent") }

// asides is what is known of the sets. A listing does not change: each is read once.
type asides struct {
	mu  sync.Mutex
	all map[string]Aside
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
				x.SpanMs, x.Lost = s.Span.Milliseconds(), s.Lost
			}
		}
		now[x.Set] = x
		out = append(out, x)
	}
	a.all = now
	return out
}

// setAside keeps operations that nobody else has, and the content of what they touch, before they go.
func (w *works) setAside(from, to uint64) error {
	var names []string
	for i := range w.start.Volumes {
		names = append(names, w.start.Volumes[i].Name)
	}
	set, err := resync.SetAside(w.h.ctx, resync.AsideOptions{Dir: w.asideDir(), Journal: w.journal, From: from, To: to, Trees: w.trees, Names: names,
		Changes: w.stream.VolumeChanges(), Now: time.Now(), Omit: w.omitFromSet,
		Why: "the service continued on another node without these operations"})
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
		err = resync.Discard(w.asideDir(), d.Set)
	default:
		return nil, fmt.Errorf("this version does not support the volume operation %q", o.What)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}
