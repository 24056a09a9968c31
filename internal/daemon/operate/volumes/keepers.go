package volumes

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/restorepoints"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/resync"
)

// keeper is a node with a copy of a service's volumes, from which sets may have been put aside.
type keeper struct {
	node string
	site string // "": this one
}

// callSets is the question about sets that goes to another site.
const callSets = "sets"

func asideDir(d *status.Data) string { return filepath.Join(d.Spec.Volumes[0].Backing, "divergent") }

func (b *Handlers) keepersOf(d *status.Data) (out []keeper) {
	for _, node := range d.Spec.Nodes {
		out = append(out, keeper{node: node})
	}
	for _, g := range b.Cluster.Snapshot().State().Guests {
		if d.Spec.RemoteOf(g.Name, g.Site) != nil {
			out = append(out, keeper{g.Name, g.Site})
		}
	}
	return out
}

// askKeepers puts a question about sets to nodes, all at the same time.
func (b *Handlers) askKeepers(ctx context.Context, keepers []keeper, q api.VolumeRequest) ([]*api.VolumeAnswer, []error) {
	ctx, cancel := context.WithTimeout(ctx, askSets)
	defer cancel()
	answers, errs := make([]*api.VolumeAnswer, len(keepers)), make([]error, len(keepers))
	var all sync.WaitGroup
	for i, k := range keepers {
		all.Go(func() { answers[i], errs[i] = b.askKeeper(ctx, k, q) })
	}
	all.Wait()
	return answers, errs
}

func (b *Handlers) askKeeper(ctx context.Context, k keeper, q api.VolumeRequest) (*api.VolumeAnswer, error) {
	switch q.Node = k.node; {
	case k.site != "":
		out := &api.VolumeAnswer{}
		return out, b.Sites.Call(ctx, k.site, k.node, callSets, q, out)
	case k.node != b.Self:
		return b.orderAt(ctx, q, nil)
	}
	d, err := b.dataOf(q.Service)
	if err != nil {
		return nil, err
	}
	return readSets(&q, &d)
}

// AnswerOtherSites lets nodes of another site read the sets of services of which they keep a copy.
func (b *Handlers) AnswerOtherSites(s *site.Sites) {
	site.Answer(s, restorepoints.CallArchive, b.archiveForSite)
	site.Answer(s, callSets, b.setsForSite)
}

func (b *Handlers) setsForSite(_ context.Context, from site.Caller, q api.VolumeRequest) (*api.VolumeAnswer, error) {
	d, err := b.dataOf(q.Service)
	if err != nil {
		return nil, err
	}
	if len(d.Spec.Volumes) == 0 || d.Spec.RemoteOf(from.Node, from.Site) == nil {
		return nil, api.Errorf(api.CodeNotFound, "%s has no replica of %s and may not read them; run the command on a node of that service", from.Node, q.Service)
	}
	return readSets(&q, &d)
}

// readSets lists the sets of this node or one page of a set's files, or reads a piece of a set. It needs no volume server.
func readSets(q *api.VolumeRequest, d *status.Data) (*api.VolumeAnswer, error) {
	out := newAnswer(q, d)
	if q.Action == api.VolumeRead {
		data, at, size, err := resync.ReadPiece(asideDir(d), q.Set, q.File, q.From)
		if errors.Is(err, os.ErrNotExist) {
			return nil, api.Errorf(api.CodeNotFound, "the file does not exist")
		}
		out.Piece = &api.SetPiece{Data: data, At: at, Size: size}
		return out, err
	}
	if q.Page == nil {
		return api.CollectSets(context.Background(), *q, api.MaxLine, func(_ context.Context, q api.VolumeRequest) (*api.VolumeAnswer, error) { return readSets(&q, d) })
	}
	if q.Page.Cursor == 0 {
		sets, err := resync.Summaries(asideDir(d))
		for _, s := range sets {
			out.Sets = append(out.Sets, setOf(s, d.Self))
		}
		return out, err
	}
	s, err := summaryOf(q, d)
	if err != nil {
		return nil, err
	}
	files, next, err := s.Page(q.Page.Cursor)
	if err != nil {
		return nil, err
	}
	page := setOf(s, d.Self)
	for i := range files {
		page.Files = append(page.Files, fileOf(&files[i]))
	}
	page.NextCursor = next
	out.Sets = append(out.Sets, page)
	return out, nil
}

// summaryOf describes the set on this node that a request names.
func summaryOf(r *api.VolumeRequest, d *status.Data) (*resync.Summary, error) {
	s, err := resync.Summarize(asideDir(d), r.Set)
	if errors.Is(err, resync.ErrNoSet) {
		return nil, api.Errorf(api.CodeNotFound, "there is no set %s on %s; see hanode volume divergent list %s", r.Set, d.Self, r.Service)
	}
	return s, err
}
