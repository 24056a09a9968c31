package vm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/vm/agent"
)

var (
	benchSystems   = append([]string{"local", "drbd"}, settingNames...)
	benchWorkloads = []string{"create_4k", "untar", "write_seq", "fdatasync_4k", "sqlite_wal", "sqlite_delete", "pgbench"}
)

// hardware is a kind of disks and network, by the machines' clocks.
type hardware struct {
	disk      DiskSpeed
	roundTrip time.Duration // added between the nodes
}

var benchHardware = map[string]hardware{
	"fast": {},
	"slow": {DiskSpeed{Flush: 2 * time.Millisecond, BytesPerSecond: 200e6}, time.Millisecond},
}

// drbdConfig keeps DRBD's flushes, which hanode needs too, and its self-tuning socket buffers. The activity log covers
// the whole disk, and the peer has four times the default number of buffers.
const drbdConfig = `global { usage-count no; }
resource r0 {
  device /dev/drbd0;
  disk DEVICE;
  meta-disk internal;
  disk { al-extents 6433; }
  net { protocol C; max-buffers 8000; max-epoch-size 8000; ping-timeout 50; }
  on a { address 10.0.1.11:7789; }
  on b { address 10.0.1.12:7789; }
}
`

// bench is two nodes that replicate over eth1, which carries no other traffic. It needs no witness, because nothing fails.
type bench struct {
	*cluster
	stores []*store
	agents [2]agentClient // on a and b
	scale  float64
	script string // of pgbench
}

// TestBenchDRBD measures each system in turn, in the same machines. See docs/internals/testing.md.
func TestBenchDRBD(t *testing.T) {
	results := os.Getenv("HANODE_BENCH_DRBD")
	if results == "" {
		t.Skip("run make bench-drbd")
	}
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_ROUNDS"), "5"))
	must(t, err)
	scale, err := strconv.ParseFloat(cmp.Or(os.Getenv("HANODE_VMS_SCALE"), "1"), 64)
	must(t, err)
	if rounds < 1 || !(scale > 0 && scale <= 16) {
		t.Fatal("ROUNDS must be at least 1, and SCALE above 0 and at most 16")
	}
	systems := chosen(t, "HANODE_VMS_SYSTEMS", benchSystems)
	if !slices.Contains(systems, "drbd") {
		systems = append(systems, "drbd")
	}
	workloads := chosen(t, "HANODE_VMS_WORKLOADS", benchWorkloads)
	kinds := chosen(t, "HANODE_VMS_DISKS", []string{"fast", "slow"})

	began := time.Now()
	b := bootBench(t, systems)
	t.Logf("all systems are in sync after %.0f s", time.Since(began).Seconds())
	if slices.Contains(workloads, "pgbench") {
		b.startPostgres(t)
	}
	t.Logf("warming up after %.0f s", time.Since(began).Seconds())
	b.warmUp(t, workloads)
	b.scale = scale
	t.Logf("ready after %.0f s", time.Since(began).Seconds())

	var all []sample
	for _, kind := range kinds {
		title := b.use(t, kind)
		var samples []sample
		for round := range rounds {
			for _, workload := range workloads {
				for i := range b.stores {
					s := b.stores[(i+round)%len(b.stores)]
					if m, err := b.turn(t, s, workload); err != nil {
						t.Errorf("%s on %s is not counted in round %d: %v", workload, s.name, round+1, err)
					} else {
						m.Disks, m.Round = kind, round
						samples = append(samples, m)
					}
				}
			}
			t.Logf("%s disks: round %d of %d is complete after %.0f s", kind, round+1, rounds, time.Since(began).Seconds())
		}
		fmt.Printf("\n%s\n\n%s\n", title, report(samples))
		all = append(all, samples...)
		out, err := json.MarshalIndent(all, "", " ")
		must(t, err)
		must(t, os.WriteFile(results, out, 0o644))
	}
}

