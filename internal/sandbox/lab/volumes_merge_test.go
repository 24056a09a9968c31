package lab

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// Both nodes write, each while the other is away. A person merges the set as the page says, on the
// node that has the set and is not active. HANODE_RELEASED may name an earlier hanode, which then
// writes the set.
func TestWhatBothSidesWroteIsMergedAsThePageSays(t *testing.T) {
	released := os.Getenv("HANODE_RELEASED")
	s := &store{play: openCluster(t, 8*time.Minute, func(p *product) {
		if p.ledger, p.profile = (&ledger{mode: "sync"}), "normal"; released != "" {
			p.hanode = released
		}
	})}
	old := s.whoIsActive()
	now := otherNode(old)
	inVolume := func(host, script string) { t.Helper(); s.sh(host, "set -e; cd %s; %s", ledgerPath, script) }
	said := func(host, line string) string {
		t.Helper()
		out, err := s.command(s.ctx, host, strings.Fields(line)...)
		s.must(err)
		return string(out)
	}
	inVolume(old, "for f in notes draft log old shop.db; do echo common > $f; done; sync log")
	if released != "" { // in a set of 5eec390, a file that was changed within a second before the takeover counts as a collision
		inVolume(old, "sleep 1.1")
	}
	s.must(s.host(now).Die(s.ctx))
	inVolume(old, `for f in notes log offer shop.db; do echo theirs >> $f; done; mkdir letters; mv draft letters/final; rm old
		seq 300000 > letters/long; chown 7:8 letters/long; chmod 640 letters/long; sync log`)
	s.must(s.host(old).Die(s.ctx))
	s.must(s.revive(s.ctx, now))
	s.until("the ledger is forced to "+now, time.Minute, func() bool {
		_, err := s.command(s.ctx, now, "force", ledgerName, "--to", now, "--accept-loss", "--yes", "--i-have-verified-off", old)
		return err == nil
	})
	s.must(s.await(s.ctx, ledgerName, "active", time.Minute))
	if released != "" { // 5eec390 reports a service as active before its volume is mounted
		s.sh(now, `timeout 60 sh -c 'until true >> %s/notes; do sleep 0.1; done'`, ledgerPath)
	}
	inVolume(now, "echo ours >> notes; echo ours > offer")
	s.must(s.revive(s.ctx, old))
	s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
	if released != "" {
		s.hanode = filepath.Join(programs(t), "hanode")
		for _, node := range []string{now, old} {
			s.must(s.host(node).Die(s.ctx))
			s.until("the other node takes over", time.Minute, func() bool { return s.whoIsActive() == otherNode(node) })
			s.must(s.revive(s.ctx, node))
			s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
		}
	}

	var list api.VolumeAnswer
	s.must(json.Unmarshal([]byte(said(now, "volume divergent list "+ledgerName+" --json")), &list))
	if len(list.Sets) != 1 || list.Sets[0].Node != old {
		t.Fatalf("set aside: %+v", list)
	}
	here := strings.NewReplacer("hanode ", "", "files/", ledgerName+"/", "SET", list.Sets[0].Set)
	merge := here.Replace("volume divergent merge files/data SET ")
	s.refused(old, 2, "unknown policy", strings.Fields(merge+"--policy mine")...)
	s.refused(old, 2, "does not change", strings.Fields(merge+"--ours nothing")...)
	s.refused(old, 2, "choose one", strings.Fields(merge+"--ours notes --both notes")...)
	s.refused(old, 2, "Database files appear in", strings.Fields(merge)...) // nobody has said yes
	for _, step := range readPage(t, "../../../docs/troubleshooting/divergent-writes.md", "Merging a set").steps() {
		switch {
		case strings.Contains(step.line, "--policy"):
			inVolume(now, "test -e old")
			s.refused(old, 1, "except for 3 collisions", strings.Fields(merge+"--yes")...)
			said(old, "switchover "+ledgerName+" --to "+old+" --yes --timeout 60s") // the progress moves with the volume
		case strings.Contains(step.line, "discard"):
			again := said(now, merge+"--policy theirs --yes")
			s.check(strings.Contains(again, "nothing to do"), "a second merge says: %s", again)
		}
		out := said(old, here.Replace(step.line)+" --yes")
		t.Logf("%s\n%s", step.line, out)
		s.check(likeShown(step.shown, out) == "", "the page shows %q", likeShown(step.shown, out))
	}
	inVolume(old, `has() { test "$(echo $(cat $1))" = "$2" || { echo $1 has $(cat $1) >&2; false; }; }
		has notes "common theirs"; has log "common theirs"; has offer ours; has offer.theirs theirs; has shop.db common; has letters/final common
		seq 300000 | cmp - letters/long; test $(stat -c %u:%g:%a:%h letters/long) = 7:8:640:1
		test ! -e old; test ! -e draft; test ! -e .hanode-merge-*`)
	s.must(s.await(s.ctx, ledgerName, "protected", 90*time.Second))
	said(old, "volume verify "+ledgerName)
}
