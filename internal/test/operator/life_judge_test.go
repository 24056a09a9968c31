package operator

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// twoVersions is a ledger in which node a has fsynced one new file and two versions of another, and has written a third without fsync.
func twoVersions() *ledger {
	j := newLedger()
	for _, e := range []event{
		{Kind: eventStart, Epoch: 1},
		{Kind: eventBegin, ID: "1", File: "once-1"}, {Kind: eventSynced, ID: "1"},
		{Kind: eventBegin, ID: "2", File: pinnedFile}, {Kind: eventSynced, ID: "2"},
		{Kind: eventBegin, ID: "3", File: pinnedFile, Over: []string{"2"}}, {Kind: eventSynced, ID: "3"},
		{Kind: eventBegin, ID: "4", File: "once-4"}, {Kind: eventReturned, ID: "4"},
		{Kind: eventBegin, ID: "cut", File: pinnedFile, Over: []string{"3"}}, {Kind: eventOff}, {Kind: eventSynced, ID: "cut"},
		{Kind: eventBegin, ID: "fork", File: pinnedFile, Over: []string{"2"}},
	} {
		e.Node, e.Volume = "a", "v"
		j.add(e)
	}
	return j
}

func TestTheLedgerAccountsForEveryFsyncedWrite(t *testing.T) {
	pinned := func(ids ...string) files { return files{"once-1": {"1"}, pinnedFile: ids} }
	saved := func(node, label, file, id string) []*divergentSet {
		return []*divergentSet{{node: node, label: label, listed: set{file: true}, restored: contents{"v": {file: {id}}}}}
	}
	for _, c := range []struct {
		name    string
		service files
		sets    []*divergentSet
		want    string
	}{
		{"only unsynced writes are missing", pinned("3"), nil, ""},
		{"an overwrite was interrupted", pinned("cut", "3"), nil, ""},
		{"a file is missing", files{pinnedFile: {"3"}}, nil, writeLost},
		{"one block is old", pinned("3", "2"), nil, writeLost},
		{"one block is damaged", pinned("3", damaged), nil, writeLost},
		{"a later overwrite hides the loss", pinned("fork"), nil, writeLost},
		{"a set has the write", pinned("2"), saved("b", mayBeAcknowledged, pinnedFile, "3"), ""},
		{"the file in the set is damaged", pinned("2"), saved("b", mayBeAcknowledged, pinnedFile, damaged), writeLost},
		{"its set is never acknowledged", pinned("2"), saved("b", neverAcknowledged, pinnedFile, "3"), falseLabel},
		{"its set is never fsynced", pinned("2"), saved("b", neverFsynced, pinnedFile, "3"), falseLabel},
		{"a false label without a loss", pinned("3"), saved("b", neverFsynced, "once-1", "1"), falseLabel},
		{"an unsynced write is never fsynced", pinned("3"), saved("b", neverFsynced, "once-4", "4"), ""},
		{"an unsynced write was acknowledged", pinned("3"), saved("b", neverAcknowledged, "once-4", "4"), falseLabel},
		{"no other node was promoted", pinned("3"), saved("a", mayBeAcknowledged, "once-4", "4"), needlessSet},
	} {
		j, got := twoVersions(), violation{}
		_, missing := contents{"v": c.service}.split(j.owed())
		if v := j.verdict(missing, c.sets); v != nil {
			got = *v
		}
		if got.kind != c.want {
			t.Errorf("%s: got %+v, want %q", c.name, got, c.want)
		}
	}
}

func TestEveryByteOfAFileIsChecked(t *testing.T) {
	dir := t.TempDir()
	if err := fill(dir, pinnedFile, "a.1", false); err != nil {
		t.Fatal(err)
	}
	content := must(os.ReadFile(filepath.Join(dir, pinnedFile)))
	intact := func(b []byte) bool { return slices.Equal(writesIn(pinnedFile, b), []string{"a.1"}) }
	if !intact(content) || intact(content[:len(content)-1]) {
		t.Fatal("the file is not distinguished from a truncated one")
	}
	for at := range content {
		if content[at]++; intact(content) {
			t.Fatalf("a change of byte %d is not noticed", at)
		}
		content[at]--
	}
}
