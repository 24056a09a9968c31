package data

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/replication/image"
)

// DeadMounts finds mounts of volumes that containers still hold after the volume server has exited. Every access to
// such a mount fails with ENOTCONN until the container is restarted.
//
// It remembers the device number of each volume mount. The kernel does not reuse a number while any mount has it, so a
// number that is mounted only in another namespace is a dead mount. No file system is accessed, and other namespaces
// are inspected only after a volume was unmounted.
type DeadMounts struct {
	file    string            // keeps devices across restarts of the daemon
	devices map[string]string // device number: service
}

// NewDeadMounts continues with what an earlier run of the daemon has recorded.
func NewDeadMounts(stateDir string) *DeadMounts {
	d := &DeadMounts{file: filepath.Join(stateDir, "mounted-devices.json")}
	if b, err := os.ReadFile(d.file); err == nil && json.Unmarshal(b, &d.devices) != nil {
		d.devices = nil // damaged by a power cut, which no mount survives
	}
	return d
}

// Find returns the dead mounts by service. services maps the path of each volume to its service.
func (d *DeadMounts) Find(services map[string]string) (map[string][]mounts.Foreign, error) {
	if len(services) == 0 && len(d.devices) == 0 {
		return nil, nil
	}
	own, err := mounts.List()
	if err != nil {
		return nil, err
	}
	devices, gone := map[string]string{}, maps.Clone(d.devices)
	for _, m := range own {
		if service := services[m.Point]; service != "" && (isVolume(m) || image.IsMount(m)) {
			devices[m.Dev] = service
			delete(gone, m.Dev)
		}
	}
	dead := map[string][]mounts.Foreign{}
	if len(gone) > 0 {
		foreign, err := mounts.ListForeign()
		if err != nil {
			return nil, err
		}
		// A new volume may have taken a free number meanwhile, and propagated to other namespaces.
		if own, err = mounts.List(); err != nil {
			return nil, err
		}
		for _, m := range own {
			if services[m.Point] != "" {
				delete(gone, m.Dev)
			}
		}
		for _, m := range foreign {
			if service := gone[m.Dev]; service != "" && (isVolume(m.Mount) || image.IsMount(m.Mount)) {
				devices[m.Dev] = service
				dead[service] = append(dead[service], m)
			}
		}
	}
	if maps.Equal(devices, d.devices) {
		return dead, nil
	}
	d.devices = devices
	b, err := json.Marshal(devices)
	if err == nil {
		err = os.WriteFile(d.file, b, 0o600)
	}
	return dead, err
}

func isVolume(m mounts.Mount) bool { return m.Type == "fuse.hanode" || m.Type == "fuseblk.hanode" }
