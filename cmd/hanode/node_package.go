package main

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/hanode/hanode/internal/admin/ssh"
	"github.com/hanode/hanode/internal/daemon/witness"
)

// repack returns the package that replaces program on a machine if this command was installed from one, and program itself if it was not.
// An error says why the machine cannot get the package.
func repack(ctx context.Context, program *ssh.Manifest, role string, target *ssh.Facts, scratch *tempDirs) (*ssh.Manifest, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	switch manager := ssh.ManagerOf(ctx, self); {
	case manager == "":
		return program, nil
	case manager != "dpkg":
		return nil, fmt.Errorf("an installed %s package cannot be copied", manager)
	case target.Packages != manager:
		return nil, fmt.Errorf("it does not use %s", manager)
	}
	dir, err := scratch.create()
	if err != nil {
		return nil, err
	}
	return ssh.Repack(ctx, dir, ssh.Unit(role), witness.Service(witness.Program, witness.DataDir).Text())
}

// tempDirs collects the temporary directories of a command.
type tempDirs struct {
	mu   sync.Mutex
	dirs []string
}

func (s *tempDirs) create() (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, err := os.MkdirTemp("", "hanode-package-")
	if err == nil {
		s.dirs = append(s.dirs, dir)
	}
	return dir, err
}

func (s *tempDirs) remove() {
	for _, dir := range s.dirs {
		os.RemoveAll(dir)
	}
}
