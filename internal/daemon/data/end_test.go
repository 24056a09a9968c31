package data

import (
	"strings"
	"testing"
	"time"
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

func TestAServerThatSurvivesItsKillIsNeitherFencedNorReplaced(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set(func() { r.exitTakes = time.Minute })
		r.inject("fence", "stuck")
		r.wantText(r.v.Fence(r.within(time.Second), "a move"), "stuck")
		r.wantText(r.v.Gone(r.within(10*time.Second)), "has not exited")
		r.wantText(r.v.Replace(r.Context(), nil, 0), "did not exit")
	})
}

func TestShutdownKillsAServerThatFailsAndWaitsForTheProgramsOfTheActiveNode(t *testing.T) {
	for _, active := range []bool{false, true} {
		withRig(t, func(r *rig) {
			if active {
				r.must(r.lead())
			}
			r.inject("stop", "stuck")
			r.inject("fence", "stuck")
			r.equal("killed promptly", timed(r.exit) < time.Second, true)
			r.equal("waited for the programs", r.awaited, active)
		})
	}
}
