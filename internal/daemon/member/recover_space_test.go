package member

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestARecoveryIsNotRequestedOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skip("needs root: mount a small tmpfs: " + err.Error())
	}
	defer func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) }()
	wantFailure(t, errOf((&Dir{Path: dir}).OrderRecover(nil, "test", "")), "Free up space")
	if pending, err := FinishRecover(dir); pending || err != nil {
		t.Errorf("the next start finds a request: %v, %v", pending, err)
	}
}
