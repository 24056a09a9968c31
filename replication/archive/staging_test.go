package archive

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/replication"
	"github.com/hanode/hanode/replication/delta"
)

const patchSize = 200 * delta.BlockSize

func TestAPatchTakesNoSpaceInTheArchive(t *testing.T) {
	w, id := withFile(t)
	w.overwrite(id, 1)
	before := w.a.st.MirrorBytes
	dir := w.create(root, replication.RewindDir, replication.StagingMode)
	name := replication.PatchDraft
	patch := w.create(dir, name, unix.S_IFREG|0o600)
	w.write(patch, 0, patchSize)
	for _, next := range []string{replication.PatchCommitted, replication.PatchApplied, "end"} {
		w.must(w.follow())
		w.must(w.flush())
		if grown := w.a.st.MirrorBytes - before; grown != 0 {
			t.Errorf("%s takes %d bytes", name, grown)
		}
		if w.must(w.scrub()); w.a.Status().Damaged != "" {
			t.Fatalf("with %s, the scrub reports: %s", name, w.a.Status().Damaged)
		}
		w.do(replication.Op{Kind: replication.Rename, ID: patch, Parent: dir, Name: name, NewParent: dir, NewName: next})
		name = next
	}
	w.do(replication.Op{Kind: replication.Unlink, ID: patch, Parent: dir, Name: name})
	w.do(replication.Op{Kind: replication.Rmdir, ID: dir, Parent: root, Name: replication.RewindDir})
	w.must(w.follow())
	w.wantPoint(delta.When{})
}

func TestOtherFilesAreRecordedDuringARewind(t *testing.T) {
	w, _ := withFile(t)
	dir := w.create(root, replication.RewindDir, replication.StagingMode)
	namesake := w.create(root, replication.PatchCommitted, unix.S_IFREG|0o600)
	recreated := w.create(dir, "2a", unix.S_IFREG|0o600)
	w.write(namesake, 0, patchSize)
	w.write(recreated, 0, patchSize)
	w.do(replication.Op{Kind: replication.Rename, ID: recreated, Parent: dir, Name: "2a", NewParent: root, NewName: "recreated"})
	w.do(replication.Op{Kind: replication.Rmdir, ID: dir, Parent: root, Name: replication.RewindDir})
	w.must(w.follow())
	w.wantPoint(delta.When{})
}
