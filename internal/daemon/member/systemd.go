package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/rt"
)

// Notify keeps systemd informed (sd_notify(3)) until ctx ends, where it asks for that: ready when the log is open and the socket answers ("": there is none);
// alive as long as every loop takes its turn; stopping at the end. Whether there is a quorum stands in the status only: whoever starts one member after the other
// waits for the first, which may wait for the second.
func Notify(ctx context.Context, socket string, members ...*Member) error {
	return NotifyOf(ctx, socket, func() []*Member { return members })
}

// ErrRestartsInPlace is the cause that ends Notify if the process continues with an exec. After "stopping", systemd would kill it at TimeoutStopSec.
var ErrRestartsInPlace = errors.New("the daemon restarts in place")

const (
	notifyEvery = time.Second           // how often the status is compared with the one that was last sent
	notifyStart = 20 * time.Millisecond // how often a start is looked at until it is ready
)

// NotifyOf is Notify for members that come and go.
func NotifyOf(ctx context.Context, socket string, members func() []*Member) error {
	if ok, err := daemon.SdNotify(false, "STATUS=starting"); !ok || err != nil {
		return nil // nobody listens
	}
	every, watched := notifyEvery, false
	if d, err := daemon.SdWatchdogEnabled(false); err == nil && d > 0 {
		every, watched = min(every, d/3), true
	}
	t := rt.NewTicker(notifyStart)
	defer func() { t.Stop() }()
	ready, said := false, ""
	for {
		joined, alive := turns(members(), every)
		status := "STATUS=Waiting for a quorum to admit this member"
		if joined {
			status = "STATUS=Participating in the cluster"
		}
		if !ready && alive && answers(socket) {
			ready = true
			say(daemon.SdNotifyReady)
			t.Stop()
			t = rt.NewTicker(every)
		}
		if status != said {
			said = status
			say(status)
		}
		// Each message wakes systemd. If memory is exhausted, it must then read its code from disk again, which postpones the OOM killer.
		if alive && watched {
			say(daemon.SdNotifyWatchdog)
		}
		select {
		case <-ctx.Done():
			if !errors.Is(context.Cause(ctx), ErrRestartsInPlace) {
				say(daemon.SdNotifyStopping + "\nSTATUS=Handing over and shutting down")
			}
			return nil
		case <-t.C:
			t.Next()
		}
	}
}

// answers says whether somebody accepts connections on a socket.
func answers(socket string) bool {
	if socket == "" {
		return true
	}
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return false
	}
	c.Close()
	return true
}

// Stopping asks the manager for the time that the end of the daemon may take, should that be more than its own TimeoutStopSec.
func Stopping(within time.Duration) {
	say(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", within.Microseconds()))
}

func say(what string) { _, _ = daemon.SdNotify(false, what) } // if nobody listens any more, nobody waits for it

// turns asks every loop for a turn. A loop that has ended is no longer asked about: its member is reported elsewhere.
func turns(members []*Member, within time.Duration) (joined, alive bool) {
	alive = true
	for _, m := range members {
		turn := make(chan bool, 1)
		go func() {
			in := false
			_ = m.On(func(c *decide.Core) { in = c.Joined() })
			turn <- in
		}()
		select {
		case in := <-turn:
			joined = joined || in
		case <-time.After(within):
			alive = false
		}
	}
	return joined, alive
}
