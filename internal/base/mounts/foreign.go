package mounts

import (
	"os"
	"strconv"
	"strings"
)

// Foreign is a mount in another mount namespace, such as a container's.
type Foreign struct {
	Mount
	PID     int    // a process in that namespace
	Process string // its name
}

// ListForeign returns the mounts of the other mount namespaces that have a process. It leaves out the namespaces that
// the caller may not inspect.
func ListForeign() ([]Foreign, error) {
	own, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{own: true}
	var out []Foreign
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		dir := "/proc/" + e.Name()
		ns, err := os.Readlink(dir + "/ns/mnt")
		if err != nil || seen[ns] {
			continue
		}
		info, err := os.ReadFile(dir + "/mountinfo")
		if err != nil {
			continue // the process has exited
		}
		seen[ns] = true
		name, _ := os.ReadFile(dir + "/comm")
		for _, m := range Parse(string(info)) {
			out = append(out, Foreign{Mount: m, PID: pid, Process: strings.TrimSpace(string(name))})
		}
	}
	return out, nil
}
