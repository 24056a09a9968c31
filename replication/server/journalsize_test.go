package server

import (
	"os"
	"slices"
	"testing"
)

// The nodes restart one at a time, as in a rolling upgrade. They keep their journals, which differ in size meanwhile.
func TestASecondVolumeEnlargesAnExistingJournal(t *testing.T) {
	mostlyWaits(t)
	const size, segment = 144<<20 + 1000, 9 << 20 // a segment is a 16th of the size, in whole blocks
	w := newChangingWorld(t)
	w.change(w.a, "logs")
	w.start(w.b)
	w.awaitInSync()
	w.write(w.a, "mnt-logs/before")

	addVolumes := w.more
	w.more = func(n *crashNode, s *Start) {
		addVolumes(n, s)
		s.Volumes[1].JournalSize = size
	}
	w.stop(w.b)
	w.degrade(w.b.no)
	w.start(w.b)
	w.awaitInSync()
	w.write(w.a, "mnt-logs/during")

	w.change(w.b, "logs")
	w.start(w.a)
	w.awaitInSync()
	w.has(w.b, "mnt/first", "mnt-logs/before", "mnt-logs/during")
	f, err := os.Create(w.b.base + "/mnt-logs/after")
	noErr(t, err)
	for range segment / (16 << 10) { // fills the last old segment, with writes that are too small for the bulk path
		_, err := f.Write(make([]byte, 16<<10))
		noErr(t, err)
	}
	noErr(t, f.Sync())
	noErr(t, f.Close())
	for _, n := range []*crashNode{w.a, w.b} {
		files, err := os.ReadDir(n.base + "/back/journal")
		noErr(t, err)
		if !slices.ContainsFunc(files, func(f os.DirEntry) bool {
			info, err := f.Info()
			return err == nil && info.Size() == segment
		}) {
			t.Errorf("the journal on %s has no segment of %d bytes: %v", n.name, segment, files)
		}
	}
}
