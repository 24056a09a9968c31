package volume_test

import (
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/replication/image"
	"github.com/hanode/hanode/replication/volume"
)

func init() {
	clients["image-helper"] = func(request string, _ []string) error {
		os.Exit(image.Helper(request))
		return nil
	}
	clients["image-mounter"] = func(dir string, _ []string) error {
		os.Setenv(clientEnv, "image-helper")
		_, err := image.New(image.Config{Path: dir, Size: 1 << 30}, "/proc/self/exe").Mount()
		return err
	}
	clients["image-remover"] = func(dir string, _ []string) error { return image.RemoveStale(dir) }
}

func TestAnImageBehavesAsExt4Does(t *testing.T) {
	if err := image.Supported(); err != nil {
		t.Skip(err)
	}
	m := mount(t, accept(), volume.Active)
	run(t, "image-mounter", m.dir)
	defer run(t, "image-remover", m.dir)
	plain := t.TempDir()
	os.Chmod(plain, 0o755)
	for name := range clients {
		if what, ok := strings.CutPrefix(name, "posix-"); ok {
			run(t, "mkdir", plain+"/"+what)
			run(t, "mkdir", m.dir+"/"+what)
			if want, got := run(t, name, plain+"/"+what), run(t, name, m.dir+"/"+what); got != want {
				t.Errorf("%s: ext4 printed\n%s\nthe image printed\n%s", what, want, got)
			}
		}
	}
}
