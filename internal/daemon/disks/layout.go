package disks

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/image"
)

// LayoutFit finds what keeps this node from serving a volume with the layout and size of a new spec. was is nil if the volume is being added.
func LayoutFit(service string, was, is *cluster.VolumeSpec) []spec.Problem {
	if was == nil {
		if problems := otherLayout(service, is); problems != nil {
			return problems
		}
	}
	if !is.Image() || was != nil && is.Size <= was.Size {
		return nil
	}
	if capacity, known := capacityAt(is.Backing); known && is.Size > capacity {
		return because(fmt.Sprintf("an image of %s does not fit on the file system of %s, which has %s in total", spec.FormatSize(is.Size), is.Backing, human.Bytes(capacity)),
			"choose a smaller size, or enlarge that file system")
	}
	if was != nil && !image.Privileged() {
		return because("the image cannot grow, because the daemon does not have the capability CAP_SYS_RESOURCE", "grant that capability to the daemon and restart it, or keep size = "+fmt.Sprintf("%q", spec.FormatSize(was.Size)))
	}
	return nil
}

// otherLayout finds data of the other layout in a backing directory that was adopted or used before.
func otherLayout(service string, v *cluster.VolumeSpec) []spec.Problem {
	dir := filepath.Join(v.Backing, "tree")
	plain, err := image.PlainFile(dir)
	_, noImage := os.Lstat(filepath.Join(dir, image.FileName))
	switch {
	case err != nil: // BackingFit reports it
	case v.Image() && plain != "":
		return because(fmt.Sprintf("the volume already contains plain files (%s, ...), which cannot be converted to an image in place", plain),
			fmt.Sprintf("run hanode volume release %s/%s --to DIR on that node, apply this spec, and copy the files from DIR into the volume", service, v.Name))
	case !v.Image() && plain == "" && noImage == nil:
		return because("the volume contains an image from an earlier spec", fmt.Sprintf(`set layout = "image" and its size, or run hanode volume release %s/%s --to DIR on that node`, service, v.Name))
	}
	return nil
}

// capacityAt returns the size of the file system on which a directory is or would be created.
func capacityAt(dir string) (bytes int64, known bool) {
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	if err == unix.ENOENT && dir != filepath.Dir(dir) {
		return capacityAt(filepath.Dir(dir))
	}
	return int64(fs.Blocks) * fs.Bsize, err == nil && fs.Blocks > 0
}
