package lab

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/tier"
)

// smokeLease is long enough that neither a busy machine nor a short pause causes a failover.
const smokeLease = 5 * time.Second

// TestSmoke is the gate's one cluster of the real programs. It is set up with init, join and apply, and then goes
// through a dead node, a network partition and a switchover while clients read and write. Without root, it runs in a
// user namespace, where there can be no volume.
func TestSmoke(t *testing.T) {
	privilege := world.Privileged(testSelf(t))
	if privilege == world.Nothing {
		rerunInUserNamespace(t)
		return
	}
	must(t, world.SettleIn())
	s := &smoke{services: []string{serviceName}}
	s.play = startCluster(t, 5*tier.Hang, func(p *product) {
		p.profile, p.lease = "wan", smokeLease
		if _, err := os.Stat("/dev/fuse"); err != nil || privilege != world.Full {
			t.Log("testing without a volume, which needs root and /dev/fuse")
			return
		}
		p.ledger, s.services = &ledger{mode: "sync", fsync: true}, append(s.services, ledgerName)
	})
	s.quickStart()
	s.deadNode()
	s.partition()
	s.plannedMove()
	s.checkClients()
}

// rerunInUserNamespace runs the current test in a process that is root of its own user namespace.
func rerunInUserNamespace(t *testing.T) {
	t.Helper()
	const refused = "needs root or user namespaces"
	if os.Getuid() == 0 {
		t.Skip(refused + ": this root cannot create namespaces")
	}
	status, err := world.EnterUserNamespace(t.Context(), []string{testSelf(t)[0], "-test.v", "-test.run=^" + t.Name() + "$"})
	if err != nil {
		t.Skipf("%s: %v", refused, err)
	}
	if status != 0 {
		t.Fatalf("the test exited with status %d in the user namespace", status)
	}
}

// smoke waits only for events, and checks their order and results.
type smoke struct {
	*play
	services []string
	writer   *clerk // nil without a volume
}

func (s *smoke) quickStart() {
	s.Log("quick start")
	if s.ledger != nil {
		var err error
		s.writer, err = s.startClerk(s.ctx, "e", 2)
		s.must(err)
	}
	s.begin = probe.Now()
	s.awaitActive(nodeA)
	s.awaitProtected()
	s.prints(nodeB, []string{"quorum 3/3", "automatic failover to " + nodeB}, "status")
}

func (s *smoke) deadNode() {
	s.Log("dead node")
	s.must(s.host(nodeA).Die(s.ctx))
	s.awaitActive(nodeB)
	s.must(s.revive(s.ctx, nodeA))
	s.awaitProtected()
	s.prints(nodeB, []string{nodeA + " was unreachable"}, "explain", serviceName)
}

// partition isolates the active node together with one client, which shows whether that node fences itself.
func (s *smoke) partition() {
	s.Log("network partition")
	s.must(s.bed.world.Isolate(s.ctx, nodeB, clientOfB))
	takeover := s.awaitActive(nodeA)
	s.until("the isolated client has tried again", tier.Hang, func() bool {
		return slices.ContainsFunc(s.bed.coll.Since(clientOfB, takeover), func(r probe.Record) bool { return r.Start > takeover })
	})
	s.must(s.bed.world.Heal(s.ctx))
	s.awaitProtected()
	late := s.answers(clientOfB, nodeB, takeover)
	s.check(late == 0, "split brain: %s answered %d requests after %s had taken over", nodeB, late, nodeA)
}

func (s *smoke) plannedMove() {
	s.Log("switchover")
	for _, service := range s.services {
		s.prints(nodeA, nil, "switchover", service, "--to", nodeB, "--yes", "--timeout", tier.Hang.String())
	}
	s.awaitActive(nodeB)
	s.awaitProtected()
}

// awaitActive waits until a node serves all clients in a new epoch, and returns the time of its first answer.
func (s *smoke) awaitActive(node string) cluster.Instant {
	s.Helper()
	from := probe.Now()
	s.servedBy(node, from, tier.Hang)
	first, err := s.bed.coll.Await(s.ctx, pinnedOf(node), from, nil)
	s.must(err)
	s.check(first.Epoch > s.epoch, "%s serves in epoch %d after epoch %d", node, first.Epoch, s.epoch)
	s.epoch = first.Epoch
	if s.writer != nil {
		s.until("a new write is acknowledged", tier.Hang, func() bool {
			acked, _ := s.writer.acked() // the file may not exist yet
			return slices.ContainsFunc(acked, func(e entry) bool { return e.sent > first.End })
		})
	}
	return first.End
}

// awaitProtected asks both nodes, because one that has just returned may not know the current state yet.
func (s *smoke) awaitProtected() {
	s.Helper()
	for _, node := range []string{nodeA, nodeB} {
		for _, service := range s.services {
			s.prints(node, nil, "wait", service, "--for", "protected", "--timeout", tier.Hang.String())
		}
	}
}

// checkClients judges what the clients saw during the whole test.
func (s *smoke) checkClients() {
	f := s.bed.judge(probe.Window{Fault: s.begin})
	s.check(f.Dual == 0 && f.Stale == 0, "split brain for %v, and %d answers from an old epoch", f.Dual, f.Stale)
	if s.writer == nil {
		return
	}
	s.must(s.writer.stop(s.ctx))
	acked, err := s.writer.acked()
	s.must(err)
	for _, node := range []string{nodeB, nodeA} {
		s.until("every acknowledged write is on "+node, tier.Hang, func() bool {
			stored, err := s.entries(node)
			s.must(err)
			return len(missing(acked, stored)) == 0
		})
	}
	s.Logf("both replicas have all %d acknowledged writes", len(acked))
}
