package vm

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/tier"
)

// scenarios run in this order. They share a cluster, and each leaves it protected.
var scenarios = []struct {
	name string
	run  func(*testing.T, *cluster)
}{
	{"power-cuts", powerCuts},
	{"readme", readmeServices},
	{"pause", pausedActive},
	{"disk", failingDisks},
	{"reboot", rebootActive},
	{"saturated-reboot", rebootSaturatedActive},
	{"bond", vlanOverBond},
	{"firewall", firewallReloads},
}

// selected reports whether $HANODE_VMS_SCENARIOS, a comma-separated list, is empty or contains the name.
func selected(t *testing.T, name string) bool {
	t.Helper()
	if os.Getenv("HANODE_VMS") == "" {
		t.Skip("boots virtual machines: run make test-vms")
	}
	known := []string{"apparmor", "compose-iscsi", "page-cache", "podman", "selinux", "shared-disk", "upgrade", "volume-power-cuts"}
	for _, s := range scenarios {
		known = append(known, s.name)
	}
	wanted := strings.FieldsFunc(os.Getenv("HANODE_VMS_SCENARIOS"), func(r rune) bool { return r == ',' || r == ' ' })
	for _, w := range wanted {
		if !slices.Contains(known, w) {
			t.Fatalf("unknown scenario %q: choose from %s", w, strings.Join(known, ", "))
		}
	}
	return len(wanted) == 0 || slices.Contains(wanted, name)
}

func TestScenarios(t *testing.T) {
	// A failed scenario can leave anything behind, so the next one gets a new cluster.
	todo := slices.Clone(scenarios)[:0]
	for _, s := range scenarios {
		if selected(t, s.name) {
			todo = append(todo, s)
		}
	}
	for created := true; created && len(todo) > 0; {
		created = false
		t.Run("cluster", func(t *testing.T) {
			c := bootCluster(t)
			c.install(t)
			c.create(t, "hanode")
			for created = true; len(todo) > 0 && !t.Failed(); todo = todo[1:] {
				t.Run(todo[0].name, func(t *testing.T) {
					defer func() {
						if t.Failed() {
							c.saveDiagnostics(t)
						}
					}()
					todo[0].run(t, c)
				})
			}
		})
	}
}

// install installs the packages on all machines.
func (c *cluster) install(t *testing.T) {
	t.Helper()
	var all sync.WaitGroup
	for m, name := range map[*Machine]string{c.a: "hanode", c.b: "hanode", c.w: "hanode-witness"} {
		all.Go(func() {
			// The image turns off dpkg's fsync, and a power cut may follow.
			if _, err := m.Try(patience, "dpkg -i /mnt/"+name+"_*.deb; sync"); err != nil {
				t.Error(err)
			}
		})
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
}

// readmeServices runs the README's web server next to its database, and switches both over.
func readmeServices(t *testing.T, c *cluster) {
	for _, m := range []*Machine{c.a, c.b} {
		m.Run(t, "mkdir -p /srv/www && hostname > /srv/www/index.html")
	}
	c.with(t, c.web)
	c.lightLoad(t)
	active, standby := c.roles(t, "web")
	c.awaitPage(t, active)
	c.a.Run(t, "hanode switchover web --yes")
	c.awaitPage(t, standby)

	_, standby = c.roles(t, "db")
	c.a.Run(t, "hanode switchover db --yes")
	if db := c.recovered(t).service("db"); db.Active != standby.Name {
		t.Errorf("after the switchover db is %+v, want it active on %s", db, standby.Name)
	}
}

// awaitPage waits until the web service answers from the given node.
func (c *cluster) awaitPage(t *testing.T, from *Machine) {
	t.Helper()
	browser := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: c.client.dial, DisableKeepAlives: true}}
	Await(t, patience, "the page of "+from.Name, func() error {
		response, err := browser.Get("http://" + webAddress + ":8080/")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if page, _ := io.ReadAll(response.Body); string(page) != from.Name+"\n" {
			return fmt.Errorf("got %q", page)
		}
		return nil
	})
}

