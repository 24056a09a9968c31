package vm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// powerCuts cuts the power of the standby, the active and all three machines in turn, under pgbench. A cut of the
// active follows each cut of the standby, so the replica that was repaired last is the one that is verified.
func powerCuts(t *testing.T, c *cluster) {
	cuts, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_CUTS"), "20"))
	must(t, err)
	c.lightLoad(t)
	active, standby := c.roles(t, "db")
	for i := range cuts {
		who := []string{"all", "standby", "active"}[i%3]
		victims := map[string][]*Machine{"active": {active}, "standby": {standby}, "all": {c.a, c.b, c.w}}[who]
		time.Sleep(rand.N(2 * time.Second)) // vary the instant of the cut
		began := time.Now()
		PowerOff(victims...)
		if who != "all" {
			c.client.awaitCommits(t) // without the help of the machine that is off
		}
		Boot(t, victims...)
		booted := time.Since(began)
		if c.recovered(t).service("db").Active != active.Name {
			active, standby = standby, active
		}
		t.Logf("cut %d of %d (%s): booted after %.0f s, PROTECTED after %.0f s", i+1, cuts, who, booted.Seconds(), time.Since(began).Seconds())
	}
}

// rebootActive checks the order of a shutdown: the active hands over while it still has its network and disks.
func rebootActive(t *testing.T, c *cluster) {
	c.lightLoad(t)
	active, standby := c.roles(t, "db")
	c.rebootWithHandover(t, active, standby)
}

// writer is a service that writes to a volume in mode sync as fast as it can.
const writer = `service "NAME" {
  nodes = ["a", "b"]
  volume "data" {
    path         = "/srv/NAME"
    mode         = "sync"
    journal_size = "16MiB"
  }
  process "dd" {
    start = ["/bin/sh", "-c", "while :; do test -e /run/saturate && dd if=/dev/zero of=/srv/NAME/file bs=4k count=256 conv=notrunc oflag=dsync status=none || sleep 2; done"]
  }
}
`

// rebootSaturatedActive reboots a node whose only CPU is saturated by the writers of three services.
func rebootSaturatedActive(t *testing.T, c *cluster) {
	c.with(t, strings.ReplaceAll(writer, "NAME", "one"), strings.ReplaceAll(writer, "NAME", "two"))
	active, standby := c.roles(t, "db")
	for _, s := range c.awaitProtected(t).Services {
		if s.Active != active.Name {
			active.Run(t, "hanode switchover --yes "+s.Name)
		}
	}
	c.awaitProtected(t)
	active.Run(t, "touch /run/saturate")
	c.client.load(t, "-c", "8")
	for range 5 {
		c.client.awaitCommits(t)
	}
	c.rebootWithHandover(t, active, standby)
}

func (c *cluster) rebootWithHandover(t *testing.T, active, standby *Machine) {
	t.Helper()
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	before := active.Run(t, bootID)
	active.Try(time.Minute, "systemctl reboot") // the connection may close before the reply
	Await(t, 2*patience, active.Name+" to reboot", func() error {
		active.Disconnect()
		id, err := active.Try(30*time.Second, bootID)
		if id == before {
			return fmt.Errorf("%s is still running", active.Name)
		}
		return err
	})
	for _, s := range c.recovered(t).Services {
		if s.Active != standby.Name || s.LastMove.Kind != "switchover" {
			t.Errorf("%s did not hand %s over: %+v", active.Name, s.Name, s)
		}
	}
	if log := active.Run(t, "journalctl -b -1 -o cat UNIT=hanode.service"); !strings.Contains(log, "Deactivated successfully") {
		t.Errorf("the daemon on %s did not exit cleanly:\n%s", active.Name, log)
	}
}
