package server

import "testing"

// promoteUnclean cuts the power of the active node while the standby is not running, and promotes it again. Its table then has a write that is in no
// journal, and that neither size nor mtime reveals. The standby keeps its power.
func (g *powerRig) promoteUnclean() {
	g.commit()
	g.settle()
	g.kill(g.standby)
	g.degrade(g.standby.no)
	g.commit()
	g.write(g.crashWorld, g.active)
	g.cut(g.active)
	g.start(g.active)
	g.promote(g.active, false)
	g.standby.log.reset()
}

// A replica that never lost power must get the writes that its source's journal has lost.
func TestSourceIsPromotedAfterAPowerFailure(t *testing.T) {
	mostlyWaits(t)
	g := newTableRig(t, newStoppedWorld(t, 1, "sync-on-fsync"))
	g.survive(powerFailure{"the only running node", "bounded", (*powerRig).promoteUnclean})
	if *powerCuts == 0 {
		return
	}
	g.survive(powerFailure{"the only running node, whose server then restarts", "full", func(g *powerRig) {
		g.promoteUnclean()
		g.kill(g.active)
		g.start(g.active)
		g.promote(g.active, false)
	}})
}

// The same holds for both replicas at the other site.
func TestSiteResumesAfterAPowerFailure(t *testing.T) {
	if *powerCuts == 0 {
		t.Skip("run by make test-crash-power")
	}
	paris, lyon, line := newSites(t, 1)
	lyon.idle = true
	g := newTableRig(t, paris)
	paris.awaitGuests(g.active)
	line.down.Store(true)
	g.loseBoth()
	g.rejoin()
	line.down.Store(false)
	paris.awaitGuests(g.active)
	for _, n := range lyon.nodes[1:] {
		requireEqual(t, g.active, n)
		t.Logf("%s compared %d bytes", n.name, compared(n))
	}
}
