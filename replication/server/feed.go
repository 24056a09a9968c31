package server

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/archive"
	"github.com/hanode/hanode/replication/delta"
	"github.com/hanode/hanode/replication/stream"
)

// feed lets the recorder read the journal and the trees. Nothing in the volume server waits for the recorder.
type feed struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func (w *works) startFeed() error {
	if w.start.Feed == "" || w.h.kernel != nil { // a test in simulated time has no recorder
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(w.start.Feed), 0o700); err != nil {
		return err
	}
	l, err := archive.Listen(w.start.Feed)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.feed.cancel = cancel
	context.AfterFunc(ctx, func() { l.Close() })
	source := &archive.Source{Replica: w.replicaForFeed, Trees: w.trees, Records: func(from uint64) (archive.Records, error) { return w.readForArchive(from) }}
	w.feed.wg.Go(func() {
		for ctx.Err() == nil {
			c, err := l.Accept()
			if err != nil { // for example, no file descriptor is free
				select {
				case <-ctx.Done():
				case <-time.After(time.Second):
				}
				continue
			}
			w.feed.wg.Go(func() {
				defer c.Close()
				defer context.AfterFunc(ctx, func() { c.Close() })()
				source.Serve(c)
			})
		}
	})
	return nil
}

// stop returns when the feed no longer uses the trees.
func (f *feed) stop() {
	if f.cancel != nil {
		f.cancel()
		f.wg.Wait()
	}
}

func (w *works) replicaForFeed() archive.Replica {
	now := time.Now()
	p := w.stream.Progress()
	r := archive.Replica{History: p.History, Lineage: w.journal.Lineage(), Applied: p.Applied, Last: p.Last, Unverified: p.Unverified, UncleanAt: p.UncleanAt}
	for i := range w.start.Volumes {
		r.Volumes = append(r.Volumes, w.start.Volumes[i].Name)
	}
	if !p.Consistent {
		r.Unusable = "the replica on this node is starting or needs a resync"
	} else if age, known := w.replicaAge(&p); known {
		r.Current, r.Assumed = now.Add(-age).UnixNano(), w.mayLag(&p)
	}
	return r
}

// asyncMargin is assumed to cover what is on its way to a standby that may lag, once no more records arrive.
const asyncMargin = 2 * time.Second

// mayLag reports whether this is a connected standby for which the active node does not wait, and which does not know how far behind it is.
func (w *works) mayLag(p *stream.Progress) bool {
	f := w.known()
	return !p.Leads && p.Reach == nil && p.Follows && (!f.InSync.Has(w.start.Self.Member) || f.MaxLag > 0)
}

// replicaAge returns how long ago this replica had every acknowledged write.
func (w *works) replicaAge(p *stream.Progress) (age time.Duration, known bool) {
	f := w.known()
	inSync := f.InSync.Has(w.start.Self.Member)
	switch {
	case p.Leads:
		return 0, w.tenure.Load() != nil && w.h.page.Load().MayAct(boottime())
	case p.Reach != nil:
		return p.Reach.Age(boottime())
	case w.mayLag(p):
		return max(asyncMargin, p.Quiet), true
	}
	return p.Quiet, inSync && (p.Follows || f.Holder.Member == 0 || f.Holder == w.start.Self)
}

// OrderBookmark writes a bookmark on the active node. Its argument is the name, and its result is a Bookmarked.
const OrderBookmark = "bookmark"

// Bookmarked is the position and time of a bookmark.
type Bookmarked = delta.Found

func (w *works) setBookmark(o Order) (json.RawMessage, error) {
	var name string
	if err := json.Unmarshal(o.Args, &name); err != nil {
		return nil, err
	}
	if err := delta.CheckBookmark(name); err != nil {
		return nil, err
	}
	mark, err := w.bookmark(name)
	if err != nil {
		return nil, err
	}
	return json.Marshal(mark)
}

// bookmark returns when the bookmark is as durable as an fsync.
func (w *works) bookmark(name string) (Bookmarked, error) {
	l, now := w.logOf(0), time.Now()
	seq, err := l.Submit(replication.BookmarkOf(name, now.UnixNano()))
	if err == nil {
		err = l.Wait(seq)
	}
	if err != nil {
		return Bookmarked{}, err
	}
	l.Done(seq, nil)
	return Bookmarked{Pos: w.stream.Progress().History.Last(seq), Time: now, Bookmark: name}, l.Sync()
}
