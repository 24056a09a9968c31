package mounts

import (
	"fmt"
	"os"
	"strings"
)

// DeviceName returns the name under which /sys/fs lists the block device major:minor. root is "" except in tests.
func DeviceName(root, dev string) (string, error) {
	text, err := os.ReadFile(root + "/sys/dev/block/" + dev + "/uevent")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "DEVNAME="); ok {
			return strings.ReplaceAll(name, "/", "!"), nil
		}
	}
	return "", fmt.Errorf("the block device %s has no name", dev)
}

// Ext4LacksJournal reports whether a device is mounted as ext4 without a journal. It is false if sysfs cannot tell.
func Ext4LacksJournal(root, dev string) bool {
	name, err := DeviceName(root, dev)
	if err != nil {
		return false
	}
	task, err := os.ReadFile(root + "/sys/fs/ext4/" + name + "/journal_task")
	return err == nil && strings.TrimSpace(string(task)) == "<none>"
}
