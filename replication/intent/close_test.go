package intent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hanode/hanode/replication/journal/disk"
)

// A request of an aborted mount can reach the log after Close. It must not write to the file that has taken over the descriptor.
func TestAClosedLogWritesNothing(t *testing.T) {
	dir := t.TempDir()
	l, err := Create(disk.OS{}, dir)
	must(t, err)
	must(t, l.Close())
	other, err := os.Create(filepath.Join(dir, "other"))
	must(t, err)
	defer other.Close()
	if l.Flush(l.Add(write(1, 0, 1), 1)) == nil {
		t.Error("the flush of a closed log succeeded")
	}
	info, err := other.Stat()
	if must(t, err); info.Size() != 0 {
		t.Errorf("the closed log wrote %d bytes to another file", info.Size())
	}
}
