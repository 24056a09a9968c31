// Package meminfo parses /proc/meminfo, in which the kernel reports how much memory the machine has and uses.
package meminfo

import (
	"fmt"
	"strings"
)

// Path is the location of the file.
const Path = "/proc/meminfo"

// Parse returns the fields by name, in bytes or as a count. A line without a number is left out.
func Parse(text string) map[string]int64 {
	fields := map[string]int64{}
	for line := range strings.Lines(text) {
		name, rest, _ := strings.Cut(line, ":")
		var n int64
		if _, err := fmt.Sscan(rest, &n); err != nil {
			continue
		}
		if strings.Contains(rest, "kB") {
			n <<= 10
		}
		fields[name] = n
	}
	return fields
}
