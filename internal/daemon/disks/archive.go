package disks

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/base/human"
	"github.com/hanode/hanode/replication/archive"
)

// deviceOf returns the file system that holds a path, or that would hold it.
func deviceOf(path string) uint64 {
	var st syscall.Stat_t
	for syscall.Stat(path, &st) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return st.Dev
}

// SharesFileSystem reports whether the archive of a service is on the same file system as one of its volumes.
func SharesFileSystem(sv *cluster.ServiceSpec) bool {
	dev := deviceOf(sv.RewindDir())
	return slices.ContainsFunc(sv.Volumes, func(v cluster.VolumeSpec) bool { return deviceOf(v.Backing) == dev })
}

// measureWait limits how long ArchiveFit counts the files of a volume. What it has counted by then is a lower bound.
const measureWait = time.Second

// ArchiveFit checks that a node can begin an archive. summary describes the disk space that it needs, unless the archive exists.
// outgrown says why it could not keep the state before a rewrite of all data.
func ArchiveFit(sv *cluster.ServiceSpec, node, stateDir string) (summary, outgrown string, problems []spec.Problem) {
	dir := sv.RewindDir()
	refuse := func(what, remedy string) (string, string, []spec.Problem) {
		return "", "", []spec.Problem{{Node: node, Service: sv.Name, Where: "rewind", What: what, Remedy: remedy}}
	}
	if inside(dir, stateDir) || inside(stateDir, dir) {
		return refuse(fmt.Sprintf("the archive directory %s overlaps with hanode's directory %s", dir, stateDir), "set dir in the rewind block to a separate directory")
	}
	exists, err := archive.CheckDir(dir, sv.Name)
	if err != nil {
		return refuse(err.Error(), "set dir in the rewind block to another directory, or move the files out of this one")
	}
	free, total, err := archive.Space(dir)
	if err != nil {
		return refuse(err.Error(), "set dir in the rewind block to a directory on a local file system")
	}
	ctx, cancel := context.WithTimeout(context.Background(), measureWait)
	defer cancel()
	var needs int64
	for _, v := range sv.Volumes {
		needs += allocated(ctx, filepath.Join(v.Backing, "tree"))
	}
	limits := archive.Limits{Keep: sv.Rewind.Keep, MaxSize: sv.Rewind.MaxSize, MinFree: sv.Rewind.MinFree}
	maxSize, minFree := limits.Effective(total)
	if exists { // only its recorder knows how much of the used space is history
		return "", limits.Outgrown(needs, total-minFree-needs), nil
	}
	if missing := needs + minFree - free; missing > 0 {
		return refuse(fmt.Sprintf("%s is missing for the archive in %s: its mirror needs %s, min_free is %s, and %s is free",
			human.Bytes(human.RoundUp(missing)), dir, human.Bytes(needs), human.Bytes(minFree), human.Bytes(free)),
			"free that much space, lower min_free, set dir to another file system, or limit nodes in the rewind block to other nodes")
	}
	return archiveNeeds(needs, ctx.Err() == nil, maxSize, free-minFree), limits.Outgrown(needs, free-minFree-needs), nil
}

// archiveNeeds describes the disk space of a new archive. A node without data may get any amount from another node.
func archiveNeeds(measured int64, complete bool, maxSize, available int64) string {
	mirror := human.Bytes(measured) + " for its mirror"
	switch {
	case !complete:
		mirror = "more than " + mirror
	case measured == 0:
		mirror = "as much space as the volumes for its mirror (unknown, because this node has no data yet)"
	}
	return fmt.Sprintf("%s and up to %s for history; %s is free above min_free", mirror, human.Bytes(min(maxSize, available-measured)), human.Bytes(available))
}

func inside(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// allocated adds up the disk space of the files below a directory.
func allocated(ctx context.Context, dir string) (sum int64) {
	filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ctx.Err()
		}
		if info, err := os.Lstat(path); err == nil {
			st := info.Sys().(*syscall.Stat_t)
			sum += st.Blocks * 512 / int64(max(st.Nlink, 1))
		}
		return ctx.Err()
	})
	return sum
}
