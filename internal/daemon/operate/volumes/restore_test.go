package volumes

import (
	"errors"
	"os"
	"testing"

	"github.com/hanode/hanode/cluster"
)

func TestARestoreStaysOutOfEveryBackingDirectory(t *testing.T) {
	top := t.TempDir()
	if err := errors.Join(os.MkdirAll(top+"/web/tree", 0o700), os.Symlink("web/tree", top+"/link")); err != nil {
		t.Fatal(err)
	}
	spec := &cluster.Spec{Services: []cluster.ServiceSpec{
		{Name: "db", Nodes: []string{"a"}, Volumes: []cluster.VolumeSpec{{Backing: top + "/db"}}, Rewind: &cluster.RewindSpec{}},
		{Name: "web", Nodes: []string{"a"}, Volumes: []cluster.VolumeSpec{{Backing: top + "/web"}}}}}
	for dir, want := range map[string]bool{"/db/tree": true, "/db.rewind": true, "/web/tree/x": true, "/link/new/x": true, "/webs": false, "": false} {
		if got := inDataDirectory(spec, "a", top+dir); got != want {
			t.Errorf("%q: got %v", dir, got)
		}
	}
}
