package lab

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// largeCluster is a cluster of nodes without a witness. It runs the services of all topologies at once.
type largeCluster struct {
	*office
	nodes     []string
	services  []placedService
	written   int
	lastWrite map[string]int // by service
}

type placedService struct {
	name  string
	nodes []string
	load  int
	data  bool
}

const tolerantCluster = "cluster {\n  profile = \"wan\"\n  max_failovers = 1000\n}\n"

func needsTopologies(t *testing.T) {
	t.Helper()
	if os.Getenv("HANODE_TOPOLOGIES") == "" {
		t.Skip("run make test-topologies")
	}
	alongside(t)
}

func openLargeCluster(t *testing.T, nodes ...string) *largeCluster {
	needsTopologies(t)
	c := &largeCluster{office: openOffice(t, t.Context(), programs(t)), nodes: nodes, lastWrite: map[string]int{}}
	c.types(nodeA, initParis)
	for i, name := range nodes[1:] {
		number := 12
		if name != nodeB {
			number = 20 + i
			c.joinsNetwork(name, number)
			must(t, os.MkdirAll(c.at(name, "/root/bin"), 0o755))
			must(t, copyFile(c.at(nodeA, "/root/bin/hanode"), c.at(name, "/root/bin/hanode")))
		}
		c.types(nodeA, "hanode token create")
		c.types(name, fmt.Sprintf("./bin/hanode join --token TOKEN --name %s --advertise 10.0.0.%d --start", name, number))
		if i == 1 {
			c.saves(nodeA, "/root/ha.hcl", tolerantCluster)
			c.types(nodeA, "hanode apply ha.hcl --yes")
		}
	}
	c.sees(nodeA, "hanode status", fmt.Sprintf("quorum %d/%[1]d", len(nodes)), siteWait)
	return c
}

// playsTopologies applies N+1 with the last node as the spare, mutual standbys, chains, and services that any node may take.
func (c *largeCluster) playsTopologies() {
	n := len(c.nodes)
	for i, node := range c.nodes {
		if i < n-1 {
			c.services = append(c.services, placedService{name: "spare-" + node, nodes: []string{node, c.nodes[n-1]}, load: 55})
		}
		if i^1 < n {
			c.services = append(c.services, placedService{name: "mutual-" + node, nodes: []string{node, c.nodes[i^1]}, data: i == 1})
		}
		c.services = append(c.services, placedService{name: "chain-" + node, nodes: []string{node, c.nodes[(i+1)%n], c.nodes[(i+2)%n]}, data: i == 0})
	}
	for i := range n - 1 {
		c.services = append(c.services, placedService{name: fmt.Sprint("spread-", i), nodes: c.nodes, load: 10})
	}
	c.types(nodeA, c.savesServices(`failback = "automatic"`+"\n  failback_after = \"1s\""))
	c.allHome()
}

// savesServices writes the spec, and returns the command that applies it. The argument of a service's process is its index.
func (c *largeCluster) savesServices(keys string) string {
	text := tolerantCluster
	for i, s := range c.services {
		text += fmt.Sprintf("service %q {\n  nodes = [\"%s\"]\n  load = %d\n  %s\n", s.name, strings.Join(s.nodes, `", "`), s.load, keys)
		if s.data {
			text += fmt.Sprintf("  volume \"data\" {\n    path = \"/srv/%s\"\n    journal_size = \"16MiB\"\n  }\n", s.name)
		}
		text += fmt.Sprintf("  process \"idle\" {\n    start = [\"/bin/sleep\", \"%dd\"]\n    ready = \"started\"\n  }\n}\n", i+1)
	}
	c.saves(nodeA, "/root/ha.hcl", text)
	return "hanode apply ha.hcl --yes"
}

func (c *largeCluster) alive() []string {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n string) bool { return !c.world.Host(n).Alive() })
}

// status is that of the first running node.
func (c *largeCluster) status() (st api.Status) {
	out, _ := c.sh(c.alive()[0], "hanode status --json 2> /dev/null")
	_ = json.Unmarshal([]byte(out), &st) // callers wait for the content that they need
	return st
}