func bootBench(t *testing.T, systems []string) *bench {
	n := New(t, Config{Kernel: Linux612, Packages: []string{"drbd-utils"}, Files: programs(t), Slowdown: slowdown(t)})
	b := &bench{cluster: &cluster{Network: n, a: n.Add("a", 2048), b: n.Add("b", 2048)}}
	b.stores = b.addStores(t, systems)
	Boot(t, b.a, b.b)
	t.Cleanup(func() { b.logStatus(t) })
	t.Logf("Linux %s with qemu %s, clocks slowed by a factor of %d", strings.TrimSpace(b.a.Run(t, "uname -r")), strings.Join(n.accelerator, " "), n.Slowdown)
	for _, m := range b.machines {
		// Preemption signals would interrupt the agent's raw system calls.
		m.Run(t, fmt.Sprintf(`ip address add 10.0.1.%d/24 dev eth1; ip link set eth1 up
			systemd-run -q --unit agent -E GODEBUG=asyncpreemptoff=1 /mnt/agent agent :7000`, m.number))
	}
	var volumes []*store
	spec := b.slowCluster()
	for _, s := range b.stores {
		switch s.name {
		case "local":
			onEach(t, fmt.Sprintf("mount -t ext4 -o X-mount.mkdir %s %s; mkdir %s", s.device, s.mount(), s.dir()), b.a, b.b)
		case "drbd":
			onEach(t, "echo '"+strings.Replace(drbdConfig, "DEVICE", s.device, 1)+"' >/etc/drbd.conf; modprobe drbd; drbdadm create-md --force r0; drbdadm up r0", b.a, b.b)
		default:
			volumes, spec = append(volumes, s), spec+s.service("")
		}
	}
	b.mountStores(t, volumes)
	b.initSlow(t, "10.0.1.11")
	b.join(t, b.b, "hanode", "node", "10.0.1.12")
	b.applySpec(t, spec)
	for i, m := range b.machines {
		Await(t, patience, "the agent on "+m.Name, func() (err error) { b.agents[i], err = n.dialAgent(m, 7000); return err })
	}
	for _, s := range volumes {
		var v volumeStatus
		Await(t, patience, s.name+" to be in sync", func() (err error) { v, err = b.agents[0].volumeInSync(s.name); return err })
		if v.Active != "a" {
			b.a.Run(t, "hanode switchover --yes --skip-verify --timeout 4m "+s.name)
		}
		b.a.Run(t, "hanode wait "+s.name+" --for active --timeout 4m")
	}
	b.mountDRBD(t, b.stores[slices.Index(systems, "drbd")]) // last, because its nodes take a while to connect
	return b
}

// mountDRBD skips the initial sync, because both disks are copies of one image.
func (b *bench) mountDRBD(t *testing.T, s *store) {
	b.a.Run(t, fmt.Sprintf(`mount -t debugfs debugfs /sys/kernel/debug
		drbdsetup wait-connect 0; drbdadm new-current-uuid --clear-bitmap r0/0; drbdadm primary r0
		mount -t ext4 -o X-mount.mkdir /dev/drbd0 %s; mkdir %s`, s.mount(), s.dir()))
	t.Log("DRBD ", strings.TrimSpace(b.a.Run(t, "cat /sys/module/drbd/version")))
}

// pgbenchScript is pgbench's TPC-B transaction for the image's 5,000 accounts. Ten branches let commits overlap.
const pgbenchScript = `\set aid random(1, 5000)
\set bid random(1, 10)
\set tid random(1, 100)
\set delta random(-5000, 5000)
begin;
update pgbench_accounts set abalance = abalance + :delta where aid = :aid;
select abalance from pgbench_accounts where aid = :aid;
update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;
update pgbench_branches set bbalance = bbalance + :delta where bid = :bid;
insert into pgbench_history values (:tid, :bid, :aid, :delta, now());
commit;
`

func (b *bench) postgresPort(s *store) string { return strconv.Itoa(5440 + slices.Index(b.stores, s)) }

