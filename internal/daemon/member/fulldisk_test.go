package member

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestTheIncarnationGrowsDurablyOnAFullDisk(t *testing.T) {
	disk, fill := nstest.SmallDisk(t)
	o := firstMember(t)
	o.Dir = disk + "/a"
	must(t, errOf(Init(o)))
	var last cluster.Incarnation
	start := func() error {
		d, err := OpenDir(o.Dir)
		if err == nil {
			expect(t, "the incarnation grows", d.Inc > last, true)
			last = d.Inc
			d.lock.Close()
		}
		return err
	}
	must(t, start())
	sysfault.Sweep{Skip: `node.key.next`}.Run(t, func(attempt sysfault.Attempt) {
		fill()
		attempt(start)
		fill()
		must(t, start())
	})
	var steps []string
	for _, call := range sysfault.Trace(t, func() { must(t, start()) }) {
		if name, _, _ := strings.Cut(call, " "); name == "write" || name == "fsync" || name == "rename" {
			steps = append(steps, name)
		}
	}
	expect(t, "steps", steps, "[fsync write fsync rename fsync]")
	must(t, (&Dir{Path: o.Dir}).SavePeers([]Peer{{Name: "b"}}))
	free, _ := freeDisk(disk)
	expect(t, "a full disk is not reported as unknown", free, 1)
}
