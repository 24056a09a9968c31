package server

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
)

func TestTheCacheOfAnImageIsLimitedForItsTenure(t *testing.T) {
	t.Parallel()
	w, a, _ := quietImage(t, func(w *crashWorld) {
		w.terms = func(v *cluster.VolumeSpec) { v.Layout, v.Size = "image", 1<<30 } // ext4 starts writeback early if space is short
	})
	var root unix.Stat_t
	mustDo(t, unix.Stat(a.base+"/mnt", &root))
	settings := fmt.Sprintf("/sys/class/bdi/%d:%d/", unix.Major(root.Dev), unix.Minor(root.Dev))
	if err := unix.Access(settings+"max_bytes", unix.W_OK); err != nil {
		t.Skipf("needs Linux 6.2 and a writable /sys: %v", err)
	}
	device, err := os.Open(fmt.Sprint("/dev/loop", unix.Minor(root.Dev))) // keeps other tests from getting it
	mustDo(t, err)
	defer device.Close()

	const written, mostCached = 128 << 20, 64 << 20
	stored := func() int64 {
		var st unix.Stat_t
		mustDo(t, unix.Stat(a.base+"/back/tree/hanode-image.ext4", &st))
		return st.Blocks * 512
	}
	before := stored()
	mustDo(t, os.WriteFile(a.base+"/mnt/large", make([]byte, written), 0o600))
	if cached := written - (stored() - before); cached > mostCached {
		t.Errorf("%d MiB of %d are only in the kernel's cache", cached>>20, written>>20)
	}

	w.fence(a)
	for name, want := range map[string]string{"strict_limit": "0", "min_ratio": "0", "max_ratio": "100"} {
		if got, err := os.ReadFile(settings + name); strings.TrimSpace(string(got)) != want {
			t.Errorf("after the tenure, %s of the loop device is %q, want %s: %v", name, got, want, err)
		}
	}
}
