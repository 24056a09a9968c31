package lab

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// pgSystem is one way to fail PostgreSQL over between the nodes a and b.
type pgSystem struct {
	start      func()
	settled    func() (primary string) // waits until the standby is synchronous
	switchover func(from, to string)
	revive     func(node string)
}

// checkedAsInExample gives the check of a spec the interval of hanode spec example postgres-replication.
func checkedAsInExample(spec string) string {
	return strings.Replace(spec, `check "sql" {`, `check "sql" {
    every = "6s"`, 1)
}

func (b *dbBed) withReplication() pgSystem {
	return pgSystem{
		start:      func() { b.applySpec(checkedAsInExample(b.serviceSpec("normal", "", ""))) },
		settled:    b.awaitInSync,
		switchover: func(_, to string) { b.hanodeOK("switchover", "db", "--to", to, "--yes") },
		revive:     b.powerOn,
	}
}

func (b *dbBed) withVolume() pgSystem {
	s := b.withReplication()
	s.start = func() {
		b.ok(b.host("a"), "volume", "adopt", "db/data", "--from", dbData, "--backing", "/plain/backing", "--yes")
		b.applySpec(b.specWith("normal", fmt.Sprintf(`volume "data" {
    path    = %[1]q
    backing = "/plain/backing"
    mode    = "sync-on-fsync"
  }
  hook "stale-pid" {
    at   = "before-start"
    exec = ["/bin/rm", "-f", "%[1]s/postmaster.pid"]
  }`, dbData), "cold"))
	}
	return s
}

// withPatroni uses the smallest ttl, loop_wait and retry_timeout that Patroni's manual permits. etcd runs on all three members.
func (b *dbBed) withPatroni() pgSystem {
	var peers, clients []string
	for _, m := range b.members {
		peers, clients = append(peers, m.name+"=http://"+m.address+":2380"), append(clients, m.address+":2379")
	}
	config := func(node string) string { return filepath.Join(b.shared, node+".yml") }
	startEtcd := func(m trialMember) {
		b.background(m.host, fmt.Sprintf(`exec etcd --name %s --data-dir /plain/etcd --initial-cluster %s --listen-peer-urls http://%[3]s:2380 \
--initial-advertise-peer-urls http://%[3]s:2380 --listen-client-urls http://%[3]s:2379 --advertise-client-urls http://%[3]s:2379`, m.name, strings.Join(peers, ","), m.address))
	}
	startPatroni := func(node string) {
		must(b.T, os.WriteFile(config(node), fmt.Appendf(nil, `scope: db
name: %[1]s
restapi: {listen: "%[2]s:8008", connect_address: "%[2]s:8008"}
etcd3: {hosts: "%[3]s"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 3, synchronous_mode: true, postgresql: {use_pg_rewind: true, parameters: {wal_log_hints: "on"}}}
postgresql:
  listen: "0.0.0.0:5432"
  connect_address: "%[2]s:5432"
  data_dir: %[4]s
  bin_dir: %[5]s
  pgpass: /tmp/pgpass
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres}, replication: {username: postgres}}
`, node, b.member(node).address, strings.Join(clients, ","), dbData, b.bin), 0o644))
		b.background(b.host(node), asPostgres("patroni "+config(node)))
	}
	settled := func() (primary string) {
		b.within(10*time.Minute, "Patroni has a synchronous standby", func() bool {
			for _, node := range b.nodes {
				if rows, _ := b.sql(b.member(node).address, time.Second, "select 1 from pg_stat_replication where sync_state = 'sync'"); len(rows) == 1 {
					primary = node
					return b.on(node, "patronictl -c "+config(node)+" list | grep -c 'Sync Standby' || true") == "1"
				}
			}
			return false
		})
		return primary
	}
	return pgSystem{
		start: func() {
			for _, m := range b.members { // hanode must not compete for the CPUs
				b.kill(m.name)
				must(b.T, errors.Join(b.bed.world.Host(m.host).Start(b.ctx), b.boot(b.ctx, m)))
				startEtcd(m)
			}
			b.on("a", "echo 'host replication postgres all trust' >>"+dbData+"/pg_hba.conf")
			startPatroni("a")
			b.until("a is the primary", func() bool {
				_, err := b.sql(b.member("a").address, time.Second, "select txid_current()")
				return err == nil
			})
			startPatroni("b")
		},
		settled: settled,
		switchover: func(from, to string) {
			b.on(from, "patronictl -c "+config(from)+" switchover db --force --candidate "+to)
		},
		revive: func(node string) {
			must(b.T, errors.Join(b.bed.world.Host(b.host(node)).Start(b.ctx), b.boot(b.ctx, b.member(node))))
			startEtcd(b.member(node))
			startPatroni(node)
		},
	}
}

