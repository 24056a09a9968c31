package residue

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestTheTypeIsComparedWithTheSuperblock(t *testing.T) {
	for program, accepted := range map[string][]string{"true": nil, "mkfs.ext4": {"ext4"}, "mkfs.ext3": {"ext4", "ext3"}, "mkfs.xfs": {"xfs"}, "mkfs.btrfs": {"btrfs"}} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip(err)
			}
			b := newBed(t)
			image := b.dir + "/image"
			b.create("image")
			b.must(os.Truncate(image, 320<<20))
			b.must(exec.Command(program, "-q", image).Run())
			if readHead(image) == nil {
				t.Skip("the temporary directory does not support O_DIRECT")
			}
			if want, err := exec.Command("blkid", "-p", "-s", "UUID", "-o", "value", image).Output(); err == nil {
				if got := UUID(&cluster.DiskSpec{Device: image, Type: accepted[0]}); got+"\n" != string(want) {
					t.Errorf("the UUID is %s, but blkid says %s", got, want)
				}
			}
			for _, name := range []string{"ext3", "ext4", "xfs", "btrfs"} {
				err := CheckType(&cluster.DiskSpec{Device: image, Type: name})
				if (err == nil) != slices.Contains(accepted, name) || err != nil && err.Found != append(accepted, "")[0] {
					t.Errorf("type = %q: got %v", name, err)
				}
			}
		})
	}
}
