package main

import (
	"io"
	"strings"
	"testing"
)

func TestWordsOfOtherProgramsAreAnsweredWithTheRightCommand(t *testing.T) {
	w := newWorld(t)
	w.want(2, "", "do:   hanode member drain NODE", "standby", "a")
	w.want(2, "", "do:   hanode switchover SERVICE", "move", "web")
	w.want(2, "", "do:   hanode switchover SERVICE", "resource", "move", "web", "--wait")
	w.want(2, "", "do:   hanode member drain NODE", "node", "standby", "a")
	w.want(2, "", "do:   hanode pause --all", "node", "maintenance", "--all")
	w.want(2, "", "do:   hanode service clear SERVICE", "service", "cleanup", "web")
	w.want(2, "", "unknown flag", "status", "move", "--wait")
	w.want(2, "", "nonsense is no command: choose one of", "nonsense")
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
