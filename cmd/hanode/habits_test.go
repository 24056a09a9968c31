package main

import (
	"io"
	"strings"
	"testing"
)

func TestWordsOfOtherProgramsAreAnsweredWithTheRightCommand(t *testing.T) {
	w := newWorld(t)
	w.want(2, "", "do:   hanode node drain a", "standby", "a")
	w.want(2, "", "do:   hanode switchover web", "move", "web")
	w.want(2, "", "do:   hanode switchover web", "resource", "move", "web", "--wait")
	w.want(2, "", "do:   hanode node drain a", "node", "standby", "a")
	w.want(2, "", "do:   hanode pause --all", "node", "maintenance", "--all")
	w.want(2, "", "do:   hanode service clear web", "service", "cleanup", "web")
	w.want(2, "", "unknown flag", "status", "move", "--wait")
	w.want(2, "", `unknown command "nonsense"`, "nonsense")
	for word, command := range habits {
		root := commands(w.env(strings.NewReader(""), io.Discard, io.Discard))
		if cmd, _, err := root.Find([]string{word}); err != nil || cmd != root {
			t.Errorf("%s is a command of its own", word)
		}
		if err := parseAsTyped(root, command, true); err != nil {
			t.Errorf("%s: %q: %v", word, command, err)
		}
	}
}
