package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/rt"
)

const (
	needsEvery = time.Second
	// healthLasts is the age at which a member's report about itself is outdated.
	healthLasts = 15 * time.Second
)

// watchNeeds raises alarms for members that send heartbeats, but could not take part in a failover.
// Every node raises them for all members, so that its status is correct without asking another node.
func (n *Node) watchNeeds(ctx context.Context) error {
	rt.Every(ctx, needsEvery, func() {
		look := n.look()
		defer look.clearOthers(alarm.ConnectionFailed, alarm.CannotVote)
		if n.m.NeedsMet() {
			return
		}
		c := n.m.Snapshot()
		st := c.State()
		reachable := func(no cluster.MemberNo) bool { return st.Member(no) != nil && (no == c.Self() || c.Alive(no)) }
		failed := map[string][]string{} // by pair of members
		for _, h := range n.m.Health() {
			if name := st.MemberName(h.Member); h.LogFailed && !reachable(h.Member) && st.Group.IsVoter(h.Member) {
				look.raise(alarm.CannotVote.Do("check whether the disk that holds the state directory on "+name+" is read-only, full or faulty. The daemon there has exited, so start it after the repair"), name)
			}
			if !h.Alive || h.Age > healthLasts || !reachable(h.Member) {
				continue
			}
			from := st.MemberName(h.Member)
			if h.LogStalled && st.Group.IsVoter(h.Member) {
				look.raise(alarm.CannotVote, from)
			}
			for _, no := range h.Unconnected.List() {
				if to := st.Member(no); reachable(no) {
					pair := min(from, to.Name) + "/" + max(from, to.Name)
					failed[pair] = append(failed[pair], fmt.Sprintf("from %s to %s (%s)", from, to.Name, strings.Join(to.Addrs, ", ")))
				}
			}
		}
		for pair, directions := range failed {
			slices.Sort(directions)
			look.raise(alarm.ConnectionFailed, pair, strings.Join(directions, " and "))
		}
	})
	return nil
}

// lookAtCgroups records whether this node could start processes, and reports whether it could not.
func (n *Node) lookAtCgroups() (broken bool) {
	why := ""
	if !n.simulated() && slices.ContainsFunc(n.list(), func(s *hosted) bool { return s.cold() && !s.IsActive() }) {
		why = cgroupFault(n.root.Path())
	}
	n.cgroupFault.Store(why)
	return why != ""
}

// cgroupFault returns why no process could be started in a new cgroup below root, or "".
func cgroupFault(root string) string {
	probe := filepath.Join(root, "@probe") // no service can have this name
	if err := os.Mkdir(probe, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Sprintf("cannot create a cgroup (check cgroup.max.descendants and the mount options): %v", err)
	}
	_ = os.Remove(probe) // the next probe tries again
	number := func(dir, file string) (int, error) {
		text, _ := os.ReadFile(filepath.Join(dir, file)) // it exists only if the controller is enabled
		return strconv.Atoi(strings.TrimSpace(string(text)))
	}
	for dir := root; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if limit, err := number(dir, "pids.max"); err == nil {
			if tasks, err := number(dir, "pids.current"); err == nil && tasks >= limit {
				return fmt.Sprintf("the cgroup %s has reached its limit of %d tasks (pids.max, or TasksMax in systemd)", dir, limit)
			}
		}
	}
	return ""
}
