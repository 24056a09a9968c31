package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const sysBlock = "/sys/class/block"

// raidState reads the state of a Linux software RAID array from sysfs (see Documentation/admin-guide/md.rst in the kernel). It does no disk I/O.
func raidState(sys, device string) (string, error) {
	node, err := filepath.EvalSymlinks(device)
	if err != nil {
		return "", fmt.Errorf("the array is not assembled: %w", err)
	}
	attribute := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(sys, filepath.Base(node), "md", name))
		first, _, _ := strings.Cut(strings.TrimSpace(string(b)), " ") // during a reshape, the old value follows in parentheses
		return first
	}
	state, level := attribute("array_state"), attribute("level")
	switch {
	case state == "":
		return "", notRun(device + " is not a software RAID array; use a plugin check for a RAID controller")
	case slices.Contains([]string{"clear", "inactive", "broken"}, state):
		return "", fmt.Errorf("array %s is %s", device, state)
	}
	disks, _ := strconv.Atoi(attribute("raid_disks"))
	missing, _ := strconv.Atoi(attribute("degraded")) // levels without redundancy do not have it
	text := fmt.Sprintf("%s (%s) has %d of %d disks", device, level, disks-missing, disks)
	if action := attribute("sync_action"); action != "" && action != "idle" {
		text += ", sync action: " + action
	}
	tolerated, known := map[string]int{"raid4": 1, "raid5": 1, "raid6": 2}[level]
	if !known {
		tolerated = disks - 1
	}
	switch {
	case missing > max(tolerated, 0):
		return "", fmt.Errorf("failed array: %s", text)
	case missing > 0:
		return "", warning("degraded array: " + text)
	case state == "readonly":
		return "", warning("read-only array: " + text)
	}
	return text, nil
}
