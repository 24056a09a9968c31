package resync

import (
	"slices"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
)

// renumber gives an operation from before a change of the volumes the number that its volume has in the set. Removed volumes follow the
// current ones. It reports whether the number has changed.
func (a *aside) renumber(op *replication.Op, epoch cluster.Epoch) bool {
	then := a.opt.Changes.NamesIn(epoch)
	if op.Volume == 0 || int(op.Volume) > len(then) {
		return false
	}
	name, was := then[op.Volume-1], op.Volume
	if !slices.Contains(a.opt.Names, name) {
		a.opt.Names = append(slices.Clip(a.opt.Names), name)
	}
	op.Volume = uint8(slices.Index(a.opt.Names, name) + 1)
	return op.Volume != was
}
