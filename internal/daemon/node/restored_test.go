package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// withVolume is a service that has its data on a and b.
const withVolume = `cluster {
  profile = "wan"
  lease   = "3s"
}

service "db" {
  nodes = [%s]

  volume "data" {
    path = %q
  }

  process "sleep" {
    start = ["/bin/sleep", "1000"]
  }
}
`

// runs starts a node and returns how it is ended.
func runs(t *testing.T, dir, name string) (n *Node, end func()) {
	t.Helper()
	n = onFreePort(t, New, Config{DataDir: filepath.Join(dir, name), Socket: filepath.Join(dir, name+".sock"), Version: "test", Log: testLog(name)})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	end = func() {
		if ctx.Err() != nil {
			return
		}
		cancel()
		awaitEnd(t, name, done)
	}
	t.Cleanup(end)
	return n, end
}

// placeForVolume makes a place for a volume, which can be removed after the test.
func placeForVolume(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); err != nil {
		t.Skipf("needs /dev/fuse: %v", err)
	}
	at := filepath.Join(t.TempDir(), "srv")
	t.Cleanup(func() {
		unix.Unmount(at, unix.MNT_DETACH)
		if err := disks.LetGo(at); err != nil {
			t.Error(err)
		}
	})
	return at
}

func isVolume(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.FUSE_SUPER_MAGIC
}

func TestARestoredClusterServesTheVolumesThatAreOnItsMachine(t *testing.T) {
	needNamespace(t)
	addr := func(i int) string { return fmt.Sprintf("127.0.9.%d:7420", i) }
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	dir, at := nstest.MemoryDir(t), placeForVolume(t)
	if _, err := Init(ctx, api.InitOptions{DataDir: filepath.Join(dir, "old"), Name: "keeper", Cluster: "shop", Advertise: addr(4)}, nil); err != nil {
		t.Fatal(err)
	}
	old, end := runs(t, dir, "old")
	apply := func(n *Node, nodes string) error {
		_, err := n.operator.Specs.Apply(ctx, api.ApplyRequest{Order: orderOf("test"), File: "s.hcl", Text: fmt.Sprintf(withVolume, nodes, at)}, nil)
		return err
	}
	eventually(t, "the service can be put in force", func() bool { return apply(old, `"keeper"`) == nil })
	eventually(t, "the volume can be written", func() bool {
		return isVolume(at) && os.WriteFile(filepath.Join(at, "rows"), []byte("6736 rows"), 0o600) == nil
	})
	file := filepath.Join(dir, "backup")
	f, err := os.Create(file)
	if err == nil {
		err = errors.Join(api.OpBackup.Call(ctx, old.operator, f), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	end()

	data.Farewell(filepath.Join(dir, "old"), testLog("old"))
	if err := os.Remove(at); err != nil {
		t.Errorf("the mount point of a member that is gone: %v", err)
	}
	if _, err := Restore(ctx, api.RestoreOptions{File: file, InitOptions: api.InitOptions{DataDir: filepath.Join(dir, "new"), Name: "keeper", Advertise: addr(4)}}, nil); err != nil {
		t.Fatal(err)
	}
	next, _ := runs(t, dir, "new")
	eventually(t, "the service is known", func() bool { return next.byNo(1) != nil })
	if _, err := next.operator.Services.Service(ctx, api.ServiceRequest{Service: "db", Action: api.ActionStart}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the data are served again", func() bool {
		b, err := os.ReadFile(filepath.Join(at, "rows"))
		return err == nil && isVolume(at) && string(b) == "6736 rows"
	})
	eventually(t, "the volume can be written again", func() bool { return os.WriteFile(filepath.Join(at, "more"), nil, 0o600) == nil })
}
