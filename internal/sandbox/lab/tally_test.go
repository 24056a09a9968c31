package lab

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/sandbox/demoapp"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// The service with memory of the lab: counters in a region, and clerks that count through its address.
const (
	tallyName = "tally"
	tallyVIP  = "10.77.0.102"
	tallyPort = 8082
)

func tallySpec(self []string, standby string) string {
	argv := []string{}
	for _, a := range append(append([]string(nil), self...), demoapp.TallyCommand, "--listen", fmt.Sprintf(":%d", tallyPort)) {
		argv = append(argv, fmt.Sprintf("%q", a))
	}
	return fmt.Sprintf(`
service %q {
  nodes = [%q, %q]

  vip "%s/24" {}

  memory "tally" {
    size = "1MiB"
  }

  process "tally" {
    start   = [%s]
    ready   = "started"
    standby = %q
  }

  on_failure {
    restarts = 100
    backoff  = "50ms"
  }
}
`, tallyName, nodeA, nodeB, tallyVIP, strings.Join(argv, ", "), standby)
}

// counters is a cluster with the tally, on which situations with memory are played.
type counters struct {
	*play
	clerk  *clerk
	active string
}

func openCounters(t *testing.T) *counters {
	t.Helper()
	return openWithServices(t, tallySpec(testSelf(t), "hot"))
}

// openWithServices is a cluster with the services of this spec.
func openWithServices(t *testing.T, services string) *counters {
	t.Helper()
	return &counters{play: openCluster(t, 8*time.Minute, func(p *product) { p.slowDisks, p.more = true, services })}
}

// begin waits until the tally is protected, and lets clerks count.
func (c *counters) begin(t *testing.T, prefix string) {
	t.Helper()
	c.T = t
	c.must(c.await(c.ctx, tallyName, "protected", 60*time.Second))
	c.active = c.where()
	var err error
	c.clerk, err = c.clerkAt(c.ctx, fmt.Sprintf("%s:%d", tallyVIP, tallyPort), prefix, 4)
	c.must(err)
	c.counted(50)
}

func (c *counters) where() string {
	c.Helper()
	st, err := c.status(c.ctx)
	c.must(err)
	return st.service(tallyName).Active
}

// counted waits until so many more were acknowledged.
func (c *counters) counted(n int) {
	c.Helper()
	before, _ := c.clerk.acked()
	c.until("counters are acknowledged", 30*time.Second, func() bool {
		es, err := c.clerk.acked()
		return err == nil && len(es) >= len(before)+n
	})
}

// kept stops the clerks and checks that no counter is behind what was acknowledged.
func (c *counters) kept(since cluster.Instant) {
	c.Helper()
	c.must(c.clerk.stop(c.ctx))
	es, err := c.clerk.acked()
	c.must(err)
	res, err := c.host(client).Exec(c.ctx, world.Cmd{Argv: []string{"/bin/bash", "-c", fmt.Sprintf("exec 3<>/dev/tcp/%s/%d; echo all >&3; sed /^[.]$/q <&3", tallyVIP, tallyPort)}})
	c.must(err)
	count, highest := map[string]int{}, map[string]int{}
	for line := range strings.Lines(string(res.Stdout)) {
		if f := strings.Fields(line); len(f) == 3 {
			count[f[0]], _ = strconv.Atoi(f[1])
			highest[f[0]], _ = strconv.Atoi(f[2])
		}
	}
	acked := map[string]int{}
	for _, e := range es {
		cut := strings.LastIndexByte(e.text, '-')
		name, n := e.text[:cut], 0
		n, _ = strconv.Atoi(e.text[cut+1:])
		if acked[name]++; highest[name] < n+1 {
			c.Errorf("counter %s is at %d, and %d was acknowledged", name, highest[name], n+1)
			break
		}
	}
	for name, n := range acked {
		c.check(count[name] >= n, "%s was counted %d times, and %d were acknowledged", name, count[name], n)
	}
	longest, _ := gap(es, since.Add(-time.Second))
	c.Logf("%d acknowledged, none missing; longest time without one: %v", len(es), longest.Round(time.Millisecond))
}

// TestCountersInARegionNeverGoBack lets what can happen to a service with memory happen to one cluster: every counter that was acknowledged is there on whoever
// serves next.
func TestCountersInARegionNeverGoBack(t *testing.T) {
	c := openCounters(t)
	t.Run("the active dies, returns and is in sync again", func(t *testing.T) {
		c.begin(t, "a")
		old, at := c.active, probe.Now()
		c.must(c.host(old).Die(c.ctx))
		c.until("the tally is active elsewhere", 30*time.Second, func() bool { return c.where() == otherNode(old) })
		c.counted(50)
		c.must(c.revive(c.ctx, old))
		c.must(c.await(c.ctx, tallyName, "protected", 60*time.Second))
		c.kept(at)
	})
	t.Run("the application is killed and starts again where it was", func(t *testing.T) {
		c.begin(t, "k")
		at := probe.Now()
		c.killTally()
		c.counted(50)
		c.check(c.where() == c.active, "it moved")
		c.kept(at)
	})
	t.Run("switchover", func(t *testing.T) {
		c.begin(t, "s")
		old, at := c.active, probe.Now()
		_, err := c.command(c.ctx, old, "switchover", tallyName, "--to", otherNode(old), "--yes", "--timeout", "20s")
		c.must(err)
		c.counted(50)
		c.check(c.where() == otherNode(old), "it did not move")
		c.kept(at)
	})
	t.Run("the copies are shown, and one is kept away", func(t *testing.T) {
		c.begin(t, "d")
		at, standby := probe.Now(), otherNode(c.active)
		order := func(what string) {
			t.Helper()
			_, err := c.command(c.ctx, c.active, "volume", what, tallyName, "--node", standby, "--yes")
			c.must(err)
		}
		order("disconnect")
		c.until("an alarm says what to do", 30*time.Second, func() bool {
			st, err := c.status(c.ctx, c.active)
			c.must(err)
			for _, a := range st.Alarms {
				_, do, ok := strings.Cut(a.Remedy, "hanode ")
				if a.Code != "standby-behind" || !ok {
					continue
				}
				out, err := c.command(c.ctx, c.active, strings.Fields(do)...)
				c.must(err)
				c.check(strings.Count(string(out), "region   tally") == 2, "hanode %s shows:\n%s", do, out)
				return true
			}
			return false
		})
		order("connect")
		c.must(c.await(c.ctx, tallyName, "protected", 60*time.Second))
		c.kept(at)
	})
	t.Run("the standby is away, returns, and takes over", func(t *testing.T) {
		c.begin(t, "w")
		old, at := c.active, probe.Now()
		c.must(c.host(otherNode(old)).Die(c.ctx))
		c.counted(200)
		c.must(c.revive(c.ctx, otherNode(old)))
		c.must(c.await(c.ctx, tallyName, "protected", 60*time.Second))
		c.counted(50)
		c.must(c.host(old).Die(c.ctx))
		c.until("the tally is active elsewhere", 30*time.Second, func() bool { return c.where() == otherNode(old) })
		c.counted(50)
		c.kept(at)
		c.must(c.revive(c.ctx, old))
	})
}

// killTally ends the application on the active, and only that.
func (c *counters) killTally() {
	c.Helper()
	pid := c.pid(c.active, tallyName)
	c.check(pid > 0, "no process of %s runs on %s", tallyName, c.active)
	c.must(c.host(c.active).Signal(c.ctx, pid, syscall.SIGKILL))
}
