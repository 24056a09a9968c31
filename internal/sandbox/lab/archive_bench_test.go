package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// fsyncProbe overwrites random pages of 8 KiB in a file with random data, a given number of times per second. It calls fdatasync
// after each group of pages, and prints the microseconds of each call. It stops when the file $SHARED/stop exists.
const fsyncProbe = `
import os, random, sys, time
fd, group, rate = os.open(sys.argv[1], os.O_WRONLY), int(sys.argv[2]), float(sys.argv[3])
pages, took, due = os.fstat(fd).st_size // 8192, [], time.monotonic()
while not os.path.exists(os.environ["SHARED"] + "/stop"):
    for _ in range(group):
        os.pwrite(fd, os.urandom(8192), random.randrange(pages) * 8192)
    began = time.monotonic()
    os.fdatasync(fd)
    took.append(round((time.monotonic() - began) * 1e6))
    due += 1 / rate
    time.sleep(max(due - time.monotonic(), 0))
print(*took)
`

// rewindBench is PostgreSQL under pgbench. Both nodes and both archives share the disk of the temporary directory.
type rewindBench struct {
	*debianPostgres
	turn     time.Duration
	with     string  // the spec with a rewind block
	tps      float64 // that makes the service write 4 MB/s
	fsyncsUs map[string][]int
}

// benchSize reads HANODE_BENCH_REWIND, which has the seconds of a turn and the database's MiB.
func benchSize(t *testing.T) (turn time.Duration, mib int) {
	var seconds int
	if _, err := fmt.Sscan(os.Getenv("HANODE_BENCH_REWIND"), &seconds, &mib); err != nil {
		t.Skip("run by: make bench NAME=rewind")
	}
	return time.Duration(seconds) * time.Second, mib
}

// newRewindBench creates the database, without an archive.
func newRewindBench(t *testing.T, turn time.Duration, mib int) *rewindBench {
	b := &rewindBench{debianPostgres: newDebianPostgres(t, func(*debianPostgres) string { return "" }, "python3", "curl"), turn: turn, fsyncsUs: map[string][]int{}}
	b.fill(mib)
	return b
}

// TestMeasureRewind reports, and fails only if a step does.
func TestMeasureRewind(t *testing.T) {
	turn, mib := benchSize(t)
	// The subtests must not run at the same time, so each has a parent that waits for it.
	alone := func(name string, f func(*testing.T)) { t.Run(name, func(t *testing.T) { t.Run("on", f) }) }
	alone("postgresql", func(t *testing.T) {
		b := newRewindBench(t, turn, mib)
		b.calibrate()
		b.measureWriters()
		b.measureRewindTo(mib)
	})
	alone("takeover", measureTakeover)
}

// TestMeasureRewindTo measures only the command rewind to.
func TestMeasureRewindTo(t *testing.T) {
	turn, mib := benchSize(t)
	b := newRewindBench(t, turn, mib)
	b.checkpoint()
	b.setArchive(true)
	b.recorded("start")
	b.measureRewindTo(mib)
}

func (b *rewindBench) setArchive(on bool) {
	text := b.with
	if !on {
		text = strings.Replace(text, "rewind {", "/* rewind {", 1)
		text = strings.Replace(text, "# rewind\n", "*/\n", 1)
	}
	file := filepath.Join(b.shared, "bench.hcl")
	must(b.T, os.WriteFile(file, []byte(text), 0o644))
	args := []string{"apply", file, "--yes"}
	if !on {
		args = append(args, "--discard", "db")
	}
	b.ok(hostA, args...)
	for began := time.Now(); on; time.Sleep(time.Second) {
		all := decodeInto[api.Archives](b.jobBed, hostA, "rewind", "list", "db").Nodes
		if !slices.ContainsFunc(all, func(a api.Archive) bool { return a.State != api.ArchiveRecording }) {
			b.Logf("initial copy of %d MiB into both archives: %v", all[0].MirrorBytes>>20, time.Since(began).Round(time.Second))
			return
		}
	}
}

// fill creates the database without an archive.
func (b *rewindBench) fill(mib int) {
	spec, err := os.ReadFile(filepath.Join(b.shared, "spec.hcl"))
	must(b.T, err)
	b.with = strings.Replace(string(spec), "rewind {}", `rewind { min_free = "1GiB" } # rewind`, 1)
	b.setArchive(false)
	must(b.T, os.WriteFile(filepath.Join(b.shared, "probe.py"), []byte(fsyncProbe), 0o644))
	began := time.Now()
	b.sh(hostA, fmt.Sprintf("cd %s; head -c 1M /dev/urandom >probe; head -c 128M /dev/urandom >random; ", b.dir)+asPostgres(b.bin+"/pgbench -q -i -s "+strconv.Itoa(max(mib/15, 1))))
	b.Logf("created a database of %s in %v", b.psql("select pg_size_pretty(pg_database_size('postgres'))"), time.Since(began).Round(time.Second))
}