// running finds the services by their processes, without asking hanode. A service that runs twice has both nodes.
func (c *largeCluster) running() map[string]string {
	out := map[string]string{}
	for _, node := range c.alive() {
		processes, _ := c.sh(node, "cat /proc/[0-9]*/cmdline 2> /dev/null")
		for i, s := range c.services {
			if strings.Contains(processes, fmt.Sprintf("/bin/sleep\x00%dd\x00", i+1)) {
				out[s.name] += node
			}
		}
	}
	return out
}

// settlesAt waits until exactly these services run on these nodes, the status agrees, and all reachable replicas are in sync.
func (c *largeCluster) settlesAt(want map[string]string) (st api.Status) {
	c.Helper()
	settled := func() bool {
		st = c.status()
		return st.Cluster.Quorum && !slices.ContainsFunc(c.services, func(s placedService) bool {
			v := st.Service(s.name)
			if v == nil || v.Active != want[s.name] || v.Active != "" && v.State != api.StateActive || v.StandbyState == "down" {
				return true
			}
			return s.data && v.Active != "" && slices.ContainsFunc(s.nodes, func(n string) bool { return c.world.Host(n).Alive() != slices.Contains(v.InSync, n) })
		}) && maps.Equal(c.running(), want)
	}
	for end := time.Now().Add(siteWait); !settled(); must(c.T, sleep(c.ctx, 500*time.Millisecond)) {
		if time.Now().After(end) {
			screen, _ := c.sh(c.alive()[0], "hanode status; hanode events -n 30")
			c.Fatalf("want %v\ngot  %v\n%s", want, c.running(), screen)
		}
	}
	return st
}

func (c *largeCluster) homes() map[string]string {
	out := map[string]string{}
	for _, s := range c.services {
		out[s.name] = s.nodes[0]
	}
	return out
}

func (c *largeCluster) allHome() api.Status {
	c.Helper()
	c.sees(c.alive()[0], "hanode status", "PROTECTED", siteWait)
	return c.settlesAt(c.homes())
}

// writeAll writes the next number to each volume, after checking that it has the previous one.
func (c *largeCluster) writeAll(st *api.Status) {
	c.Helper()
	for _, s := range c.services {
		if active := st.Service(s.name).Active; s.data && active != "" {
			file := "/srv/" + s.name + "/number"
			if was, ok := c.lastWrite[s.name]; ok {
				c.tells(active, "echo has-$(cat "+file+")-", 0, fmt.Sprintf("has-%d-", was))
			}
			c.written++
			c.types(active, fmt.Sprintf("echo %d > %s && sync %[2]s", c.written, file))
			c.lastWrite[s.name] = c.written
		}
	}
}

// diesAsForecast powers a node off, and requires of each service what the status announced.
func (c *largeCluster) diesAsForecast(before api.Status, victim string) api.Status {
	c.Helper()
	c.writeAll(&before)
	want, moved := map[string]string{}, []string{}
	for _, s := range c.services {
		v := before.Service(s.name)
		switch {
		case v.Active == victim && v.Outlook == api.OutlookFailover:
			want[s.name], moved = v.Standby, append(moved, s.name+">"+v.Standby)
		case v.Active == victim:
			moved = append(moved, s.name+">down")
			taken := s.load > 50 && len(c.alive()) < len(c.nodes) // one spare covers one failure
			if !taken && slices.ContainsFunc(s.nodes, func(n string) bool { return n != victim && slices.Contains(c.alive(), n) }) {
				c.Errorf("%s has a surviving node, but its outlook is %q", s.name, v.IfActiveFails)
			}
		case v.Active != "":
			want[s.name] = v.Active
		}
	}
	c.switchesOff(victim)
	after := c.settlesAt(want)
	c.Logf("%s died, and as forecast: %s", victim, strings.Join(moved, " "))
	return after
}

// isSpread checks that the services that any node may take have not all gone to one node.
func (c *largeCluster) isSpread(st *api.Status) {
	c.Helper()
	targets := map[string]bool{}
	for i := range len(c.nodes) - 1 {
		targets[st.Service(fmt.Sprint("spread-", i)).Active] = true
	}
	if len(targets) < 2 {
		c.Errorf("the services of the failed node all went to %v", targets)
	}
}

