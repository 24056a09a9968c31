package operator

import (
	"testing"
	"time"
)

func TestASplitGroupIsToldFromAMove(t *testing.T) {
	siteOf := func(node string) string { return map[string]string{"a": "paris", "b": "paris", "c": "lyon"}[node] }
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	move := []sign{{service, "a", at(0)}, {frontEnd, "b", at(100)}, {service, "a", at(200)}, {service, "c", at(500)}, {frontEnd, "c", at(600)}}
	if split := findSplit(move, siteOf); split != "" {
		t.Errorf("a move counts as a split: %s", split)
	}
	if findSplit(append(move, sign{frontEnd, "b", at(550)}), siteOf) == "" {
		t.Error("the front end stayed behind, and that was not found")
	}
}
