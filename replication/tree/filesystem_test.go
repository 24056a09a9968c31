package tree

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/nstest"
)

func TestTheMountInstanceIsTheSameThroughEveryMountPoint(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) {
			dir := mountImage(t, 320<<20, "mkfs."+kind, "-q")
			first := MountInstance(dir)
			if first == 0 {
				t.Fatal("the instance is unknown")
			}
			bound := t.TempDir()
			must(t, unix.Mount(dir, bound, "", unix.MS_BIND, ""))
			if got := MountInstance(bound); got != first {
				t.Errorf("a bind mount is instance %d, not %d", got, first)
			}
			must(t, nstest.Unmount(bound))
		})
	}
}
