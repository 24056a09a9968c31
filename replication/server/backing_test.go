package server

import (
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
)

// The journal stands beside the first volume. When the disk of another one was lost, what the journal says of its end says nothing of the files.
func TestACopyOfWhichAVolumeWasMadeAnewIsCompared(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: trees keep trusted attributes")
	}
	for _, served := range []bool{true, false} {
		dir := t.TempDir()
		s := Start{Data: "c", Service: "s", Make: true, Volumes: []cluster.VolumeSpec{{Name: "a", Backing: dir + "/a"}, {Name: "b", Backing: dir + "/b"}}}
		if made, err := s.prepare(volumeSet{}); err != nil || !made {
			t.Fatalf("made: %v, %v", made, err)
		}
		was := journal.State{Cluster: "c", Clean: true}
		if served {
			was.History = replication.History{{Epoch: 1, Gen: 1, First: 1}}
		}
		if err := journal.StoreState(disk.OS{}, dir+"/a", was); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(dir + "/b"); err != nil {
			t.Fatal(err)
		}
		if made, err := s.prepare(volumeSet{}); err != nil || !made {
			t.Fatalf("made again: %v, %v", made, err)
		}
		if st, err := s.loadState(nil, false); err != nil || st.Inconsistent != served {
			t.Errorf("served before: %v; the copy is marked inconsistent: %v, %v", served, st.Inconsistent, err)
		}
	}
}

// A volume server that is killed while it makes the journal of a new service has not lost anything: the next one may lead.
func TestANewCopyIsWholeWhereverItsMakingEnds(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: trees keep trusted attributes")
	}
	dir := t.TempDir() + "/a"
	s := Start{Data: "c", Service: "s", Make: true, Volumes: []cluster.VolumeSpec{{Name: "a", Backing: dir}}}
	for _, lost := range []string{"", "/header"} { // the last that is made
		if lost != "" {
			if err := os.Rename(dir+lost, dir+lost+".tmp"); err != nil {
				t.Fatal(err)
			}
		}
		if made, err := s.prepare(volumeSet{}); err != nil || !made {
			t.Fatalf("made: %v, %v", made, err)
		}
		if made, err := s.prepare(volumeSet{}); err != nil || made {
			t.Fatalf("made again: %v, %v", made, err)
		}
		if st, err := s.loadState(nil, false); err != nil || st.Inconsistent {
			t.Errorf("without %q it is not trusted: %+v, %v", lost, st, err)
		}
	}
}

func TestACopyIsUsedByOneProcess(t *testing.T) {
	dir := t.TempDir()
	f, err := take(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := take(dir); err == nil || !strings.Contains(err.Error(), "has not exited yet") {
		t.Errorf("a second one: %v", err)
	}
	f.Close()
	if f, err = take(dir); err != nil {
		t.Fatal(err)
	}
	f.Close()
}

func TestACopyFromBeforeThisNodeWasAMemberIsComparedFromEndToEnd(t *testing.T) {
	served := replication.History{{Epoch: 1, Gen: 1, First: 1}}
	for _, c := range []struct {
		what  string
		found bool
		st    journal.State
		want  bool
	}{
		{"of another membership", true, journal.State{Clean: true, Boot: "now", History: served}, true},
		{"of this one", false, journal.State{Clean: true, Boot: "now", History: served}, false},
		{"new, or adopted", true, journal.State{Clean: true, Boot: "now"}, false},
	} {
		first := Start{Boot: "now", Found: c.found}
		if got := first.doubts(&c.st); got != c.want {
			t.Errorf("%s: %v", c.what, got)
		}
		next := Start{Boot: "now"} // the node knows it now, and it has not been compared yet
		if got := next.doubts(&c.st); got != c.want {
			t.Errorf("%s, in the next run: %v", c.what, got)
		}
	}
}
