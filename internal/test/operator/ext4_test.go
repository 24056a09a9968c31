package operator

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func needDisks(t *testing.T) {
	nstest.NeedRoot(t)
	_, loop := os.Stat("/dev/loop-control")
	_, mkfs := exec.LookPath("mkfs.ext4")
	_, freeze := exec.LookPath("fsfreeze")
	if err := errors.Join(loop, mkfs, freeze); err != nil {
		t.Skipf("needs loop devices, mkfs.ext4 and fsfreeze: %v", err)
	}
}

func TestAPowerCutDropsOnlyUnsyncedData(t *testing.T) {
	tier.Cluster(t)
	needDisks(t)
	for _, how := range []int{commitJournal, dropJournal} {
		d := must(newDisk(filepath.Join(t.TempDir(), "disk"), "64M"))
		t.Cleanup(func() { unix.Unmount(d.dir, unix.MNT_DETACH) })
		if err := errors.Join(fill(d.dir, "once-1", "1", true), fill(d.dir, "once-2", "2", false), d.cut(how), d.remount()); err != nil {
			t.Fatal(err)
		}
		if found := must(readFiles(d.dir)); !slices.Equal(found["once-1"], []string{"1"}) || slices.Contains(found["once-2"], "2") {
			t.Errorf("after a cut with flag %d, the disk has %v; want only write 1", how, found)
		}
	}
}