// pausedActive pauses the active until the standby has taken over. The paused machine's clock stops too, so it
// resumes with a lease that it considers valid. It must still not acknowledge a write.
func pausedActive(t *testing.T, c *cluster) {
	c.lightLoad(t)
	active, standby := c.roles(t, "db")
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	direct, err := c.client.connect(ctx, active.Address)
	must(t, err)
	defer direct.Close(ctx)
	const write = "insert into pgbench_history values (1, 1, 1, 0, now(), 'direct')"
	_, err = direct.Exec(ctx, write)
	must(t, err)

	active.Pause(t)
	c.client.awaitCommits(t)
	result := make(chan error, 1)
	go func() { _, err := direct.Exec(ctx, write); result <- err }()
	c.client.awaitCommits(t)
	active.Resume(t)
	if err := <-result; err == nil {
		t.Errorf("%s acknowledged a write after %s had taken over", active.Name, standby.Name)
	} else if ctx.Err() != nil {
		t.Errorf("the database on %s was not stopped after the pause", active.Name)
	}
	if db := c.recovered(t).service("db"); db.Active != standby.Name {
		t.Errorf("after the pause db is %+v, want it active on %s", db, standby.Name)
	}
}

// failingDisks makes every request to the volume's disk fail, first on the active and then on the standby.
func failingDisks(t *testing.T, c *cluster) {
	c.lightLoad(t)
	failing, healthy := c.roles(t, "db")
	for _, role := range []string{"active", "standby"} {
		t.Logf("the disk of the %s fails", role)
		failing.Run(t, `dmsetup load data --table "0 $(cat /sys/block/vdd/size) error"; dmsetup resume --nolockfs --noudevsync data`)
		awaitStatus(t, healthy, "db to run on "+healthy.Name+" without a standby", func(s status) bool {
			db := s.service("db")
			return db.Active == healthy.Name && db.Protection != "protected"
		})
		c.client.awaitCommits(t)
		c.client.verify(t)
		s := awaitStatus(t, failing, "an alarm about the disk", func(s status) bool {
			return strings.Contains(fmt.Sprint(s.Alarms), "input/output error") || strings.Contains(fmt.Sprint(s.Alarms), "read-only file system")
		})
		if s.Cluster.Protection == "protected" {
			t.Errorf("the cluster is PROTECTED while the disk of %s fails", failing.Name)
		}
		// The disk works again after the next boot.
		PowerOff(failing)
		Boot(t, failing)
		c.recovered(t)
	}
}

var failover = regexp.MustCompile(`"kind": ?"failover"`)

// TestUpgrade upgrades a cluster of the last release to the packages, under load.
func TestUpgrade(t *testing.T) {
	if !selected(t, "upgrade") {
		t.Skip(tier.NotSelected)
	}
	released := os.Getenv("HANODE_RELEASED")
	if released == "" {
		t.Fatal("HANODE_RELEASED must name the directory with the programs of the last release: run make test-vms")
	}
	c := bootCluster(t, released+"/hanode")
	c.create(t, "/mnt/hanode")
	c.lightLoad(t)
	old := c.awaitProtected(t).Members[0].Version
	t.Log(c.a.Run(t, "hanode upgrade run --ssh --package /mnt/hanode_*.deb"))
	c.a.Run(t, "hanode upgrade finish --yes")
	s := c.recovered(t)
	for _, m := range s.Members {
		if m.Version == old || m.Version != s.Members[0].Version {
			t.Errorf("after the upgrade from %s the members run %v", old, s.Members)
		}
	}
	if events := c.a.Run(t, "hanode events -n 1000 --json"); failover.MatchString(events) {
		t.Errorf("the upgrade caused a failover:\n%s", events)
	}
}
