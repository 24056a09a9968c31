package world

import (
	"os/exec"
	"os/signal"
	"testing"
)

func TestTheProgramsOfAHostDoNotIgnoreSIGTERM(t *testing.T) {
	surviveSignals()
	defer signal.Reset()
	if exec.Command("/bin/sh", "-c", "kill $$").Run() == nil {
		t.Error("the signal was lost")
	}
}
