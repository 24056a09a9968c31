package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestADivergentFileIsNeverRestoredThroughTheServersOwnMount(t *testing.T) {
	dir := t.TempDir()
	w := &works{start: Start{Volumes: []cluster.VolumeSpec{{Path: dir + "/db", Backing: dir + "/backing"}}}}
	for to, inside := range map[string]bool{"/db": true, "//db/f": true, "/./db/": true, "/other/../db": true, "/db/../f": true, "/db2": false} {
		args := fmt.Appendf(nil, `{"to": %q}`, dir+to)
		_, err := w.divergent(t.Context(), Order{What: "divergent-restore", Args: args})
		wantEqual(t, to, strings.Contains(fmt.Sprint(err), "inside the volume"), inside)
	}
}
