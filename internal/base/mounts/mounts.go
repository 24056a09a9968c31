// Package mounts lists what is mounted where, as this process sees it. It asks the kernel alone, and no file system: one that hangs keeps nobody waiting.
package mounts

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Mount is one line of /proc/self/mountinfo (proc_pid_mountinfo(5)).
type Mount struct {
	ID     int
	Dev    string // major:minor
	Root   string // the directory of the file system that is mounted
	Point  string // where it is mounted
	Type   string // fuse.hanode
	Source string

	// Protects marks the write protection of a backing directory: a bind mount within one file system, with distinctive options.
	Protects bool
}

// List returns the mounts of this process, one that lies over another after it.
func List() ([]Mount, error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("cannot read the mount table: %w", err)
	}
	return Parse(string(b)), nil
}

var plain = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// Parse reads the text of mountinfo. It leaves out what it does not understand.
func Parse(text string) (out []Mount) {
	devices, parents := map[string]string{}, map[int]string{}
	for line := range strings.Lines(text) {
		before, after, ok := strings.Cut(line, " - ")
		f, kind := strings.Fields(before), strings.Fields(after)
		if !ok || len(f) < 5 || len(kind) == 0 {
			continue
		}
		id, err := strconv.Atoi(f[0])
		if err != nil {
			continue
		}
		m := Mount{ID: id, Dev: f[2], Root: plain.Replace(f[3]), Point: plain.Replace(f[4]), Type: kind[0]}
		if len(kind) > 1 {
			m.Source = plain.Replace(kind[1])
		}
		if devices[f[0]] = m.Dev; len(f) > 5 && strings.HasPrefix(f[5], "ro,nosuid,nodev,noatime,nodiratime") {
			parents[len(out)] = f[1]
		}
		out = append(out, m)
	}
	for i, parent := range parents {
		out[i].Protects = devices[parent] == out[i].Dev
	}
	return out
}
