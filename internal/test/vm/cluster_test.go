package vm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The addresses of the README's services.
const (
	webAddress = "10.0.0.50"
	dbAddress  = "10.0.0.51"
)

// patience bounds every wait. The scenarios check what happens, not how fast an emulated machine does it.
const patience = 8 * time.Minute

// cluster is the README's cluster: the nodes a and b, the witness w, and a client outside.
type cluster struct {
	*Network
	a, b, w  *Machine
	client   *client
	web, db  string // the README's service blocks
	removals string // options of the next apply, which deletes the additional services of the previous one
}

// bootCluster boots the machines, with the packages of $HANODE_PACKAGES and the given files in /mnt.
func bootCluster(t *testing.T, files ...string) *cluster {
	t.Helper()
	if _, err := exec.LookPath("pgbench"); err != nil {
		t.Fatal("pgbench is missing: apt install postgresql")
	}
	dist := cmp.Or(os.Getenv("HANODE_PACKAGES"), "../../../dist")
	n := New(t, Config{Files: append(files, newest(t, dist+"/hanode_*_amd64.deb"), newest(t, dist+"/hanode-witness_*_amd64.deb"))})
	c := &cluster{Network: n, a: n.Add("a", 1024), b: n.Add("b", 1024), w: n.Add("w", 384), client: &client{net: n}}
	c.web, c.db = readmeService(t, "web"), readmeService(t, "db")
	Boot(t, c.a, c.b, c.w)
	t.Logf("Linux %s with qemu %s", strings.TrimSpace(c.a.Run(t, "uname -r")), strings.Join(n.accelerator, " "))
	return c
}

func newest(t *testing.T, pattern string) (path string) {
	t.Helper()
	matches, _ := filepath.Glob(pattern)
	var latest time.Time
	for _, m := range matches {
		if info, err := os.Stat(m); err == nil && info.ModTime().After(latest) {
			path, latest = m, info.ModTime()
		}
	}
	if path == "" {
		t.Fatalf("no file matches %s: run make packages", pattern)
	}
	return path
}

// readmeService returns a service block of the README, with check intervals that an emulated machine can keep.
func readmeService(t *testing.T, name string) string {
	t.Helper()
	readme, err := os.ReadFile("../../../README.md")
	must(t, err)
	block := regexp.MustCompile(`(?ms)^service "` + name + `" \{$.*?^\}\n`).Find(readme)
	if block == nil {
		t.Fatalf("README.md has no service %q", name)
	}
	return regexp.MustCompile(`(?ms)^  check ".*?^  \}\n`).ReplaceAllStringFunc(string(block), func(check string) string {
		check = regexp.MustCompile(`(?m)^    (every|timeout) .*\n`).ReplaceAllString(check, "")
		return strings.Replace(check, "\n", "\n    every = \"10s\"\n    timeout = \"30s\"\n", 1)
	})
}

// create follows the README from init to a protected database. program is the path of hanode on a.
func (c *cluster) create(t *testing.T, program string) {
	t.Helper()
	c.a.Run(t, program+` init --name a --advertise 10.0.0.11 --cluster shop --start
		hanode node add b --ssh root@10.0.0.12
		hanode node add w --ssh root@10.0.0.13 --witness`)
	c.b.Run(t, "rm -r /var/lib/postgresql/15/main")
	c.a.Run(t, "hanode volume adopt --yes db/data --from /var/lib/postgresql/15/main")
	c.apply(t)
}

// initSlow creates a cluster on a, with the program /mnt/hanode.
func (c *cluster) initSlow(t *testing.T, address string) {
	t.Helper()
	c.a.Run(t, "/mnt/hanode init --name a --advertise "+address+" --cluster shop --start --timeout 8m")
	awaitStatus(t, c.a, "the first daemon", func(st status) bool { return len(st.Members) > 0 })
	if c.Slowdown == 1 {
		c.applySpec(t, c.slowCluster()) // first, because the heartbeats of the default profile saturate an emulated CPU
	}
}

// join uses a token, because an upload over SSH takes minutes under emulation.
func (c *cluster) join(t *testing.T, m *Machine, program, role, address string) {
	t.Helper()
	token := regexp.MustCompile(`hn1-[\w-]+`).FindString(c.a.Run(t, "hanode token create --role "+role))
	m.Run(t, fmt.Sprintf("/mnt/%s join --token %s --name %s --advertise %s --start --timeout 8m", program, token, m.Name, address))
}

