package specs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/daemon/site"
)

// A copied block needs no confirmation, because apply has checked the change at the other site. That holds only if
// the other site has had the block that is replaced. It has not if it was restored from an older backup, or took
// the service over before a change reached it.

const callUnknownBlocks = "spec-unknown-blocks"

// blockQuery lists the blocks that the caller is about to replace with those of a spec version of the other site.
type blockQuery struct {
	Version uint64
	Blocks  []state.BlockOrigin
}

// unknownBlocks answers callUnknownBlocks with the services whose blocks do not precede those of this site.
func (b *Handlers) unknownBlocks(_ context.Context, _ site.Caller, q blockQuery) (services []string, _ error) {
	versions := b.versions()
	if versions[len(versions)-1].N < q.Version {
		return nil, fmt.Errorf("%s does not have spec version %d yet", b.Self, q.Version)
	}
	versions = slices.DeleteFunc(versions, func(v state.SpecVersion) bool { return v.N > q.Version }) // the caller will not copy those
	for _, k := range q.Blocks {
		if !k.Precedes(versions, time.Now().UnixMilli()) {
			services = append(services, k.Service)
		}
	}
	return services, nil
}

// checkedCopy is copyOf without the blocks that could delete restore points and have not passed apply.
// It also returns the services whose present blocks the other site does not know.
func (b *Handlers) checkedCopy(ctx context.Context, in *inForce, told site.Told) (cmd *state.Command, unknown []string, leftOut error) {
	if cmd, leftOut = in.copyOf(&told); cmd == nil {
		return nil, nil, leftOut
	}
	next, err := cluster.DecodeSpec(cmd.SpecApply.Compiled)
	if err != nil {
		return nil, nil, err
	}
	q := blockQuery{Version: told.Spec}
	for _, name := range cmd.SpecApply.Away {
		if text := b.blocks.BlockOf(in.source, name); text != "" {
			q.Blocks = append(q.Blocks, state.OriginOf(b.versions(), name, text, time.Now().UnixMilli()))
		}
	}
	if len(q.Blocks) == 0 {
		return cmd, nil, leftOut
	}
	err = b.Sites.Call(ctx, told.Site, "", callUnknownBlocks, q, &unknown)
	if errors.As(err, new(*site.Refused)) { // an older version
		return cmd, nil, leftOut
	}
	var refused []string
	for _, k := range q.Blocks {
		if _, deletes := b.mayDeleteRestorePoints(in.spec.Service(k.Service), next.Service(k.Service)); deletes && (err != nil || slices.Contains(unknown, k.Service)) {
			refused = append(refused, k.Service)
		}
	}
	if len(refused) == 0 {
		return cmd, unknown, leftOut
	}
	told.Blocks = slices.DeleteFunc(slices.Clone(told.Blocks), func(k site.Block) bool { return slices.Contains(refused, k.Service) })
	cmd, leftOut = in.copyOf(&told)
	names := strings.Join(refused, ", ")
	if err != nil {
		err = fmt.Errorf("the new block of %s could delete restore points, and %s has not confirmed that change: %w", names, told.Site, err)
	} else {
		err = fmt.Errorf("the block of %s at %s could delete restore points at %s, and is not based on the block that %[3]s has. "+
			"Copy the block unchanged from hanode spec show on %s, and apply it at %[2]s", names, told.Site, in.site, b.Self)
	}
	return cmd, unknown, errors.Join(err, leftOut)
}
