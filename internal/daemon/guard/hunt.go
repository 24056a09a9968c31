package guard

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/base/cgroup/lineage"
	"github.com/hanode/hanode/internal/base/rt"
)

// UseTracker gives the guard its own reference to the tracker, which then outlives the daemon. Call it once, before Follow.
func (g *Guard) UseTracker(ctx context.Context, t *lineage.Tracker) error {
	files, err := t.Files()
	if err != nil {
		return err
	}
	for _, f := range files {
		defer f.Close()
	}
	return g.request(ctx, kindTracker, 0, nil, files)
}

// Follow has the guard kill the processes of a service by their mark whenever the tracker reports moves that the daemon has not handled.
func (g *Guard) Follow(ctx context.Context, no cluster.ServiceNo, group *cgroup.Group) error {
	dir, err := os.Open(group.Path())
	if err != nil {
		return fmt.Errorf("cannot register service %d with the guard: %w", no, err)
	}
	defer dir.Close()
	return g.request(ctx, kindFollow, no, nil, []*os.File{dir})
}

// chase is the state of the hunt for one service's processes.
type chase struct {
	id     uint64          // of its cgroup; 0: it is not followed
	wanted bool            // for the next scan
	due    bool            // in the current scan
	since  cluster.Instant // when the current hunt first found a process; 0: none was found
	clean  bool            // no process was found since the deadline; only a renewal can bring new ones
}

func (k *keeper) takeTracker() unix.Errno {
	if k.nfds != lineage.HunterFiles || k.hunter != nil {
		return unix.EINVAL
	}
	k.hunter = lineage.NewHunter(k.fds[:k.nfds])
	k.nfds = 0 // all are kept: the links keep the programs attached
	return 0
}

func (k *keeper) follow(s *service) unix.Errno {
	var st unix.Stat_t
	if k.nfds != 1 || k.hunter == nil || unix.Fstat(k.fds[0], &st) != nil {
		return unix.EINVAL
	}
	s.id = st.Ino
	return 0
}

// mustHunt reports whether a service may have a process that the kill of its groups does not reach. Once the daemon is gone, the guard
// does not wait for the deadline: the next daemon would end the guard first, and could not find the process.
func (k *keeper) mustHunt(s *service, a action) bool {
	if a.first {
		s.since, s.clean = 0, false
	}
	return s.id != 0 && (a.kill && !s.clean || k.sock < 0) && k.hunter.Needed(s.id)
}

// enforceIfDue keeps a long scan from delaying a freeze or a kill.
func (k *keeper) enforceIfDue() {
	if now := rt.Now(); k.wake != 0 && now >= k.wake {
		k.wake = k.enforce(now)
	}
}

// hunt kills the processes of the wanted services. It comes after all other actions of a round, because it reads /proc.
// It reports whether another round is needed.
func (k *keeper) hunt(now cluster.Instant) (again bool) {
	for i := range k.services {
		s := &k.services[i]
		if s.due, s.wanted = s.wanted, false; s.due {
			k.prey = append(k.prey, s.id)
		}
	}
	if len(k.prey) == 0 {
		return false
	}
	found := k.hunter.Kill(k.prey, k.enforceIfDue)
	k.prey = k.prey[:0]
	for i := range k.services {
		s := &k.services[i]
		switch {
		case !s.due:
		case !found:
			s.since, s.clean = 0, true
		case s.since == 0:
			s.since, s.clean, again = now, false, true
			var late time.Duration
			if s.watch.killed {
				late = now.Sub(s.watch.deadline)
			}
			k.tell(s, Hunted, now, late, 0, false)
		case now.Sub(s.since) < giveUpAfter:
			again = true
		}
	}
	return again
}