// apply puts the database and the given services in force, and waits until all are protected.
func (c *cluster) apply(t *testing.T, services ...string) {
	t.Helper()
	c.a.Write(t, "shop.hcl", c.slowCluster()+c.db+strings.Join(services, ""))
	c.a.Run(t, "hanode apply --yes shop.hcl"+c.removals)
	c.removals = ""
	for _, block := range services {
		c.removals += " --remove " + strings.Split(block, `"`)[1]
	}
	c.awaitProtected(t)
}

// with adds services until the scenario ends. Each idle service costs an emulated machine noticeable CPU time.
func (c *cluster) with(t *testing.T, services ...string) {
	t.Helper()
	c.apply(t, services...)
	t.Cleanup(func() {
		if !t.Failed() {
			c.apply(t)
		}
	})
}

// status is the part of `hanode status --json` that the scenarios read.
type status struct {
	Source   string
	Cluster  struct{ Protection string }
	Members  []struct{ Name, Version string }
	Services []service
	Alarms   []struct{ Code, Text string }
}

type service struct {
	Name, Active, Protection string
	Epoch                    uint64
	LastMove                 struct{ Kind, From, To, Reason string } `json:"last_move"`
}

func (s status) service(name string) service {
	for _, v := range s.Services {
		if v.Name == name {
			return v
		}
	}
	return service{}
}

func statusOn(m *Machine) (s status, err error) {
	out, err := m.Try(patience, "hanode status --json 2>/dev/null || true")
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	if err == nil && s.Source == "last-known" { // a file from before the power cut, which may still say "protected"
		err = fmt.Errorf("the daemon on %s does not answer yet", m.Name)
		time.Sleep(2 * time.Second) // leave the emulated CPU to the cluster
	}
	return s, err
}

// awaitStatus polls the status on a node until check accepts it.
func awaitStatus(t *testing.T, m *Machine, what string, check func(status) bool) (s status) {
	t.Helper()
	Await(t, patience, what, func() (err error) {
		if s, err = statusOn(m); err == nil && !check(s) {
			err = fmt.Errorf("the status on %s is %+v", m.Name, s)
			time.Sleep(2 * time.Second) // leave the emulated CPU to the cluster
		}
		return err
	})
	return s
}

func (c *cluster) awaitProtected(t *testing.T) status {
	t.Helper()
	return awaitStatus(t, c.a, "PROTECTED", func(s status) bool { return s.Cluster.Protection == "protected" && len(s.Services) > 0 })
}

// roles waits until the cluster is protected and returns the nodes of a service.
func (c *cluster) roles(t *testing.T, service string) (active, standby *Machine) {
	t.Helper()
	if c.awaitProtected(t).service(service).Active == "a" {
		return c.a, c.b
	}
	return c.b, c.a
}

// recovered checks the end of every scenario: the database commits, has lost nothing, and is protected.
func (c *cluster) recovered(t *testing.T) status {
	t.Helper()
	c.client.awaitCommits(t)
	c.client.verify(t)
	return c.awaitProtected(t)
}

// lightLoad keeps two clients busy without saturating an emulated CPU.
func (c *cluster) lightLoad(t *testing.T) {
	t.Helper()
	c.client.load(t, "-c", "2", "-R", "8", "-L", "2000")
}

// saveDiagnostics saves the logs, and what hanode reports on each node.
func (c *cluster) saveDiagnostics(t *testing.T) {
	dir := c.SaveLogs(t)
	for _, m := range []*Machine{c.a, c.b} {
		out, _ := m.Try(time.Minute, "set +e; hanode status; hanode volume status db; hanode events -n 200; ps -eo pid,cls,stat,time,wchan:20,args")
		must(t, os.WriteFile(filepath.Join(dir, m.Name+".status"), []byte(out), 0o644))
	}
	must(t, os.WriteFile(filepath.Join(dir, "acknowledged"), []byte(strings.Join(c.client.acknowledged(), "\n")), 0o644))
}

// logStatus logs what hanode reports on each node if the test has failed.
func (c *cluster) logStatus(t *testing.T) {
	for _, m := range []*Machine{c.a, c.b} {
		if t.Failed() && m.Running() {
			out, err := m.Try(time.Minute, "hanode status || true; hanode events -n 40")
			t.Logf("on %s:\n%s", m.Name, cmp.Or(out, fmt.Sprint(err)))
		}
	}
}
