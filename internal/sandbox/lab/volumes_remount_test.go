package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/faultfs"
)

// failFileSystem shuts down the file system that mountDisks has created on a node.
func (s *store) failFileSystem(node string) {
	s.Helper()
	dir, err := os.Open(fmt.Sprintf("/proc/%d/root%s", s.host(node).PID(), dataDisk))
	s.must(err)
	defer dir.Close()
	var st unix.Stat_t
	s.must(unix.Fstat(int(dir.Fd()), &st))
	image, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if !strings.HasSuffix(string(image), "/disk.img\n") {
		s.Fatalf("%s on %s is not the disk of this test", dataDisk, node)
	}
	s.must(faultfs.Shutdown(dir))
}

func (s *store) remount(node string) {
	s.Helper()
	s.until("the failed file system can be unmounted", 30*time.Second, func() bool {
		_, err := s.shell(node, "umount %s", dataDisk)
		return err == nil
	})
	// The mount namespace of another test can keep the failed file system alive, so a copy is mounted.
	s.sh(node, "cp --sparse=always %[1]s %[1]s.new; mv %[1]s.new %[1]s; mount -o loop %[1]s %[2]s", filepath.Join(s.host(node).Dir(), "disk.img"), dataDisk)
}

func (s *store) untilOutput(node, want string, args ...string) {
	s.Helper()
	s.until(fmt.Sprintf("hanode %s prints %q", strings.Join(args, " "), want), 30*time.Second, func() bool {
		out, _ := s.command(s.ctx, node, args...)
		return strings.Contains(string(out), want)
	})
}

// The ledger does not fsync, so its newest acknowledged entries are only in the page cache of each node (D21).
func TestARemountedReplicaIsNotPreferredToAnIntactOne(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", disk: dataDisk, keys: "    journal_size = \"16MiB\"\n"}, mountDisks)
	s.ledger.extra = `  failover = "manual"`
	s.must(os.WriteFile(s.file("manual.hcl"), []byte(s.spec()), 0o644))
	s.prints(nodeA, nil, "apply", s.file("manual.hcl"), "--yes")
	old, standby := s.active, otherNode(s.active)
	s.entered(200)
	s.failFileSystem(old)
	s.remount(old)
	s.untilOutput(standby, "the replica on "+old+" may have lost writes", "events", "--json")
	s.refused(standby, api.ExitRefused, "may still resume", "force", ledgerName, "--to", standby, "--accept-loss", "--yes", "--i-have-verified-off", old)
	s.refused(old, api.ExitRefused, "has no active node", "switchover", ledgerName, "--to", old, "--yes")
	s.prints(standby, nil, "failover", ledgerName, "--yes")
	s.until("the standby is active", 30*time.Second, func() bool { return s.whoIsActive() == standby })
	s.entered(20)
	s.must(s.await(s.ctx, ledgerName, "in-sync", 60*time.Second))
	s.kept()
	s.alike()

	// Both file systems fail while the volume is idle and failover is paused. No screen may promise that nothing is lost.
	s.prints(standby, nil, "pause", ledgerName, "--for", "5m")
	s.sh(standby, "echo unsynced > %s/note", ledgerPath)
	s.sh(old, "sync -f %s", dataDisk) // so that this replica has more data
	s.failFileSystem(standby)
	s.remount(standby)
	s.failFileSystem(old)
	s.remount(old)
	s.untilOutput(old, "No fsynced write is lost", "status", "--json")
	s.untilOutput(old, "may already be lost", "failover", ledgerName, "--plan", "--json")
}

func TestAServiceRestartsAfterAllReplicasWereRemounted(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true, disk: dataDisk, keys: "    journal_size = \"16MiB\"\n"}, mountDisks)
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	s.failFileSystem(s.active)
	s.failFileSystem(otherNode(s.active))
	s.remount(nodeA)
	s.remount(nodeB)
	s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
	s.untilOutput(nodeA, "every in-sync replica was remounted", "explain", ledgerName, "--json")
	s.whoIsActive()
	s.entered(20)
	s.kept()
	s.alike()
}
