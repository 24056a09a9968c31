package api

import (
	"strings"
	"testing"
)

// The messages are those of released versions, which remain in the log.
func TestRedactHidesOutputAndFileNames(t *testing.T) {
	for _, text := range []string{
		"process main: exited with status 1; last output: SECRET",
		"the promote command /bin/x exited with status 3: SECRET",
		"restic ended with signal: killed: SECRET",
		"b is not ready to run db: check sql is failing: SECRET",
		"check db/sql on a was not run: SECRET",
		"heartbeat:mysql start returned 6 (not configured): SECRET",
		"heartbeat:mysql monitor timed out after 20s: SECRET",
		"volume data: the file system had errors, and e2fsck repaired it: Entry 'SECRET'",
		"volume data: the file system has errors that e2fsck could not repair (exit status 4): SECRET",
		"nginx rejects its configuration: SECRET",
		"pager.example returned 403 Forbidden SECRET",
		`cannot restore "a\" SECRET": no space left on device`,
		`cannot restore "SECRET last output: SECRET": no space left on device`,
		`the archive does not match the volume at "SECRET…`,
		"/srv/.hanode-db/tree/a SECRET is a mount point",
		"mount point /srv/db is not empty (SECRET, …)",
	} {
		original := &Status{Alarms: []Alarm{{Text: text}}}
		if got := Redact(original).Alarms[0].Text; strings.Contains(got, "SECRET") || got[:10] != text[:10] || original.Alarms[0].Text != text {
			t.Errorf("%q became %q", original.Alarms[0].Text, got)
		}
	}
}

func TestRedactKeepsTheSpec(t *testing.T) {
	for _, text := range []string{`process "main" start: not found`, `write nodes = ["a", "b"] and fence = "required"`} {
		if got := Redact(text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
	if spec := (SpecText{Text: `# "last output: x"`}); Redact(spec) != spec {
		t.Errorf("got %v", Redact(spec))
	}
}
