package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

const (
	galeraWait   = 3 * time.Minute // bounds each wait; a start of MariaDB with a state transfer is slow on a busy machine
	servedWithin = 2 * time.Second // of the decision
)

// galera is the cluster of docs/guides/other-replication.md, with a group of users that writes to each address.
type galera struct {
	*office
	groups []*userGroup
}

// TestGaleraServesBothGroupsThroughFaults runs Debian's MariaDB and Galera. HANODE_GALERA is the timing profile.
func TestGaleraServesBothGroupsThroughFaults(t *testing.T) {
	profile := os.Getenv("HANODE_GALERA")
	if profile == "" {
		t.Skip("takes about five minutes: make test-galera")
	}
	for _, program := range []string{"/usr/sbin/mariadbd", "/usr/bin/mariabackup", "/usr/bin/garbd", "/usr/bin/socat"} {
		if !isProgram(program) {
			t.Skipf("%s is missing: apt install mariadb-server mariadb-backup galera-4 galera-arbitrator-4 socat", program)
		}
	}
	g := openGalera(t, profile)
	for _, s := range []struct {
		name string
		run  func(*galera)
	}{
		{"partition", func(g *galera) { g.survives(nodeB, func() error { return g.world.Cut(g.ctx, nodeA, nodeB) }) }},
		{"isolated", func(g *galera) { // the clients still reach a
			g.survives(nodeA, func() error {
				return errors.Join(g.world.Cut(g.ctx, nodeA, nodeB), g.world.Cut(g.ctx, nodeA, witnessHost))
			})
		}},
		{"a-dies", func(g *galera) { g.survives(nodeA, func() error { return g.world.Host(nodeA).Die(g.ctx) }) }},
		{"b-dies", func(g *galera) { g.survives(nodeB, func() error { return g.world.Host(nodeB).Die(g.ctx) }) }},
		{"power-loss", (*galera).losesPower},
		{"bootstrap", (*galera).bootstraps},
	} {
		recovered := true // stays so if the step is skipped
		t.Run(s.name, func(t *testing.T) {
			at := *g.office
			at.T = t
			g := &galera{&at, g.groups}
			recovered = false
			s.run(g)
			g.recovers()
			recovered = true
		})
		if !recovered {
			return
		}
	}
}

func openGalera(t *testing.T, profile string) *galera {
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	t.Cleanup(func() {
		if dir := os.Getenv("HANODE_GALERA_LOGS"); dir != "" {
			for _, host := range []string{nodeA, nodeB, witnessHost} {
				_ = os.CopyFS(filepath.Join(dir, host), os.DirFS(filepath.Dir(o.world.Host(host).Log("hanode"))))
			}
		}
	})
	o.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --start")
	o.opens("Joining without ssh").rest()
	o.types(nodeA, fmt.Sprintf(`printf 'cluster {\n  profile = %q\n  max_failovers = 100\n}\n' > base.hcl && hanode apply base.hcl`, profile))
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		must(t, os.CopyFS(o.at(host, "/root/galera"), os.DirFS("../../../contrib/galera")))
	}
	for _, host := range []string{nodeA, nodeB} { // what the package does when it is installed, with a small redo log
		o.must(host, `set -e; useradd --system --user-group mysql; install -d -o mysql -g mysql /var/lib/mysql /var/log/mysql
			printf '[mariadbd]\ninnodb_log_file_size = 16M\ninnodb_buffer_pool_size = 32M\n' > /etc/mysql/mariadb.conf.d/70-small.cnf
			mariadb-install-db --user=mysql --skip-test-db --skip-name-resolve`)
	}
	o.must(witnessHost, "groupadd -f nobody") // the lab's systemctl expects a group with the name of the unit's user
	g := &galera{office: o, groups: []*userGroup{{service: "users-a", address: "10.0.0.61", home: nodeA}, {service: "users-b", address: "10.0.0.62", home: nodeB}}}
	g.follows(o.opens("Setting up Galera"))
	o.must(nodeA, `mariadb -e "create database app; create user app identified by 'secret'; grant all on app.* to app;
		create table app.orders (users varchar(10), id int, node varchar(10), primary key (users, id))"`)
	o.joinsNetwork("users", 20)
	writing, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	t.Cleanup(func() { stop(); writers.Wait() })
	for _, u := range g.groups {
		writers.Go(func() {
			if err := u.write(writing, o.world.Host("users").PID()); err != nil {
				t.Error(err)
			}
		})
	}
	g.recovers()
	return g
}

// follows types the rest of a page. Its waits may take longer than a typed command is given.
func (g *galera) follows(page *reader) {
	g.Helper()
	for len(page.left) > 0 {
		if s := page.left[0]; strings.HasPrefix(s.line, "hanode wait") {
			g.sees(s.on[0], s.line+" --timeout 30s && echo waited-$?", "waited-0", galeraWait)
			page.left = page.left[1:]
		} else {
			page.next(1)
		}
	}
}

func (g *galera) await(what string, done func() bool) {
	g.Helper()
	for end := time.Now().Add(galeraWait); !done(); must(g.T, sleep(g.ctx, 250*time.Millisecond)) {
		if time.Now().After(end) {
			for _, host := range []string{nodeA, nodeB} {
				if g.world.Host(host).Alive() {
					out, _ := g.sh(host, "hanode status; hanode events -n 15; galera-node check")
					g.Log(out)
				}
			}
			g.Fatalf("not within %v: %s", galeraWait, what)
		}
	}
}

