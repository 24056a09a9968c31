package lab

import (
	"syscall"
	"testing"
	"time"
)

func (s *store) withoutDaemon(node, job string) {
	s.must(s.signalDaemon(s.ctx, node, syscall.SIGTERM))
	_, err := s.host(node).Wait(s.ctx, s.daemons[node])
	s.must(err)
	s.sh(node, "%s", job)
	s.must(s.startDaemon(s.ctx, node))
}

func TestJobsThatWalkABackingDirectory(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true, keys: "    journal_size = \"16MiB\"\n"})
	const job = "chown -R 7 /srv/.hanode-ledger"
	whileStopped := func(nodes ...string) {
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
		s.prints(nodeA, nil, "service", "stop", ledgerName, "--yes")
		for _, node := range nodes {
			s.withoutDaemon(node, job)
			s.untilOutput(node, "another program changed /srv/.hanode-ledger", "alarm", "list", "--json")
		}
	}
	ownedBy := func(uid int) {
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
		for _, node := range []string{nodeA, nodeB} {
			s.sh(node, "! %s && ! find /srv -xdev -type f -delete && test $(stat -c %%u %s/ledger) = %d", job, ledgerPath, uid)
		}
		s.whoIsActive()
	}
	s.entered(20)
	ownedBy(0)

	whileStopped(s.active)
	s.prints(nodeA, nil, "service", "start", ledgerName, "--yes")
	ownedBy(0)

	whileStopped(nodeA, nodeB)
	_, _ = s.command(s.ctx, nodeA, "service", "start", ledgerName, "--yes", "--timeout", "2s") // no node can start it
	s.untilOutput(s.active, "--accept-loss", "status")
	s.prints(s.active, nil, "force", ledgerName, "--to", s.active, "--accept-loss", "--yes")
	s.untilOutput(otherNode(s.active), "only intact copy", "alarm", "list", "--json")
	s.prints(otherNode(s.active), nil, "volume", "resync", ledgerName, "--discard", ledgerName, "--yes")
	ownedBy(7)

	standby := otherNode(s.active)
	s.withoutDaemon(standby, "find /srv -xdev -type f -delete")
	s.untilOutput(standby, "hanode volume replace", "alarm", "list", "--json")
	s.until("the replica can be replaced", 30*time.Second, func() bool {
		_, err := s.command(s.ctx, s.active, "volume", "replace", ledgerName, "--node", standby, "--yes")
		return err == nil
	})
	ownedBy(7)
	s.kept()
}
