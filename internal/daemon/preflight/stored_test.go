package preflight

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/tree"
)

func TestValidationWaitsUntilARemovedVolumeIsUnmounted(t *testing.T) {
	nstest.NeedRoot(t)
	useUnits(t, nil)
	b, _ := newChecker(t, "")
	path, backing := t.TempDir(), t.TempDir()
	compiled, err := serviceWith(t, fmt.Sprintf("volume \"data\" {\npath = %q\nbacking = %q\n}", path, backing)).Encode()
	must(t, err)
	must(t, tree.Protect(backing))
	must(t, unix.Mount("old-volume", path, "tmpfs", 0, ""))
	must(t, unix.Mkdir(path+"/files", 0o700))
	removed := make(chan error, 2)
	time.AfterFunc(300*time.Millisecond, func() {
		removed <- nstest.Unmount(path)
		removed <- tree.Unprotect(backing)
	})
	out, err := b.Validate(t.Context(), api.ValidateRequest{Compiled: compiled, Services: []string{"web"}})
	must(t, <-removed)
	must(t, <-removed)
	must(t, err)
	wantText(t, out.Problems, "")
}
