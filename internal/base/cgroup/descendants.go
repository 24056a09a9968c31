package cgroup

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"
)

// Ancestor is the main process of a program of a service.
type Ancestor struct {
	Pid     int
	Running time.Duration // a time since boot at which it was running; a younger process has reused the pid
	Service *Group        // the watched group
	Origin  string        // the directory of the cgroup in which it was started
}

// Descendants is the substitute for a Tracker. It finds the ancestors and their descendants outside their groups, and captures them.
// It cannot find a process whose parent has exited.
func (w *Watcher) Descendants(ancestors []Ancestor) error {
	pids, err := procNames()
	if err != nil {
		return err
	}
	children, started := map[int][]int{}, map[int]time.Duration{}
	for _, pid := range pids {
		if parent, at, ok := birthOf(pid); ok {
			children[parent], started[pid] = append(children[parent], pid), at
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.groups {
		x.failure = nil
	}
	for _, a := range ancestors {
		x := w.groups[a.Service.Path()]
		if at, lives := started[a.Pid]; x == nil || !lives || at > a.Running+startSlack {
			continue
		}
		family := []int{a.Pid}
		for i := 0; i < len(family) && len(family) <= len(pids); i++ {
			family = append(family, children[family[i]]...)
		}
		for _, pid := range family {
			if w.controls(x, cgroupOf(pid)) {
				continue
			}
			if _, at, ok := birthOf(pid); ok && at == started[pid] {
				w.capture(x, pid, []string{a.Origin, x.dir}, func(pid int) bool { return slices.Contains(family, pid) })
			}
		}
	}
	return nil
}

// startSlack allows for a start time that was noted just before the fork.
const startSlack = time.Second

// birthOf returns the parent of a process and its start time since boot.
func birthOf(pid int) (parent int, at time.Duration, ok bool) {
	const parentField, startField, tick = 1, 19, 10 * time.Millisecond // proc_pid_stat(5), counted from the state
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(f) <= startField {
		return 0, 0, false
	}
	parent, _ = strconv.Atoi(string(f[parentField]))
	ticks, err := strconv.ParseInt(string(f[startField]), 10, 64)
	return parent, time.Duration(ticks) * tick, err == nil
}
