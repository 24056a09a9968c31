package tree

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/test/tier"
)

// The kernel ends a list of names early when a signal is pending, perhaps after "." alone, and the Go runtime sends signals to itself all the time.
func TestADirectoryIsEmptiedWhateverSignalsCome(t *testing.T) {
	disk := mountTmpfs(t)
	tr := newTree(t, filepath.Join(disk, "v"))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	pid, tid := os.Getpid(), unix.Gettid()
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			default:
				unix.Tgkill(pid, tid, unix.SIGURG)
			}
		}
	}()
	defer func() { close(stop); <-ended }()
	dir := filepath.Join(disk, "d")
	fd, err := unix.Open(disk, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	must(t, err)
	defer unix.Close(fd)
	for range tier.Size(200, 5000) {
		must(t, os.Mkdir(dir, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, "a"), nil, 0o600))
		if err := tr.removeAll(fd, "d"); err != nil {
			t.Fatalf("a directory with one file: %v", err)
		}
	}
}
