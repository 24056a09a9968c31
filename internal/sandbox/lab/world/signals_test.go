package world

import (
	"os/exec"
	"os/signal"
	"testing"
)

func TestTheProgramsOfAHostDoNotIgnoreStopSignals(t *testing.T) {
	surviveSignals()
	defer signal.Reset()
	for _, name := range []string{"TERM", "INT", "HUP"} {
		if exec.Command("/bin/sh", "-c", "kill -"+name+" $$").Run() == nil {
			t.Errorf("SIG%s was lost", name)
		}
	}
}