// calibrate finds the rate of transactions.
func (b *rewindBench) calibrate() {
	b.tps = 150
	for _, d := range []time.Duration{b.turn / 3, b.turn} { // full-page writes make the rate depend on the length of a turn
		b.checkpoint()
		b.tps *= 4e6 / b.load("", func() { time.Sleep(d) })
	}
}

// checkpoint makes every turn begin with the same share of full-page writes. It fails if a writer of an earlier turn is still running.
func (b *rewindBench) checkpoint() {
	b.psql("checkpoint")
	var counts []float64
	for range 10 {
		if counts = append(counts, b.written()); len(counts) > 1 && counts[len(counts)-1]-counts[len(counts)-2] < 1e6 {
			return
		}
		time.Sleep(2 * time.Second)
	}
	b.Fatalf("the service is still writing after a checkpoint; bytes so far: %.0f", counts)
}

func (b *rewindBench) psql(sql string) string { return b.sh(hostA, asPostgres(`psql -Atc "`+sql+`"`)) }

func (b *rewindBench) number(script string) float64 {
	n, err := strconv.ParseFloat(b.sh(hostA, script), 64)
	must(b.T, err)
	return n
}

func (b *rewindBench) written() float64 {
	return b.number(`curl -s --unix-socket $HANODE_SOCKET http://localhost/metrics | awk '/^hanode_volume_written_bytes_total/ {print $2}'`)
}

// probe runs fsyncProbe while during runs, and returns its times.
func (b *rewindBench) probe(args string, during func()) (us []int) {
	b.background(hostA, "rm -f $SHARED/stop $SHARED/took; python3 $SHARED/probe.py "+b.dir+"/"+args+" >$SHARED/taking; mv $SHARED/taking $SHARED/took")
	during()
	b.sh(hostA, "touch $SHARED/stop")
	b.until("the probe has ended", func() bool { return b.exists("took") })
	for word := range strings.FieldsSeq(b.sh(hostA, "cat $SHARED/took")) {
		n, err := strconv.Atoi(word)
		must(b.T, err)
		us = append(us, n)
	}
	return us
}

// load runs pgbench and a probe of 50 fsyncs per second while during runs. It returns the bytes written per second.
func (b *rewindBench) load(name string, during func()) float64 {
	began, before := time.Now(), b.written()
	b.background(hostA, asPostgres(fmt.Sprintf("%s/pgbench -n -c 2 -R %.0f -T 600", b.bin, b.tps)))
	us := b.probe("probe 1 50", during)
	b.sh(hostA, "pkill -KILL -x pgbench") // the host has its own PID namespace
	rate := (b.written() - before) / time.Since(began).Seconds()
	if name != "" {
		b.fsyncsUs[name] = append(b.fsyncsUs[name], us...)
		b.Logf("%s: %.1f MB/s for %v, %d fsyncs, median %.2f ms, p99 %.2f ms", name, rate/1e6, time.Since(began).Round(time.Second), len(us), percentileMs(us, 50), percentileMs(us, 99))
	}
	return rate
}

func percentileMs(us []int, percent int) float64 {
	return float64(slices.Sorted(slices.Values(us))[len(us)*percent/100]) / 1000
}

// recorded flushes the archive on a, and returns its history in bytes, the recorder's CPU seconds, and the bytes written to the volume.
func (b *rewindBench) recorded(bookmark string) (history, cpu, written float64) {
	b.ok(hostA, "rewind", "mark", "db", bookmark)
	own := decodeInto[api.Archives](b.jobBed, hostA, "rewind", "list", "db", "--local").Nodes[0]
	return float64(own.HistoryBytes), b.number("awk '{print ($14 + $15) / 100}' /proc/" + recorderPID + "/stat"), b.written()
}

func (b *rewindBench) measureWriters() {
	const without, with, drill = "no archive", "recorder", "recorder and drill"
	turn := func() { time.Sleep(b.turn) }
	for range 2 { // the difference between them is the noise
		b.checkpoint()
		b.load(without, turn)
	}
	b.checkpoint()
	b.setArchive(true)
	b.checkpoint()

	history, cpu, written := b.recorded("start")
	rate := b.load(with, turn)
	history2, cpu2, written2 := b.recorded("pgbench")
	b.Logf("RESULT recorder: %.1f %% of a core at %.1f MB/s, or %.1f %% at 4 MB/s (target 5 %%)", 100*(cpu2-cpu)*rate/(written2-written), rate/1e6, 100*(cpu2-cpu)*4e6/(written2-written))
	b.Logf("RESULT history per byte written by pgbench and the probe: %.2f (target 0.25)", (history2-history)/(written2-written))

	b.checkpoint()
	b.load(drill, func() {
		for end := time.Now().Add(b.turn); time.Now().Before(end); {
			r := b.runJob(hostA, "drill", "run", "db", "--node", "b")
			b.Logf("RESULT drill of PostgreSQL: its start begins after %v (target 5 s), and it has recovered %v later", r.SetupMs.D(), r.ReadyMs.D())
		}
	})
	base := percentileMs(b.fsyncsUs[without], 99)
	for _, name := range []string{with, drill} {
		p99 := percentileMs(b.fsyncsUs[name], 99)
		b.Logf("RESULT fsync p99 with %s: %.2f ms, compared with %.2f ms: %+.0f %% (target +10 %%)", name, p99, base, 100*(p99/base-1))
	}

	b.checkpoint()
	history, _, _ = b.recorded("random")
	groups := len(b.probe("random 4 120", func() { time.Sleep(b.turn / 5) }))
	history2, _, _ = b.recorded("overwritten")
	b.Logf("RESULT history per byte of random overwrites: %.2f (target 1.05)", (history2-history)/float64(groups*4*8192))
}

