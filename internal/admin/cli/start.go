package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/hanode/hanode/internal/api"
)

// Start installs the unit, and this program where the unit expects it, and starts it now and at each boot. It returns the unit's path.
func (u Unit) Start() (string, error) {
	if err := settle(u.Exec[0]); err != nil {
		return "", err
	}
	path, err := u.Install("")
	if err != nil {
		return "", err
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "--now", u.Name}} {
		if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
			return path, &api.Error{Code: api.CodeFailed, What: u.Name + " was installed, but its daemon failed to start", Why: string(bytes.TrimSpace(out)), Do: "journalctl -u " + u.Name + " -n 50; then systemctl enable --now " + u.Name}
		}
	}
	return path, nil
}

// settle puts this program at a path. Another version that is there stays: whoever installed it may want it.
func settle(path string) error {
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer self.Close()
	mine, err := self.Stat()
	if err != nil {
		return err
	}
	if there, err := os.Stat(path); err == nil {
		if !os.SameFile(mine, there) && there.Size() != mine.Size() {
			return &api.Error{Code: api.CodeRefused, What: "the daemon was not started", Why: path + " is a different version from this binary", Do: "replace the installed binary with this one, or run the installed binary"}
		}
		return nil
	}
	next, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fmt.Errorf("cannot install %s: %w", path, err)
	}
	defer os.Remove(next.Name())
	_, err = io.Copy(next, self)
	if err = errors.Join(err, next.Chmod(0o755), next.Sync(), next.Close()); err != nil {
		return fmt.Errorf("cannot install %s: %w", path, err)
	}
	return os.Rename(next.Name(), path)
}