// servedBy waits until a node has acknowledged the last 80 transactions of a group, which takes at least 2 s.
func (g *galera) servedBy(u *userGroup, node string) {
	g.Helper()
	began := time.Now()
	g.await(u.service+" is served by "+node, func() bool {
		commits := u.since(began)
		return len(commits) >= 80 && !slices.ContainsFunc(commits[len(commits)-80:], func(c commit) bool { return c.node != node })
	})
}

// survives injects a fault that costs one node, measures the recovery, and repairs the fault.
func (g *galera) survives(lost string, inject func() error) {
	survivor := otherNode(lost)
	fault := time.Now()
	must(g.T, inject())
	for _, u := range g.groups {
		g.servedBy(u, survivor)
	}
	decision := g.firstDecision(survivor, fault)
	for _, u := range g.groups {
		gap, served := u.recovery(fault, decision, survivor)
		g.Logf("%s: decision %v after the fault, served by %s %v after the decision, longest time without a commit %v", u.service,
			decision.Sub(fault).Round(time.Millisecond), survivor, served.Sub(decision).Round(time.Millisecond), gap.Round(time.Millisecond))
		if served.Sub(decision) > servedWithin {
			g.Errorf("%s was not served within %v of the decision", u.service, servedWithin)
		}
	}
	g.hasAllCommits(survivor)
	if !g.world.Host(lost).Alive() {
		g.switchesOn(lost)
		return
	}
	g.await("MariaDB is stopped on "+lost, func() bool { _, exit := g.sh(lost, "pgrep -x mariadbd"); return exit != 0 })
	g.sees(lost, "hanode alarm list", "excluded", galeraWait)
	must(g.T, g.world.Heal(g.ctx))
}

// firstDecision returns when hanode first excluded a node or moved an address after a fault.
func (g *galera) firstDecision(host string, fault time.Time) (first time.Time) {
	list := g.must(host, "hanode events -n 30 --json")
	for events := json.NewDecoder(strings.NewReader(list)); events.More(); {
		var e api.Event
		must(g.T, events.Decode(&e))
		if at := e.At.Time; at.After(fault) && (e.Kind == "partition" || e.Kind == "granted") {
			g.Logf("%v: %s", at.Sub(fault).Round(time.Millisecond), e.Text)
			if at.Before(cmp.Or(first, time.Now())) {
				first = at
			}
		}
	}
	if first.IsZero() {
		g.Fatalf("no decision follows the fault: %s", list)
	}
	return first
}

// recovers waits until each address has returned automatically, and compares both databases with the acknowledged transactions.
func (g *galera) recovers() {
	g.Helper()
	for _, u := range g.groups {
		g.servedBy(u, u.home)
	}
	for _, service := range []string{"galera", "users-a", "users-b"} {
		g.types(nodeA, "hanode wait "+service+" --for protected --timeout 50s")
	}
	g.hasAllCommits(nodeA)
	g.Logf("both nodes have all %d acknowledged transactions", g.hasAllCommits(nodeB))
}

func (g *galera) hasAllCommits(node string) (total int) {
	g.Helper()
	for _, u := range g.groups {
		acknowledged, stored := u.since(time.Time{}), map[string]bool{}
		for _, id := range strings.Fields(g.must(node, `mariadb -Nse "set wsrep_sync_wait = 1; select id from app.orders where users = '`+u.service+`'"`)) {
			stored[id] = true
		}
		for _, c := range acknowledged {
			if !stored[fmt.Sprint(c.id)] {
				g.Fatalf("%s is missing transaction %d of %s, which %s acknowledged at %s", node, c.id, u.service, c.node, c.at.Format(time.StampMilli))
			}
		}
		total += len(acknowledged)
	}
	return total
}

func (g *galera) losesPower() {
	var off sync.WaitGroup
	for _, host := range []string{nodeA, nodeB, witnessHost} {
		off.Go(func() {
			if err := g.world.Host(host).Die(g.ctx); err != nil {
				g.Error(err)
			}
		})
	}
	off.Wait()
	g.switchesOn(nodeB, witnessHost, nodeA)
}

func (g *galera) awaitStopped() {
	for _, node := range []string{nodeA, nodeB} {
		g.await("MariaDB is stopped on "+node, func() bool { _, exit := g.sh(node, "pgrep -x mariadbd"); return exit != 0 })
	}
}

// bootstraps shuts everything down gracefully, such that b has newer data and neither node knows that.
func (g *galera) bootstraps() {
	g.types(nodeA, "systemctl stop hanode")
	g.servedBy(g.groups[0], nodeB)
	g.types(nodeB, "systemctl stop hanode")
	g.types(witnessHost, "systemctl stop garb")
	g.types(witnessHost, "systemctl start garb")
	for _, node := range []string{nodeA, nodeB} {
		g.types(node, "systemctl start hanode")
	}
	g.sees(nodeA, "hanode status", "quorum 3/3", galeraWait)
	page := g.opens("Starting Galera after all nodes were down")
	page.next(1)
	g.awaitStopped()
	position := map[string]int{}
	for _, node := range page.left[0].on {
		var n int
		_, number, _ := strings.Cut(g.types(node, page.left[0].line), ":")
		_, err := fmt.Sscan(number, &n)
		must(g.T, err)
		position[node] = n
	}
	if position[nodeB] <= position[nodeA] {
		g.Fatalf("b should have the newer data: %v", position)
	}
	page.left = page.left[1:]
	g.follows(page)
}