// measureRewindTo undoes 500 MB of changes to a database of 1 GiB, which is what five minutes at 4 MB/s leave.
func (b *rewindBench) measureRewindTo(mib int) {
	const sum = "select sum(abalance) from pgbench_accounts"
	want, step := b.psql(sum), 250*mib
	b.recorded("before-update")
	for from := 0; ; from += step {
		b.psql(fmt.Sprintf("update pgbench_accounts set abalance = abalance + 1 where aid > %d and aid <= %d; checkpoint", from, from+step))
		plan := decodeInto[api.Plan](b.jobBed, hostA, "rewind", "to", "db", "before-update", "--plan")
		if plan.Rewind.Bytes >= int64(mib)*500e6/1024 {
			break
		}
	}
	began := time.Now()
	b.ok(hostA, "rewind", "open", "db", "start")
	b.Logf("RESULT rewind open, back to the start of the archive: %v", time.Since(began).Round(time.Millisecond))
	b.ok(hostA, "rewind", "close", "db")
	began = time.Now()
	out := decodeInto[api.Outcome](b.jobBed, hostA, "rewind", "to", "db", "before-update", "--yes")
	took := time.Since(began)
	b.until("PostgreSQL accepts connections", func() bool { return b.sh(hostA, b.bin+"/pg_isready -q && echo up || true") == "up" })
	if got := b.psql(sum); got != want {
		b.Errorf("the sum of the accounts is %s after the rewind, want %s", got, want)
	}
	copies := []time.Duration{b.copyAndSync(out.Rewound.Bytes), b.copyAndSync(out.Rewound.Bytes), b.copyAndSync(out.Rewound.Bytes)}
	slices.Sort(copies)
	b.Logf("RESULT rewind to, %d MB in %d files: %v until the service has started, or %.1f times the median of cp and sync %v (target 3)",
		out.Rewound.Bytes/1e6, out.Rewound.Files, took.Round(100*time.Millisecond), took.Seconds()/copies[1].Seconds(), copies)
}

// copyAndSync returns how long it takes to copy a cached file of this size and to sync the copy, on the disk that the nodes use.
func (b *rewindBench) copyAndSync(size int64) time.Duration {
	dir, err := os.MkdirTemp("", "hanode-copy-")
	must(b.T, err)
	defer os.RemoveAll(dir)
	run := func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	run(fmt.Sprintf("head -c %d /dev/urandom >from; sync -f from", size))
	began := time.Now()
	run("cp --reflink=never from to; sync to")
	return time.Since(began).Round(time.Millisecond)
}

// measureTakeover switches a small service over to a node that is idle, and to one that runs a drill, in turns.
func measureTakeover(t *testing.T) {
	j := newLongJobBed(t)
	j.applyService("notes", "/srv/notes", notes)
	j.sh(hostA, "touch /srv/notes/state /srv/notes/slow")
	outagesUs := map[bool][]int{}
	for i := range 10 {
		host, node, drill := []string{hostB, hostA}[i%2], []string{"b", "a"}[i%2], (i+1)/2%2 == 1
		j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
		if j.awaitArchive(host, "notes", node); drill {
			j.background(host, "$HANODE drill run notes --node "+node)
			j.until("the service runs in the sandbox", func() bool { return j.sh(host, "pgrep -xf 'sleep infinity' || true") != "" })
		}
		out := decodeInto[api.Outcome](j, hostA, "switchover", "notes", "--yes")
		outagesUs[drill] = append(outagesUs[drill], int(out.OutageMs.D().Microseconds()))
		j.until("the drill has ended", func() bool { return j.job(host, "notes", "").Running == nil })
	}
	t.Logf("RESULT median outage of a switchover: %.0f ms to a node with a drill, %.0f ms otherwise (target +50 ms); all in microseconds: %v",
		percentileMs(outagesUs[true], 50), percentileMs(outagesUs[false], 50), outagesUs)
	j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
	began := time.Now()
	j.ok(hostA, "simulate", "a dies")
	t.Logf("RESULT simulate: %v (target 5 s)", time.Since(began).Round(10*time.Millisecond))
}
