package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

// TestDisastersWithData plays the situations of docs/protocol.md that take more than one thing away, on one cluster with data.
func TestDisastersWithData(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true, keys: "    journal_size = \"16MiB\"\n    resync_rate = \"40MiB\"\n"})
	t.Run("d: the active is isolated from everybody", func(t *testing.T) {
		s.T = t
		old, at := s.active, probe.Now()
		s.must(s.bed.world.Isolate(s.ctx, old))
		s.moved(old, at)
		s.must(s.bed.world.Heal(s.ctx))
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("e: the witness is lost, then the standby: the active goes on alone", func(t *testing.T) {
		s.again(t, "w")
		s.must(s.host(witnessHost).Die(s.ctx))
		s.alarmed(s.active, "witness-lost", 30*time.Second) // before, the standby's death would be the end of the quorum
		s.until("the log says that nobody else takes the ledger", 30*time.Second, func() bool {
			l := s.ask(s.active).service(ledgerName)
			return slices.Contains(l.Reasons, "witness-lost") && strings.HasPrefix(l.IfFails, "DOWN")
		})
		at := probe.Now()
		s.must(s.host(otherNode(s.active)).Die(s.ctx))
		s.entered(100)
		tier.AtMost(s, "continuing without the standby", s.tell(at), 5*time.Second)
		s.must(s.revive(s.ctx, witnessHost))
		s.must(s.revive(s.ctx, otherNode(s.active)))
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("l: the standby dies during its resync, then the active", s.resyncCutShort)
	t.Run("m: all lose power", s.powerLoss)
}

// resyncCutShort: a copy that is in a resync is nobody's successor, whatever else is lost.
func (s *store) resyncCutShort(t *testing.T) {
	s.again(t, "l")
	source, target := s.active, otherNode(s.active)
	s.must(s.host(target).Die(s.ctx))
	s.entered(20)
	s.sh(source, "head -c 300000000 /dev/urandom > %s/big", ledgerPath) // more than the journal keeps, and several seconds of resync_rate
	s.must(s.revive(s.ctx, target))
	s.until("a resync is under way", 30*time.Second, func() bool { return s.copyOf(target) == "resync" })
	s.must(s.host(target).Die(s.ctx))
	s.entered(20)
	s.must(s.host(source).Die(s.ctx))
	s.must(s.revive(s.ctx, target))
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); s.wait(100 * time.Millisecond) {
		if st, err := s.status(s.ctx, target); err == nil && st.service(ledgerName).Active == target {
			t.Fatalf("%s is active, with half a copy", target)
		}
	}
	s.must(s.revive(s.ctx, source))
	s.until("the ledger is active where it was", 30*time.Second, func() bool { return s.whoIsActive() == source })
	s.entered(20)
	s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
	s.kept()
	s.alike()
	s.sh(source, "rm %s/big", ledgerPath)
}

// copyOf is how a node's copy of the ledger is, as the status says.
func (s *store) copyOf(node string) string {
	out, err := s.command(s.ctx, s.active, "volume", "status", ledgerName, "--json")
	if err != nil {
		return err.Error()
	}
	return nodeState(out, node)
}

// powerLoss: everything is off at one instant, and each host comes back with another boot id, as after a power cut.
func (s *store) powerLoss(t *testing.T) {
	s.again(t, "m")
	at := probe.Now()
	s.everyMember(func(h string) error { return s.host(h).Die(s.ctx) })
	for i, h := range []string{nodeB, witnessHost, nodeA} {
		s.must(s.host(h).Start(s.ctx))
		id := filepath.Join(s.host(h).Dir(), "boot_id")
		s.must(os.WriteFile(id, fmt.Appendf(nil, "%08x-0000-4000-8000-00000000000%d\n", time.Now().Unix(), i), 0o644))
		s.sh(h, "mount --bind %s /proc/sys/kernel/random/boot_id", id)
		s.must(s.startDaemon(s.ctx, h))
	}
	s.until("the ledger is active", 40*time.Second, func() bool { return s.whoIsActive() != "" })
	s.entered(50)
	s.tell(at)
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	s.kept()
	s.alike()
}

// dataDisk is where each node has a disk of its own for the ledger.
const dataDisk = "/srv/disk"

// mountDisks gives each node a small ext4 of its own.
func mountDisks(p *play) {
	for _, h := range []string{nodeA, nodeB} {
		img := filepath.Join(p.host(h).Dir(), "disk.img")
		p.sh(h, "truncate -s 400M %[1]s; mkfs.ext4 -q -m 0 -F %[1]s; mkdir -p %[2]s; mount -o loop %[1]s %[2]s", img, dataDisk)
	}
}

// TestDisksWithData plays rows h and j where the data are: a disk that does not answer, and one that is full, on the active and on the standby.
func TestDisksWithData(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true, disk: dataDisk, keys: "    journal_size = \"16MiB\"\n"}, mountDisks)
	t.Run("h: the disk of the active does not answer", func(t *testing.T) {
		s.T = t
		old, at := s.active, probe.Now()
		s.sh(old, "fsfreeze -f %s", dataDisk)
		defer s.sh(old, "fsfreeze -u %s || true", dataDisk)
		s.moved(old, at)
		s.sh(old, "fsfreeze -u %s", dataDisk)
		s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("h: the disk of the standby does not answer", func(t *testing.T) {
		s.again(t, "i")
		standby, at := otherNode(s.active), probe.Now()
		s.sh(standby, "fsfreeze -f %s", dataDisk)
		defer s.sh(standby, "fsfreeze -u %s || true", dataDisk)
		s.wait(3 * time.Second)
		s.entered(100)
		s.tell(at)
		s.check(s.whoIsActive() == otherNode(standby), "it moved")
		s.sh(standby, "fsfreeze -u %s", dataDisk)
		s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("h: both disks stall", func(t *testing.T) {
		s.again(t, "s")
		active := s.active
		nodes := []string{active, otherNode(active)}
		for _, h := range nodes {
			s.sh(h, "fsfreeze -f %s", dataDisk)
			defer s.sh(h, "fsfreeze -u %s || true", dataDisk)
		}
		s.wait(4 * time.Second)
		for _, h := range nodes {
			s.sh(h, "fsfreeze -u %s", dataDisk)
		}
		s.entered(100)
		s.check(s.whoIsActive() == active, "it moved")
		s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("j: the disk of the standby is full", func(t *testing.T) {
		s.again(t, "k")
		standby, at := otherNode(s.active), probe.Now()
		s.fill(standby)
		s.sh(s.active, "head -c 100000000 /dev/zero > %s/big", ledgerPath)
		s.entered(100)
		s.tell(at)
		s.check(s.whoIsActive() == otherNode(standby), "it moved to the full disk")
		s.sh(s.active, "rm %s/big", ledgerPath)
		s.sh(standby, "rm %s/fill", dataDisk)
		s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		s.kept()
		s.alike()
	})
	t.Run("j: the disk of the active is full", func(t *testing.T) {
		s.again(t, "j")
		old, at := s.active, probe.Now()
		s.fill(old)
		out, err := s.shell(old, "head -c 100000000 /dev/zero > %s/big", ledgerPath)
		s.check(err != nil, "100 MB were written to a full disk: %s", out)
		_, _ = s.shell(old, "rm -f %s/big", ledgerPath) // not there any more if the service has moved: its application may have found the disk full, too
		s.entered(50)                                   // with what room is left, or on the other node
		s.tell(at)
		s.sh(old, "rm %s/fill", dataDisk)
		s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		s.kept()
		s.alike()
	})
}

// fill leaves no room on a node's disk.
func (s *store) fill(node string) {
	s.Helper()
	s.sh(node, "dd if=/dev/zero of=%s/fill bs=1M 2>/dev/null || true; dd if=/dev/zero of=%[1]s/fill bs=4k oflag=append conv=notrunc 2>/dev/null || true", dataDisk)
}

// nodeState is the state of a node's copy in the answer of volume status.
func nodeState(status []byte, node string) string {
	var a struct {
		Nodes []struct {
			Node  string `json:"node"`
			State string `json:"state"`
		} `json:"nodes"`
	}
	if err := json.Unmarshal(status, &a); err != nil {
		return err.Error()
	}
	for _, n := range a.Nodes {
		if n.Node == node {
			return n.State
		}
	}
	return ""
}
