package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// divergedStore returns a cluster in which one node, the owner, has a divergent set with the
// file "last" and so many more. The other node is active. hanode, if set, is the program to run.
func divergedStore(t *testing.T, files int, hanode string) (s *store, owner, other string) {
	s = &store{play: openCluster(t, 8*time.Minute, func(p *product) {
		p.ledger, p.profile = &ledger{mode: "sync", extra: `  alone_ack = "memory"`}, "normal"
		if hanode != "" {
			p.hanode = hanode
		}
	})}
	owner = s.whoIsActive()
	other = otherNode(owner)
	s.must(s.host(other).Die(s.ctx))
	s.sh(owner, `set -e; cd %s; mkdir spool; for i in $(seq %d); do : > spool/$i; done; echo saved > last; sync last`, ledgerPath, files)
	s.must(s.host(owner).Die(s.ctx))
	s.must(s.revive(s.ctx, other))
	s.until("the ledger is forced to "+other, time.Minute, func() bool {
		_, err := s.command(s.ctx, other, "force", ledgerName, "--to", other, "--accept-loss", "--yes", "--i-have-verified-off", owner)
		return err == nil
	})
	s.must(s.await(s.ctx, ledgerName, "active", time.Minute))
	s.must(s.revive(s.ctx, owner))
	s.must(s.await(s.ctx, ledgerName, "protected", 4*time.Minute))
	return s, owner, other
}

// inspectSet lists, compares and restores the set of divergedStore from one node, and returns its name.
func (s *store) inspectSet(node, owner string, files int) string {
	s.Helper()
	divergent := func(args ...string) []byte {
		s.Helper()
		file := filepath.Join(s.host(node).Dir(), "output") // the lab captures only a short output
		s.sh(node, "%s volume divergent %s %s %s > %s", s.binary(node), args[0], ledgerName, strings.Join(args[1:], " "), file)
		out, err := os.ReadFile(file)
		s.must(err)
		return out
	}
	complete := func(now string, args ...string) api.AsideSet {
		s.Helper()
		var a api.VolumeAnswer
		s.must(json.Unmarshal(divergent(append(args, "--json")...), &a))
		if len(a.Sets) != 1 {
			s.Fatalf("%s on %s: %d sets; %q", args, node, len(a.Sets), a.Text)
		}
		seen, spool := map[string]bool{}, 0
		for _, f := range a.Sets[0].Files {
			if seen[f.ID] = true; len(f.Paths) > 0 && strings.HasPrefix(f.Paths[0], "spool/") && f.Now == now {
				spool++
			}
		}
		s.check(spool == files && len(seen) == len(a.Sets[0].Files), "%s on %s: %d of %d files, %d entries, %d ids", args, node, spool, files, len(a.Sets[0].Files), len(seen))
		return a.Sets[0]
	}
	set := complete("", "list")
	complete("gone", "diff", set.Set)
	table := string(divergent("list"))
	s.check(strings.Contains(table, set.Set) && strings.Contains(table, fmt.Sprintf(" %d ", len(set.Files))), "list on %s:\n%s", node, table)
	to := filepath.Join(s.host(owner).Dir(), "restored")
	divergent("restore", set.Set, "last", "--to", to)
	s.sh(owner, "grep -qx saved %s && rm %[1]s", to)
	return set.Set
}

func TestADivergentSetOfAnySizeCanBeHandledFromEveryNode(t *testing.T) {
	onlyInLongSuite(t)
	const files = 20000
	s, owner, other := divergedStore(t, files, "")
	s.inspectSet(owner, owner, files)
	set := s.inspectSet(other, owner, files)

	// A node whose sets cannot be read is an error, and is not mistaken for a node without sets.
	listing := filepath.Join(s.host(owner).Dir(), "srv", ".hanode-*", "divergent", set, "listing")
	s.sh(owner, "f=$(echo %s); echo >> $f", listing)
	s.refused(other, 1, "the list is incomplete", "volume", "divergent", "list", ledgerName)
	s.refused(other, 1, "is damaged", "volume", "divergent", "discard", ledgerName, set, "--yes")
	s.sh(owner, "truncate -s -1 %s", listing)

	_, err := s.command(s.ctx, other, "volume", "divergent", "discard", ledgerName, set, "--yes")
	s.must(err)
	out, err := s.command(s.ctx, owner, "volume", "divergent", "list", ledgerName)
	s.check(err == nil && !strings.Contains(string(out), set), "after the discard: %s, %v", out, err)
}

// HANODE_RELEASED names the hanode of an earlier release. Each version of the command is run
// against each version of the daemon, with the set on an old node and then on a new one.
func TestASmallDivergentSetCanBeHandledDuringAnUpgrade(t *testing.T) {
	released := os.Getenv("HANODE_RELEASED")
	if released == "" {
		t.Skip("needs HANODE_RELEASED")
	}
	const files = 2000 // several pages
	current := filepath.Join(programs(t), "hanode")
	s, owner, other := divergedStore(t, files, released)
	for _, versions := range []map[string]string{{other: current}, {other: released, owner: current}} {
		for node, program := range versions {
			s.hanode = program
			s.must(s.host(node).Die(s.ctx))
			s.until("the other node takes over", time.Minute, func() bool { return s.whoIsActive() == otherNode(node) })
			s.must(s.revive(s.ctx, node))
			s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		}
		for _, s.hanode = range []string{released, current} {
			s.inspectSet(owner, owner, files)
			s.inspectSet(other, owner, files)
		}
	}
}
