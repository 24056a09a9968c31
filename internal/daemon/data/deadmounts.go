package data

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/base/mounts"
	"github.com/hanode/hanode/replication/image"
)

// DeadMounts finds mounts of volumes that containers still hold after the volume server has exited. Every access to
// such a mount fails with ENOTCONN until the container is restarted.
//
// It remembers the device of each volume mount. A device that is mounted only in another namespace is a dead mount.
// No volume is accessed, and other namespaces are inspected only after a volume was unmounted.
type DeadMounts struct {
	file    string            // keeps devices across restarts of the daemon
	devices map[string]string // result of deviceID, or an older version's bare device number: service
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
			id := deviceID(m.Dev)
			devices[id] = service
			delete(gone, id)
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
				delete(gone, deviceID(m.Dev))
				delete(gone, m.Dev)
			}
		}
		for _, m := range foreign {
			if !isVolume(m.Mount) && !image.IsMount(m.Mount) {
				continue
			}
			id := deviceID(m.Dev)
			if service := cmp.Or(gone[id], gone[m.Dev]); service != "" {
				devices[id] = service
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

// deviceID identifies one use of a device number. The kernel gives a free number to the next mount, which may belong to
// another daemon, such as one in a sandbox. Each attachment of a loop device has a new sequence number (Linux 5.15), and
// each FUSE file system has a new directory in sysfs.
func deviceID(number string) string {
	if seq, err := os.ReadFile("/sys/dev/block/" + number + "/diskseq"); err == nil {
		return number + "/" + strings.TrimSpace(string(seq))
	}
	var dir unix.Stat_t
	if unix.Stat("/sys/class/bdi/"+number, &dir) != nil {
		return number
	}
	return fmt.Sprint(number, "/", dir.Ino)
}

func isVolume(m mounts.Mount) bool { return m.Type == "fuse.hanode" || m.Type == "fuseblk.hanode" }
