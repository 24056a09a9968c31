package data

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
)

// addRegion gives the service a memory region, and creates the directory of its images.
func (r *rig) addRegion() (images string) {
	places, dir := disks.MemoryPlaces, nstest.MemoryDir(r.T)
	if err := disks.InMemory(dir); err != nil {
		r.Skipf("needs a tmpfs: %v", err)
	}
	disks.MemoryPlaces = []string{dir}
	r.Cleanup(func() { disks.MemoryPlaces = places })
	r.spec.Memories = []cluster.MemorySpec{{Name: "m"}}
	images = filepath.Join(memoryRoot(r.v.Dir), "db")
	r.must(os.MkdirAll(images, 0o700))
	return images
}

func exists(path string) bool { return errOf(os.Lstat(path)) == nil }

func TestMemoryImagesSurviveARestartButNotAMoveToTheOtherSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		images := r.addRegion()
		r.v.Sites = new(otherSite)
		r.run()
		r.equal("images expected at first", r.launched.Start.Memory.Had, false)
		r.restart()
		r.equal("images expected and kept", r.launched.Start.Memory.Had && exists(images), true)
		r.moveAway()
		r.want("stop start")
		r.equal("images expected or kept", r.launched.Start.Memory.Had || exists(images), false)
	})
}

func TestNoServerStartsWithOutdatedImagesOrWithoutATmpfs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		images := r.addRegion()
		r.moveAway()
		r.wantFault("^rename", r.v.dropImages)
		r.wantFault("^unlink "+images, r.tryLaunch)
		r.wantFault("^statfs", r.tryLaunch)
		r.spec.Processes = []cluster.ProcessSpec{{Name: "p", User: "no such user"}}
		r.wantText(r.tryLaunch(), "process p")
		r.want("")
	})
}

func TestRegionsBelongToTheOnlyOtherUserOfTheService(t *testing.T) {
	r := newRig(t)
	r.addRegion()
	for _, next := range []struct {
		user  string
		owner int
	}{{"", 0}, {"4000001", 4000001}, {"4000001", 4000001}, {"4000002", -1}} {
		r.spec.Processes = append(r.spec.Processes, cluster.ProcessSpec{User: next.user})
		m, err := r.v.memory(new(disks.Kept))
		r.must(err)
		r.equal("owner", m.Owner, next.owner)
	}
}

func TestOnlyTheImagesOfRemovedServicesAreDeleted(t *testing.T) {
	r := newRig(t)
	images := r.addRegion()
	for _, kept := range []bool{true, false} {
		r.v.ForgetImages(func(string) bool { return kept })
		r.equal("the images exist", exists(images), kept)
	}
}