func (b *dbBed) within(d time.Duration, what string, done func() bool) {
	b.Helper()
	for end := time.Now().Add(d); !done(); {
		if sleep(b.ctx, 500*time.Millisecond) != nil || time.Now().After(end) {
			b.Fatalf("timed out waiting until %s", what)
		}
	}
}

// measureGaps returns the longest time between two commits for each run of each fault. Two clients try each node's own address.
func (b *dbBed) measureGaps(s pgSystem, runs, scale int) map[string][]float64 {
	update := fmt.Sprintf("update pgbench_accounts set abalance = abalance + 1 where aid = (select (random() * %d)::int); ", scale*100_000)
	gaps := map[string][]float64{}
	var last int64
	for range runs {
		for _, fault := range []string{"dead primary", "switchover", "dead standby"} {
			primary := s.settled()
			standby := otherNode(primary)
			nodes := b.everywhere()[1:]
			w := b.writersWith(update, last, time.Minute, 0, slices.Concat(nodes, nodes)...)
			w.awaitCommits()
			must(b.T, sleep(b.ctx, 5*time.Second))
			began, victim, survivor := time.Now(), primary, standby
			switch fault {
			case "switchover":
				victim = ""
				s.switchover(primary, standby)
			case "dead standby":
				victim, survivor = standby, primary
			}
			if victim != "" {
				b.kill(victim)
			}
			w.awaitCommits()
			must(b.T, sleep(b.ctx, time.Second))
			gaps[fault] = append(gaps[fault], w.longestGap(began).Seconds())
			if lost := w.missing(b.member(survivor).address); len(lost) > 0 {
				b.Errorf("%s: %d commits are missing", fault, len(lost))
			}
			b.Logf("%s: %.3f s, %d commits", fault, w.longestGap(began).Seconds(), len(w.acks))
			if last = w.next.Load(); victim != "" {
				s.revive(victim)
			}
		}
	}
	return gaps
}

// fillDB creates pgbench's tables in the stopped database of a node.
func (b *dbBed) fillDB(node string, scale int) {
	control := asPostgres(b.bin + "/pg_ctl -w -l /tmp/init.log -D " + dbData)
	b.on(node, fmt.Sprintf("%s start; %s -h /tmp -i -q -s %d postgres; %[1]s stop", control, asPostgres(b.bin+"/pgbench"), scale))
}

func TestMeasureAgainstPatroni(t *testing.T) {
	var runs, scale int
	if _, err := fmt.Sscan(os.Getenv("HANODE_BENCH_PATRONI"), &runs, &scale); err != nil {
		t.Skip("runs in make bench NAME=patroni")
	}
	systems := map[string]func(*dbBed) pgSystem{"replication": (*dbBed).withReplication, "volume": (*dbBed).withVolume, "patroni": (*dbBed).withPatroni,
		"throughput": (*dbBed).withReplication}
	results := map[string]map[string][]float64{}
	t.Run("systems", func(t *testing.T) {
		for _, name := range strings.Fields(cmp.Or(os.Getenv("HANODE_BENCH_SYSTEMS"), "replication volume patroni throughput")) {
			t.Run(name, func(t *testing.T) {
				if _, err := exec.LookPath("patroni"); name == "patroni" && err != nil {
					t.Fatal("install Debian's packages patroni, etcd-server and python3-etcd")
				}
				dir, err := os.MkdirTemp("", fmt.Sprintf("hanode-lab-%d-", os.Getpid())) // on a disk, because fsync matters
				must(t, errors.Join(err, os.Chmod(dir, 0o755)))
				b := newDBBed(t, dir, "a", "b")
				b.fillDB("a", scale)
				s := systems[name](b)
				s.start()
				if name == "throughput" {
					results[name] = map[string][]float64{"pgbench ratio": b.measureThroughput(2*runs, scale)} // a round varies by more than the effect
				} else {
					results[name] = b.measureGaps(s, runs, scale)
				}
			})
		}
	})
	middle := func(values []float64) float64 {
		sorted := slices.Sorted(slices.Values(values))
		return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
	}
	for _, name := range slices.Sorted(maps.Keys(results)) {
		for _, what := range slices.Sorted(maps.Keys(results[name])) {
			values := results[name][what]
			line := fmt.Sprintf("%-12s %-14s median %6.3f, from %.3f to %.3f in %d runs", name, what, middle(values), slices.Min(values), slices.Max(values), len(values))
			if peer := results["patroni"][what]; name != "patroni" && peer != nil {
				line += fmt.Sprintf(", %.3f of Patroni", middle(values)/middle(peer))
			}
			t.Log(line)
		}
	}
}
