package lab

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// Situation e': the active and the witness are lost for good, and an operator makes a new cluster of the standby: it has another id then, and the copies keep the
// first one. The new cluster serves everything that was acknowledged, and the old node, which joins anew, has its copy compared and not thrown away.
func TestARecoveredClusterServesItsData(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true})
	s.start()
	keep, lost := s.standby, s.play.active
	if s.active != lost { // both services are lost with their node
		s.must(s.switchover(s.ctx, ledgerName, s.active, lost))
		s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	}
	order := func(off string) []string {
		return []string{"recover", "--keep", keep, "--i-have-verified-off=" + off, "--yes", "--reason", "the rack burnt"}
	}
	s.refused(keep, 3, "the cluster has a quorum", order(lost+",w")...)
	s.must(s.host(witnessHost).Die(s.ctx))
	s.must(s.host(lost).Die(s.ctx))
	dead := probe.Now()
	s.until("the quorum is seen to be lost", 30*time.Second, func() bool { return !s.ask(keep).Cluster.Quorum })
	s.refused(keep, 3, "lost the quorum only", order(lost+",w")...)
	s.wait(dead.Add(62 * time.Second).Sub(probe.Now())) // it is refused before the quorum has been lost for a minute
	s.unserved(dead.Add(time.Second), probe.Now())

	s.refused(keep, 3, "you have not confirmed that these members are powered off: w", order(lost)...)
	s.refused(keep, 2, "x is not one of the other members", order(lost+",w,x")...)
	s.refused(keep, 3, "can only keep the node", "recover", "--keep", lost, "--i-have-verified-off=w", "--yes")
	before, at := s.ask(keep), probe.Now()
	s.recovers(keep, lost)
	s.isClusterOfOne(keep, before.epoch(), at)
	s.until("the ledger is active on "+keep, 30*time.Second, func() bool { return s.ask(keep).service(ledgerName).Active == keep })
	s.entered(50)
	s.leavesBehind(lost, keep)

	// They join anew, with what they had put aside.
	for _, h := range []struct{ host, role string }{{lost, "node"}, {witnessHost, "witness"}} {
		out, err := s.command(s.ctx, keep, "token", "create", "--role", h.role, "--json")
		s.must(err)
		var any any
		s.must(json.Unmarshal(out, &any))
		s.must(s.host(h.host).Start(s.ctx))
		s.must(os.Rename(s.dataDir(h.host), s.dataDir(h.host)+".before-recover"))
		_, err = s.command(s.ctx, h.host, append([]string{"join", "--token", findText(any, "token"), "--name", h.host, "--data", s.dataDir(h.host)}, advertise(h.host)...)...)
		s.must(err)
		s.must(s.startDaemon(s.ctx, h.host))
	}
	s.must(s.waitProtected(s.ctx, protectedWithin))
	s.until("three votes again", 30*time.Second, func() bool { return s.ask(keep).Cluster.Votes.Total == 3 })
	s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
	s.kept()
	s.alike()
}

// recovers types what the runbook says of b, who is left: the plan and the deed.
func (s *store) recovers(keep, lost string) {
	s.Helper()
	recovers := 0
	for _, c := range readPage(s.T, "../../../docs/troubleshooting/node-failures.md", "Recovering from a permanent loss of quorum").commands() {
		args, ok := strings.CutPrefix(c, "hanode recover ")
		if !ok {
			continue
		}
		args = strings.NewReplacer("--keep b", "--keep "+keep, "=a,w", "="+lost+",w").Replace(args)
		out, err := s.command(s.ctx, keep, append([]string{"recover", "--yes", "--reason", "the rack burnt", "--json"}, strings.Fields(args)...)...)
		s.must(err)
		if recovers++; !strings.Contains(args, "--plan") {
			var said struct {
				Next []string `json:"next"`
			}
			s.must(json.Unmarshal(out, &said))
			s.check(len(said.Next) == 3, "it prints %q, want a line for each old member", said.Next)
		}
	}
	s.check(recovers == 2, "the runbook has %d commands to recover, want the plan and the deed", recovers)
}

// isClusterOfOne wants the new cluster to have one member, and to serve in an epoch that no part of the old one can reach.
func (s *store) isClusterOfOne(keep string, before uint64, at cluster.Instant) {
	s.Helper()
	s.servedBy(keep, at, 30*time.Second)
	var st status
	s.until("a new cluster of one", 30*time.Second, func() bool {
		st = s.ask(keep)
		return st.Cluster.Quorum && len(st.Members) == 1 && st.service(serviceName).Active == keep
	})
	s.check(st.epoch() > 1<<32 && st.epoch() > before, "the epoch is %d, and was %d", st.epoch(), before)
	s.check(st.Cluster.Votes.Total == 1, "%d votes", st.Cluster.Votes.Total)
}

// leavesBehind lets an old member return that was not off after all: it is told that it was left behind. Its daemon ends, and does not serve, whatever it remembers.
func (s *store) leavesBehind(lost, keep string) {
	s.Helper()
	back := probe.Now()
	s.must(s.host(lost).Start(s.ctx))
	s.must(s.spawnDaemon(s.ctx, lost))
	_, err := s.host(lost).Wait(s.ctx, s.daemons[lost])
	s.must(err)
	s.check(strings.Contains(s.said(lost), lost+" was removed from the cluster"), "the old member's daemon says: %s", s.host(lost).Tail("daemon", 2000))
	s.wait(time.Second)
	st := s.ask(keep)
	s.check(st.service(serviceName).Active == keep && len(st.Members) == 1, "with an old member back %s says: %s", keep, st.describe())
	f := s.view(back, probe.Now())
	s.check(f.Dual == 0 && f.Stale == 0 && f.After == keep, "with an old member back: %+v", f)
	s.must(s.host(lost).Die(s.ctx))
}

