// Package oldcode finds processes that still run an executable or a shared library that has been replaced on disk, as after a package upgrade.
//
// It reads /proc only, and never touches the files themselves, which may be on a file system that hangs. It does not notice changed scripts or JAR files,
// because interpreters do not map them as executable.
package oldcode

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// deleted is what the kernel appends to the name of a file that was removed or replaced.
const deleted = " (deleted)"

// Finding is a process that runs old code. The zero value means that there is none.
type Finding struct {
	PID  int
	File string // the first replaced file that it maps
}

// Exited reports whether the process is gone. One that executes itself again keeps its pid, which only Find notices.
func (f Finding) Exited() bool {
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", f.PID))
	return err != nil
}

// Find returns the first of these processes that runs old code.
// Workers share the libraries of their parent, so the memory map is read for only the first process of each executable.
func Find(pids []int) Finding {
	seen := map[string]bool{}
	for _, pid := range pids {
		exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		if err != nil || seen[exe] {
			continue
		}
		seen[exe] = true
		maps, err := os.Open(fmt.Sprintf("/proc/%d/maps", pid))
		if err != nil {
			continue // it has exited
		}
		file := replacedIn(maps)
		maps.Close()
		if file != "" {
			return Finding{pid, file}
		}
	}
	return Finding{}
}

// replacedIn returns the first executable mapping of a deleted file in the format of /proc/PID/maps, or "".
func replacedIn(maps io.Reader) string {
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		line, ok := strings.CutSuffix(lines.Text(), deleted)
		if !ok {
			continue
		}
		fields, slash := strings.Fields(line), strings.IndexByte(line, '/')
		if len(fields) > 1 && strings.Contains(fields[1], "x") && slash >= 0 && !isScratch(line[slash:]) {
			return strings.TrimSuffix(line[slash:], ".dpkg-new")
		}
	}
	return ""
}

// isScratch reports whether a path is anonymous memory, or a place where programs generate or unpack code and delete it at once.
func isScratch(path string) bool {
	return slices.ContainsFunc([]string{"/memfd:", "/SYSV", "/[", "/anon_", "/dev/", "/run/"}, func(s string) bool { return strings.HasPrefix(path, s) }) ||
		slices.ContainsFunc([]string{"/tmp/", "/temp/", "/.cache/", "/#"}, func(s string) bool { return strings.Contains(path, s) })
}

// upgraded are paths whose modification time changes when packages or programs are installed.
var upgraded = []string{"/var/lib/dpkg/status", "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/etc/ld.so.cache"}

// Stamp returns a value that changes when software is installed in the usual ways. It costs a few system calls.
func Stamp() (sum int64) {
	for _, path := range upgraded {
		if st, err := os.Stat(path); err == nil {
			sum += st.ModTime().UnixNano()
		}
	}
	return sum
}
