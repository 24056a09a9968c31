package volumes

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/replication/journal"
	"github.com/hanode/hanode/replication/journal/disk"
	"github.com/hanode/hanode/replication/tree"
)

// `hanode apply` answers before the server of a volume that it takes out has ended, and `hanode volume release` is the next line of the script.
func TestAReleaseWaitsForTheEndOfTheVolumesServer(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: uses trusted extended attributes")
	}
	for what, serve := range map[string]func(at disks.Place) (end func() error, err error){
		"the server has the backing directory": func(at disks.Place) (func() error, error) {
			f, err := os.Open(at.Backing)
			if err != nil {
				return nil, err
			}
			return f.Close, unix.Flock(int(f.Fd()), unix.LOCK_EX)
		},
		"the volume is still mounted": func(at disks.Place) (func() error, error) {
			return func() error { return nstest.Unmount(at.Path) }, unix.Mount("hanode-test", at.Path, "tmpfs", 0, "")
		},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir()
			at := disks.Place{Path: dir + "/data", Backing: dir + "/back", Number: 1, Files: 1}
			file := dir + "/kept"
			if err := errors.Join(os.Mkdir(at.Path, 0o755), tree.Make(at.Backing), os.WriteFile(at.Backing+"/tree/f", []byte("text"), 0o600),
				journal.WriteHeader(disk.OS{}, at.Backing, journal.Header{Cluster: "c", Service: "s", Volume: "v", Number: 1}),
				journal.StoreState(disk.OS{}, at.Backing, journal.State{Cluster: "c", Whole: true}),
				disks.Write(file, disks.Kept{Had: map[string]disks.Place{"v": at}})); err != nil {
				t.Fatal(err)
			}
			end, err := serve(at)
			if errors.Is(err, unix.EPERM) {
				t.Skip("only root mounts")
			}
			if err != nil {
				t.Fatal(err)
			}
			told := 0
			b := &Handlers{Deps{DataID: func(string) (string, error) { return "c", nil }, Log: slog.New(slog.DiscardHandler), Self: "a"}}
			_, err = b.giveBack(t.Context(), file, "", &api.VolumeRequest{Service: "s", Volume: "v"}, at, new(api.VolumeAnswer), func(s api.Step) {
				told++
				if err := end(); err != nil {
					t.Errorf("%s: %v", s.Text, err)
				}
			})
			if told == 0 {
				end()
			}
			if text, e := os.ReadFile(at.Path + "/f"); err != nil || string(text) != "text" || told != 1 {
				t.Errorf("released: %v; told %d times; the file holds %q: %v", err, told, text, e)
			}
		})
	}
}