// Commands on copies, on a running cluster: they are compared, one is damaged and found, compared from end to end and mended, and at the end both are plain
// directories again.
func TestCopiesAreVerifiedMendedAndGivenBack(t *testing.T) {
	onlyInLongSuite(t)
	l := &ledger{mode: "sync", fsync: true, keys: "    scrub = \"3s\"\n"}
	s := openStore(t, l)
	standby := otherNode(s.active)
	volume := ledgerName + "/data"
	s.sh(s.active, "mkdir %[1]s/papers; cp -r /etc/ssl /usr/share/common-licenses %[1]s/papers/ || true; head -c 3000000 /dev/urandom > %[1]s/papers/blob", ledgerPath)
	out, err := s.command(s.ctx, s.active, "volume", "verify", volume)
	s.must(err)
	// The ledger is being written, so it may be left out of the comparison.
	s.check(strings.Contains(string(out), "identical to the active node") || strings.Contains(string(out), "no differences in the rest"), "verify says %s", out)
	s.refused(s.active, 3, "is the active", "volume", "verify", volume, "--node", s.active)

	flipBit(t, s.backing(standby)+"/tree/papers/blob", 2_000_000)
	s.until("the scrub finds it", 30*time.Second, func() bool {
		st, err := s.status(s.ctx, standby)
		return err == nil && strings.Contains(st.alarm("copies-differ"), "papers/blob")
	})
	s.refused(s.active, 1, "papers/blob", "volume", "verify", volume)

	_, err = s.command(s.ctx, s.active, "volume", "disconnect", volume, "--node", standby, "--yes")
	s.must(err)
	_, err = s.command(s.ctx, s.active, "volume", "resync", volume, "--node", standby, "--yes")
	s.must(err)
	_, err = s.command(s.ctx, s.active, "volume", "connect", volume, "--node", standby)
	s.must(err)
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	_, err = s.command(s.ctx, s.active, "volume", "verify", volume)
	s.must(err)
	s.kept()

	s.refused(s.active, 3, "the spec still has this volume", "volume", "release", volume, "--yes")
	entries, err := s.entries(s.active)
	s.must(err)
	_, err = s.command(s.ctx, s.active, "service", "stop", ledgerName, "--yes")
	s.must(err)
	s.ledger = nil
	file := filepath.Join(s.host(s.active).Dir(), "without.hcl")
	s.must(os.WriteFile(file, []byte(s.spec()), 0o644))
	_, err = s.command(s.ctx, s.active, "apply", file, "--yes", "--remove", ledgerName)
	s.must(err)
	for _, node := range []string{nodeA, nodeB} {
		_, err = s.command(s.ctx, node, "volume", "release", volume, "--yes")
		s.must(err)
		text, err := s.shell(node, "cat %[1]s/ledger; ls -a /srv; test -s %[1]s/papers/blob; echo more >> %[1]s/ledger", ledgerPath)
		s.must(err)
		s.check(strings.Count(text, "\n") >= len(entries) && strings.Contains(text, entries[len(entries)-1]) && !strings.Contains(text, ".hanode"), "on %s: %.300s", node, text)
	}

	// And a volume again, in place, by the order that a refused apply names: nothing is copied on the first node, and the other is filled while the service runs.
	s.sh(nodeB, "rm -r %s", ledgerPath)
	s.ledger = l
	adopt := "hanode volume adopt " + volume + " --from " + ledgerPath
	s.refusal(nil, s.apply(s.ctx))(2, "on a: "+adopt+"; then apply")
	s.sh(nodeA, "sleep 60 < %s/ledger >/dev/null 2>&1 & echo $! > /run/reader", ledgerPath)
	s.refused(nodeA, 3, "stop that process first", "volume", "adopt", volume, "--from", ledgerPath, "--yes")
	s.sh(nodeA, "kill $(cat /run/reader); while kill -0 $(cat /run/reader) 2>/dev/null; do sleep 0.1; done")
	_, err = s.command(s.ctx, nodeA, append(strings.Fields(adopt)[1:], "--yes")...)
	s.must(err)
	s.must(s.apply(s.ctx))
	s.refused(nodeA, 3, "cp -a /srv/old/. "+ledgerPath+"/", "volume", "adopt", volume, "--from", "/srv/old", "--yes")
	s.whoIsActive()
	s.clerk, err = s.startClerk(s.ctx, "again", 4)
	s.must(err)
	s.entered(20)
	s.kept()
	s.alike()
	have, err := s.entries(nodeB)
	s.must(err)
	s.check(len(have) > len(entries) && have[len(entries)] == "more" && slices.Equal(have[:len(entries)], entries), "%d entries of before, and now %d", len(entries), len(have))
}

// flipBit damages a file of a replica as a disk would. It uses a mapping, because the replica would notice a write and resync.
func flipBit(t *testing.T, path string, offset int) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	content, err := unix.Mmap(int(f.Fd()), 0, offset+1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	content[offset] ^= 1
	must(t, unix.Munmap(content))
}
