package data

import (
	"strings"
	"testing"
)

func TestAnAlarmOfTheDataSaysWhatHappened(t *testing.T) {
	for cause, want := range map[string][2]string{
		"signal: killed": {"by a signal (killed)", "restarts automatically"},
		"the journal cannot be made durable: fdatasync: input/output error": {"its disk reports I/O errors", ""},
		"the journal takes nothing more: pwritev: no space left on device":  {"its disk is full", "free up space"},
		"the disk of /srv/.hanode-db has not answered for 2s":               {"has not answered for 2s", ""},
	} {
		text, remedy := failure(cause)
		if !strings.Contains(text, want[0]) || !strings.Contains(remedy, want[1]) || want[1] == "" && remedy != "" {
			t.Errorf("%q: %q, %q", cause, text, remedy)
		}
	}
}