// makesSpace plays N+1 with a spare that still carries the service of a node that has returned.
func (c *largeCluster) makesSpace() {
	spare := c.nodes[len(c.nodes)-1]
	c.types(nodeA, c.savesServices(""))
	c.types(nodeA, "hanode switchover spare-a --yes")
	want := c.homes()
	want["spare-a"] = spare
	const proposal = "hanode switchover spare-a --to a"
	st := c.settlesAt(want)
	if v := st.Service("spare-b"); v.Outlook != api.OutlookDown || !strings.HasSuffix(v.Note, proposal) {
		c.Errorf("while the spare is taken, spare-b has the outlook %q and the note %q", v.IfActiveFails, v.Note)
	}
	c.switchesOff(nodeB)
	c.sees(nodeA, "hanode status | tr -s ' \n' ' '", "has no spare capacity", siteWait)
	if st = c.status(); !strings.HasSuffix(st.Service("spare-b").Note, proposal) {
		c.Errorf("spare-b is down with the note %q", st.Service("spare-b").Note)
	}
	c.types(nodeA, proposal+" --yes")
	c.until("spare-b runs on the spare", siteWait, func() bool { return c.running()["spare-b"] == spare })
}

func TestTopologiesOfThreeNodes(t *testing.T) {
	c := openLargeCluster(t, nodeA, nodeB, "c")
	c.playsTopologies()
	for _, victim := range c.nodes {
		st := c.diesAsForecast(c.allHome(), victim)
		if v := st.Service("chain-" + victim); v.Outlook != api.OutlookDown || !slices.Contains(v.ProtectionReasons, api.ReasonNoSpareVote) {
			t.Errorf("with two of three votes, %s has the outlook %q and the reasons %v", v.Name, v.IfActiveFails, v.ProtectionReasons)
		}
		c.switchesOn(victim)
	}
	st := c.allHome()
	c.writeAll(&st)
	c.makesSpace()
}

// Each node fails first, followed by one of the next two. The two subtests together cover all ten pairs.
func TestTopologiesOfFiveNodes(t *testing.T) {
	needsTopologies(t)
	for _, distance := range []int{1, 2} {
		t.Run(fmt.Sprint("distance-", distance), func(t *testing.T) {
			c := openLargeCluster(t, nodeA, nodeB, "c", "d", "e")
			c.playsTopologies()
			for i, first := range c.nodes {
				second := c.nodes[(i+distance)%len(c.nodes)]
				st := c.diesAsForecast(c.allHome(), first)
				if first == nodeA {
					c.isSpread(&st)
				}
				c.diesAsForecast(st, second)
				c.switchesOn(first, second)
			}
			st := c.allHome()
			c.writeAll(&st)
			c.switchesOff(nodeA, c.nodes[distance]) // at the same moment
			c.until("every service without a load runs if it has a surviving node", siteWait, func() bool {
				running := c.running()
				return !slices.ContainsFunc(c.services, func(s placedService) bool {
					return s.load < 50 && len(running[s.name]) != 1 && slices.ContainsFunc(s.nodes, func(n string) bool { return c.world.Host(n).Alive() })
				})
			})
			st = c.settlesAt(c.running())
			c.writeAll(&st)
		})
	}
}

func TestTopologiesMoveToNewNodes(t *testing.T) {
	c := openLargeCluster(t, nodeA, nodeB, "c", "d", "e")
	with := func(nodes ...string) string {
		c.services = []placedService{{name: "db", nodes: nodes, data: true}, {name: "web", nodes: nodes}}
		return c.savesServices("")
	}
	c.types(nodeA, with(nodeA, nodeB))
	st := c.allHome()
	c.writeAll(&st)
	c.tells(nodeA, with("d", "e"), api.ExitRefused, `First apply nodes = ["a", "b", "d", "e"]`)
	c.types(nodeA, with(nodeA, nodeB, "d", "e"))
	st = c.allHome()
	c.writeAll(&st)
	c.tells(nodeA, with("d", "e")+" --plan", 0, "db moves from a to d or e")
	c.tells(nodeA, with("d", "e"), 0, "web moves from a to d or e")
	c.allHome()
	c.switchesOff(nodeA)
	st = c.diesAsForecast(c.settlesAt(c.homes()), "d")
	c.writeAll(&st)
}
