package lab

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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

func (b *dbBed) withReplication() pgSystem {
	return pgSystem{
		start:      func() { b.applySpec(b.serviceSpec("normal", "", "")) },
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

// measureThroughput alternates between hanode and the same two servers without it, and returns the ratio of each round.
func (b *dbBed) measureThroughput(rounds int) (ratios []float64) {
	primary := b.awaitInSync()
	tps := func() float64 {
		address := b.member(primary).address
		b.until("the standby is synchronous", func() bool {
			rows, _ := b.sql(address, time.Second, "select 1 from pg_stat_replication where sync_state = 'sync'")
			return len(rows) == 1
		})
		out := b.on(primary, asPostgres(b.bin+"/pgbench -n -h /tmp -c 4 -T 8 postgres"))
		n, err := strconv.ParseFloat(regexp.MustCompile(`tps = ([0-9.]+)`).FindStringSubmatch(out)[1], 64)
		must(b.T, err)
		return n
	}
	for range rounds {
		b.hanodeOK("service", "stop", "db", "--yes")
		b.awaitStandbyStopped(otherNode(primary))
		// hanode's settings stay in the files, so the servers find each other. wal_log_hints is only needed for a rewind.
		for _, node := range []string{primary, otherNode(primary)} {
			b.on(node, asPostgres(b.bin+"/pg_ctl -D "+dbData+" -l /tmp/plain.log -o '-c wal_log_hints=off' -w start"))
		}
		plain := tps()
		for _, node := range []string{primary, otherNode(primary)} {
			b.on(node, asPostgres(b.bin+"/pg_ctl -D "+dbData+" -w stop"))
		}
		must(b.T, sleep(b.ctx, 3*time.Second)) // hanode inspects the directories again
		b.hanodeOK("service", "start", "db")
		primary = b.awaitInSync()
		managed := tps()
		b.Logf("pgbench: %.0f with hanode, %.0f without", managed, plain)
		ratios = append(ratios, managed/plain)
	}
	return ratios
}

func (b *dbBed) awaitStandbyStopped(node string) {
	b.until("the standby has stopped", func() bool { return b.on(node, "test -e "+dbData+"/postmaster.pid || echo gone") == "gone" })
}

func TestMeasureAgainstPatroni(t *testing.T) {
	var runs, scale int
	if _, err := fmt.Sscan(os.Getenv("HANODE_BENCH_PATRONI"), &runs, &scale); err != nil {
		t.Skip("runs in make bench NAME=patroni")
	}
	systems := map[string]func(*dbBed) pgSystem{"replication": (*dbBed).withReplication, "volume": (*dbBed).withVolume, "patroni": (*dbBed).withPatroni}
	results := map[string]map[string][]float64{}
	t.Run("systems", func(t *testing.T) {
		for _, name := range strings.Fields(cmp.Or(os.Getenv("HANODE_BENCH_SYSTEMS"), "replication volume patroni")) {
			t.Run(name, func(t *testing.T) {
				if _, err := exec.LookPath("patroni"); name == "patroni" && err != nil {
					t.Fatal("install Debian's packages patroni, etcd-server and python3-etcd")
				}
				dir, err := os.MkdirTemp("", fmt.Sprintf("hanode-lab-%d-", os.Getpid())) // on a disk, because fsync matters
				must(t, errors.Join(err, os.Chmod(dir, 0o755)))
				b := newDBBed(t, dir, "a", "b")
				control := asPostgres(b.bin + "/pg_ctl -w -l /tmp/init.log -D " + dbData)
				b.on("a", fmt.Sprintf("%s start; %s -h /tmp -i -q -s %d postgres; %[1]s stop", control, asPostgres(b.bin+"/pgbench"), scale))
				s := systems[name](b)
				s.start()
				if results[name] = b.measureGaps(s, runs, scale); name == "replication" {
					results[name]["pgbench ratio"] = b.measureThroughput(runs)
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