// startPostgres starts a copy of the image's database on each system.
func (b *bench) startPostgres(t *testing.T) {
	b.script = filepath.Join(t.TempDir(), "transaction.sql")
	must(t, os.WriteFile(b.script, []byte(pgbenchScript), 0o644))
	for _, s := range b.stores {
		b.a.Run(t, fmt.Sprintf(`install -d -m 700 -o postgres %[1]s/pg; cd %[1]s/pg
			setpriv --reuid postgres cp -r /var/lib/postgresql/15/main/. .
			echo 'host all all 10.0.0.1/32 trust' >pg_hba.conf
			printf '%%s\n' listen_addresses="'%[3]s'" port=%[2]s unix_socket_directories="''" shared_buffers=32MB max_connections=20 jit=off \
				autovacuum=off checkpoint_timeout=1d max_wal_size=1GB >postgresql.conf
			systemd-run -q --unit postgres-%[2]s --uid postgres /usr/lib/postgresql/15/bin/postgres -D %[1]s/pg`, s.dir(), b.postgresPort(s), b.a.Address))
	}
	for _, s := range b.stores {
		Await(t, 2*time.Minute, "PostgreSQL on "+s.name, func() error {
			_, err := b.postgres(s, "psql", "-c", `insert into pgbench_branches select generate_series(2, 10), 0;
				insert into pgbench_tellers select t, (t + 9) / 10, 0 from generate_series(11, 100) t`)
			return err
		})
	}
}

