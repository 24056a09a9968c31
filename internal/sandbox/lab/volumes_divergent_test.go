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

// isolateThenWrite isolates the active node, and then appends "more" to a file of its volume before the lease expires.
//
// A writer that runs throughout would not do. It waits for each acknowledgement, so the standby may have received all that it wrote.
func (p *play) isolateThenWrite(active, file string) {
	p.Helper()
	p.sh(active, "echo first > %[1]s; (until [ -e /run/isolated ]; do sleep 0.005; done; echo more >> %[1]s) >/dev/null 2>&1 &", file)
	p.must(p.bed.world.Isolate(p.ctx, active))
	p.must(os.WriteFile(filepath.Join(p.host(active).Dir(), "run", "isolated"), nil, 0o644))
}

// The active is cut off while it writes: what nobody else has is set aside from its copy when it returns, and a person on the new active is told, looks at it, takes a file
// from it and discards it, without knowing which node has it.
func TestWhatWasSetAsideIsSeenFromTheNewActive(t *testing.T) {
	s := openStore(t, &ledger{mode: "sync", fsync: true})
	old, now := s.active, otherNode(s.active)
	s.isolateThenWrite(old, ledgerPath+"/notes")
	s.until("the ledger is active elsewhere", 30*time.Second, func() bool {
		st, err := s.status(s.ctx, now)
		return err == nil && st.service(ledgerName).Active == now
	})
	s.must(s.bed.world.Heal(s.ctx))
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))

	said := func(args ...string) string {
		t.Helper()
		out, err := s.command(s.ctx, now, args...)
		s.must(err)
		return string(out)
	}
	var st api.Status
	s.until("status on "+now+" tells of it", 30*time.Second, func() bool {
		st = api.Status{}
		s.must(json.Unmarshal([]byte(said("status", "--json")), &st))
		v := st.Service(ledgerName).Volumes
		return len(v) == 1 && len(v[0].SetAside) == 1
	})
	aside := st.Service(ledgerName).Volumes[0].SetAside[0]
	s.check(aside.Member == old && aside.Operations > 0 && !aside.Acknowledged, "set aside: %+v", aside)
	alarmed := false
	for _, a := range st.Alarms {
		alarmed = alarmed || a.Code == "divergent" && strings.HasPrefix(a.Text, old+" has divergent writes")
	}
	s.check(alarmed, "no alarm on %s: %+v", now, st.Alarms)
	text := said("explain", ledgerName)
	s.check(strings.Contains(text, "failover of "+ledgerName) && strings.Contains(text, "Divergent writes saved on "+old), "explain says: %s", text)

	volume, dir := ledgerName+"/data", s.host(old).Dir()
	var typed []string // what the runbook says, with the names of here
	for _, c := range pageWith(t, "../../../docs/troubleshooting/divergent-writes.md", "hanode volume divergent restore").commands() {
		typed = append(typed, strings.TrimPrefix(strings.NewReplacer("db/data", volume, "SET", aside.Set, "FILE", "notes", "DIR", dir).Replace(c), "hanode "))
	}
	s.check(len(typed) == 4, "the runbook says %q", typed)
	list := said(strings.Fields(typed[0])...)
	s.check(strings.Contains(list, aside.Set) && strings.HasPrefix(list, "NODE"), "list says: %s", list)
	diff := said(strings.Fields(typed[1])...)
	s.check(strings.Contains(diff, "data:notes"), "diff says: %s", diff)
	t.Logf("\n%s\n%s\n%s\n%s", said("status"), text, list, diff)
	s.refused(now, 2, "restore requires --to DIR", "volume", "divergent", "restore", volume, aside.Set, "notes")
	t.Log(said(strings.Fields(typed[2] + " --reason looking")...))
	s.sh(old, "grep -q more %s/notes", dir)
	s.refused(now, 2, "plan: set "+aside.Set, strings.Fields(typed[3])...)
	text = said(append(strings.Fields(typed[3]), "--yes", "--reason", "nothing in it is missed")...)
	s.check(strings.Contains(strings.Join(strings.Fields(text), " "), "was permanently deleted (D-"), "discard says: %s", text)
	text = strings.Join(strings.Fields(said("events")), " ")
	s.check(strings.Contains(text, "requested by root: nothing in it is missed") && strings.Contains(text, "requested by root: looking"), "events: %s", text)
	s.check(strings.Contains(said("volume", "divergent", "list", volume), "there are no divergent sets"), "it is still listed")
	s.check(!strings.Contains(said("status"), "divergent"), "status still tells of it")
	s.kept()

	// Who leads is said as it is now, not as it was when the servers were asked last.
	said("switchover", ledgerName, "--to", old, "--yes", "--timeout", "20s")
	var v api.VolumeAnswer
	s.must(json.Unmarshal([]byte(said("volume", "status", ledgerName, "--json")), &v))
	for _, n := range v.Nodes {
		s.check((n.Role == "active") == (n.Node == old), "right after the switchover to %s, %s is %q", old, n.Node, n.Role)
	}
}
