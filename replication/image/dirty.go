package image

import (
	"errors"
	"os"
	"strconv"
	"syscall"
)

// dirtyLimit bounds the data that programs have written to an image and the kernel has not yet passed to the volume. Writeback starts at half of it.
//
// By default the kernel collects up to a fifth of the memory first. Replication would then be idle while a program works, a planned move could not flush
// in time, and a failover would lose all of it.
const dirtyLimit = 32 << 20

// limitDirtyPages applies dirtyLimit to a device, given as major:minor. The settings exist from Linux 6.2 on (Documentation/ABI/testing/sysfs-class-bdi).
func limitDirtyPages(device string) error {
	restoreDirtyPages(device) // a minimum that was left behind could exceed the new maximum
	limit := strconv.Itoa(dirtyLimit)
	switch err := setBackingDevice(device, "max_bytes", limit); {
	case errors.Is(err, syscall.EINVAL):
		return nil // the limit of the whole host is lower
	case err != nil:
		return err
	}
	// Without a minimum, the device's share starts at zero and grows with its part in the host's recent writes. The kernel refuses one if little is left to share.
	_ = setBackingDevice(device, "min_bytes", limit)
	return setBackingDevice(device, "strict_limit", "1")
}

// restoreDirtyPages restores the kernel's defaults, because the settings would outlast the image and apply to the next user of the loop device.
func restoreDirtyPages(device string) {
	for _, s := range [...][2]string{{"strict_limit", "0"}, {"min_ratio", "0"}, {"max_ratio", "100"}} {
		_ = setBackingDevice(device, s[0], s[1]) // what cannot be restored could not be set either
	}
}

func setBackingDevice(device, setting, value string) error {
	f, err := os.OpenFile("/sys/class/bdi/"+device+"/"+setting, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(value)
	return err
}