// postgres runs a client program on the host, where it takes no time from the emulated CPUs.
func (b *bench) postgres(s *store, program string, args ...string) (string, error) {
	out, err := b.Client.Command(program, append(args, "host="+b.a.Address+" user=postgres sslmode=disable port="+b.postgresPort(s))...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return string(out), err
}

var pgbenchSummary = regexp.MustCompile(`(?s)actually processed: ([1-9]\d*).*tps = ([\d.]+)`)

// pgbench runs a fixed number of transactions, because its time limit would include the slow start of the connections.
func (b *bench) pgbench(s *store) (r agent.Result, err error) {
	out, err := b.postgres(s, "pgbench", "-n", "-M", "prepared", "-c", "4", "-t", fmt.Sprintf("%.0f", max(1, 20*b.scale)), "-f", b.script)
	m := pgbenchSummary.FindStringSubmatch(out)
	if err != nil || m == nil {
		return r, cmp.Or(err, fmt.Errorf("pgbench committed nothing:\n%s", out))
	}
	r.Operations, _ = strconv.Atoi(m[1])
	rate, _ := strconv.ParseFloat(m[2], 64)
	r.Took = time.Duration(float64(r.Operations)/rate*float64(time.Second)) / time.Duration(b.Slowdown)
	return r, nil
}

// warmUp has qemu translate the code of each workload, and each database load its tables.
func (b *bench) warmUp(t *testing.T, workloads []string) {
	b.scale = 0.1
	firstVolume := slices.IndexFunc(b.stores, func(s *store) bool { return settings[s.name] != "" })
	for i, s := range b.stores {
		for _, workload := range workloads {
			if workload != "pgbench" && s.name != "drbd" && i != firstVolume {
				continue
			}
			if _, err := b.turn(t, s, workload); err != nil {
				t.Logf("the warm-up of %s on %s failed: %v", workload, s.name, err)
			}
		}
	}
}

// use switches to a kind of hardware and describes it.
func (b *bench) use(t *testing.T, kind string) string {
	h := benchHardware[kind]
	speed := DiskSpeed{h.disk.Flush * time.Duration(b.Slowdown), h.disk.BytesPerSecond / int64(b.Slowdown)}
	for _, s := range b.stores {
		s.disks[0].SetSpeed(speed)
		s.disks[1].SetSpeed(speed)
	}
	disks := "no limit"
	if h.disk != (DiskSpeed{}) {
		disks = fmt.Sprintf("%v per flush, %d MB/s", h.disk.Flush, h.disk.BytesPerSecond/1e6)
	}
	if h.roundTrip > 0 { // in the machines, because the host's kernel may have no netem
		onEach(t, fmt.Sprintf("tc qdisc replace dev eth1 root netem delay %dus limit 10000", h.roundTrip.Microseconds()/2), b.a, b.b)
	}
	ping := regexp.MustCompile(`min/avg/max = .*`).FindString(b.a.Run(t, "busybox ping -q -c 20 -i 0.005 10.0.1.12"))
	before := b.cpu(t)
	time.Sleep(2 * time.Second)
	idle := b.cpu(t)
	return fmt.Sprintf("Disks: %s (%s). Round trip: %s. CPU without a workload: %.0f%% on the active node, %.0f%% on the standby.",
		kind, disks, ping, (idle[0]-before[0])*50, (idle[1]-before[1])*50)
}

// turn measures one workload on one system. The counts include what the system writes after the workload has finished.
func (b *bench) turn(t *testing.T, s *store, workload string) (sample, error) {
	if workload != "pgbench" {
		request := agent.Turn{Workload: workload, Dir: s.dir(), Scale: b.scale, Duration: time.Duration(b.scale * float64(time.Second) / float64(b.Slowdown))}
		if err := b.agents[0].call("Prepare", request, nil); err != nil {
			return sample{}, err
		}
	}
	history := b.awaitSettled(t, s)
	before := b.counters(t, s)
	var r agent.Result
	var err error
	if workload == "pgbench" {
		r, err = b.pgbench(s)
	} else {
		err = b.agents[0].call("Run", struct{}{}, &r)
	}
	if err != nil {
		return sample{}, err
	}
	if after, err := b.settle(s); err != nil || after != history {
		return sample{}, cmp.Or(err, fmt.Errorf("the standby was out of sync during the turn: %q became %q", history, after))
	}
	return sample{System: s.name, Workload: workload, Operations: r.Operations, Seconds: r.Took.Seconds(), counters: b.counters(t, s).minus(before)}, nil
}

func (b *bench) awaitSettled(t *testing.T, s *store) (history string) {
	t.Helper()
	Await(t, 2*time.Minute, s.name+" to be in sync", func() (err error) { history, err = b.settle(s); return err })
	return history
}

// settle has both nodes write everything to their disks, and fails unless the standby is in sync.
// The result changes whenever the standby drops out of sync, even briefly.
func (b *bench) settle(s *store) (history string, err error) {
	if err := b.agents[0].call("Sync", s.dir(), nil); err != nil || s.name == "local" {
		return "", err
	}
	if s.name == "drbd" {
		return b.drbdInSync()
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		v, err := b.agents[0].volumeInSync(s.name)
		if err != nil {
			return "", err
		}
		if min(v.Nodes[0].Applied, v.Nodes[1].Applied) >= max(v.Nodes[0].Position.Sequence, v.Nodes[1].Position.Sequence) && v.Active == "a" {
			history = fmt.Sprint("epoch ", v.Nodes[0].Position.Epoch, ", generation ", v.Nodes[0].Position.Generation)
			break
		}
		if time.Now().After(deadline) {
			return "", fmt.Errorf("a is not active, or the standby has not applied its journal: %+v", v)
		}
	}
	standby := make(chan error, 1)
	go func() { standby <- b.agents[1].call("Sync", s.mount(), nil) }()
	return history, cmp.Or(b.agents[0].call("Sync", s.mount(), nil), <-standby)
}

var drbdUpToDate = regexp.MustCompile(`(?s)cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C .* oos:0\n`)

// drbdInSync returns DRBD's generation identifiers, which change when it loses its peer.
func (b *bench) drbdInSync() (string, error) {
	var status, generation []byte
	if err := b.agents[0].call("ReadFile", "/proc/drbd", &status); err != nil {
		return "", err
	}
	if !drbdUpToDate.Match(status) {
		return "", fmt.Errorf("DRBD is not in sync:\n%s", status)
	}
	err := b.agents[0].call("ReadFile", "/sys/kernel/debug/drbd/resources/r0/volumes/0/data_gen_id", &generation)
	return string(generation), err
}

func (b *bench) counters(t *testing.T, s *store) (c counters) {
	c.CPUSeconds = b.cpu(t)
	for i, m := range b.machines {
		disk := s.disks[i].Counts()
		c.DiskBytes[i], c.Flushes[i] = float64(disk.Bytes), float64(disk.Flushes)
		c.WireBytes += float64(b.Client.LinkByName(m.tap(1)).Attrs().Statistics.RxBytes)
	}
	return c
}

// cpu returns the CPU time of the qemu process of each node.
func (b *bench) cpu(t *testing.T) (seconds [2]float64) {
	for i, m := range b.machines {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.qemu.Load().cmd.Process.Pid))
		must(t, err)
		for _, field := range strings.Fields(string(stat))[13:15] { // utime and stime
			ticks, err := strconv.ParseFloat(field, 64)
			must(t, err)
			seconds[i] += ticks / 100
		}
	}
	return seconds
}
