package preflight

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/loss"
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

func TestAReturningVolumeIsReportedAsChangedUnlessItWasAdopted(t *testing.T) {
	nstest.NeedRoot(t)
	for adopted, want := range map[bool]string{false: "replaced with a copy", true: ""} {
		b, _ := newChecker(t, "")
		now, next := withVolumes(t, "db", "data"), withVolumes(t, "db", "data", "logs")
		logs := next.Volumes[1].Backing
		must(t, errors.Join(tree.Make(logs), unix.Mkdir(logs+"/header", 0o700), unix.Mkdir(b.StateDir+"/volumes", 0o700),
			journal.StoreState(disk.OS{}, next.Volumes[0].Backing, journal.State{Cluster: daemontest.ClusterID, Stamped: []string{"data", "logs"}}),
			disks.Write(b.StateDir+"/volumes/db.json", disks.Kept{Had: map[string]disks.Place{"logs": {Adopted: adopted}}})))
		encoded, err := b.stored(t.Context(), specOf(now), specOf(next))
		var all map[string]loss.Stored
		must(t, errors.Join(err, json.Unmarshal(encoded, &all)))
		if got := all["db"]; !strings.Contains(got.Distrusted, want) || (got.Distrusted == "") != adopted || (len(got.Unserved) == 1) != adopted {
			t.Errorf("adopted %v: %+v", adopted, got)
		}
	}
}
