package volumes

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/member"
	"github.com/hanode/hanode/internal/operate/report"
	"github.com/hanode/hanode/internal/site"
	"github.com/hanode/hanode/replication/resync"
)

// keeper is a node with a copy of a service's volumes, from which sets may have been put aside.
type keeper struct {
	node string
	site string // "": this one
}

// callSets is the question about sets that goes to another site.
const callSets = "sets"

func asideDir(d *report.Data) string { return filepath.Join(d.Spec.Volumes[0].Backing, "divergent") }

func (b *Orders) keepersOf(d *report.Data) (out []keeper) {
	for _, node := range d.Spec.Nodes {
		out = append(out, keeper{node: node})
	}
	return append(out, member.Ask(b.Member, func(c *decide.Core) (far []keeper) {
		for _, g := range c.State().Guests {
			if d.Spec.RemoteOf(g.Name, g.Site) != nil {
				far = append(far, keeper{g.Name, g.Site})
			}
		}
		return far
	})...)
}

// askKeepers puts a question about sets to nodes, all at the same time.
func (b *Orders) askKeepers(ctx context.Context, keepers []keeper, q api.VolumeRequest) ([]*api.VolumeAnswer, []error) {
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

func (b *Orders) askKeeper(ctx context.Context, k keeper, q api.VolumeRequest) (*api.VolumeAnswer, error) {
	switch q.Node = k.node; {
	case k.site != "":
		out := &api.VolumeAnswer{}
		return out, b.Cfg.Sites.Call(ctx, k.site, k.node, callSets, q, out)
	case k.node != b.Self:
		return b.orderAt(ctx, q, nil)
	}
	d, err := b.DataOf(q.Service)
	if err != nil {
		return nil, err
	}
	return readSets(&q, &d)
}

// AnswerOtherSites lets nodes of another site read the sets of services of which they keep a copy.
func (b *Orders) AnswerOtherSites(s *site.Sites) {
	site.Answer(s, callSets, func(_ context.Context, from site.Caller, q api.VolumeRequest) (*api.VolumeAnswer, error) {
		d, err := b.DataOf(q.Service)
		if err != nil {
			return nil, err
		}
		if len(d.Spec.Volumes) == 0 || d.Spec.RemoteOf(from.Node, from.Site) == nil {
			return nil, api.Errorf(api.CodeNotFound, "%s keeps no copy of %s", from.Node, q.Service)
		}
		return readSets(&q, &d)
	})
}

// readSets lists the sets of this node, or reads a piece of one. It needs no volume server.
func readSets(q *api.VolumeRequest, d *report.Data) (*api.VolumeAnswer, error) {
	out := &api.VolumeAnswer{Action: q.Action, Service: q.Service, InSync: d.InSync, Active: d.Active, Plan: q.Plan}
	if q.Action == api.VolumeRead {
		data, at, size, err := resync.ReadPiece(asideDir(d), q.Set, q.File, q.From)
		if errors.Is(err, os.ErrNotExist) {
			return nil, api.Errorf(api.CodeNotFound, "it is not there")
		}
		out.Piece = &api.SetPiece{Data: data, At: at, Size: size}
		return out, err
	}
	sets, err := resync.Sets(asideDir(d))
	for i := range sets {
		out.Sets = append(out.Sets, setOf(&sets[i], d.Self))
	}
	return out, err
}
