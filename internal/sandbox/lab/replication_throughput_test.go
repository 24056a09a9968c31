package lab

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// pgbenchPair is a primary with a synchronous standby, and the results of its turns.
type pgbenchPair struct {
	hosts []string // the primary first
	tps   float64  // the sum over its turns
	busy  time.Duration
	// CPU time that its hosts have used during the turns of the other pair.
	background time.Duration
}

// startPlainPair starts the same database with a synchronous standby on two hosts that do not run hanode.
func (b *dbBed) startPlainPair(scale int) *pgbenchPair {
	const primary, standby, address = "h7", "h8", "198.18.255.7"
	for _, host := range []string{primary, standby} {
		nic := world.Nic{Prefix: "198.18.255." + host[1:] + "/24", MAC: trialMAC(0, host)}
		h, err := b.bed.world.Add(b.ctx, world.Spec{Name: host, Nics: []world.Nic{nic}})
		must(b.T, err)
		must(b.T, h.OwnRoot(b.ctx))
		b.members = append(b.members, trialMember{name: host, host: host})
		b.on(host, "install -d -o postgres /plain/pg")
	}
	b.initDB(primary)
	b.fillDB(primary, scale)
	start := asPostgres(b.bin + "/pg_ctl -w -l /tmp/plain.log -D " + dbData + " start")
	b.on(primary, "echo 'host replication postgres all trust' >>"+dbData+"/pg_hba.conf; "+start+` -o "-c synchronous_standby_names=*"`)
	b.on(standby, asPostgres(b.bin+"/pg_basebackup -R -c fast -h "+address+" -D "+dbData)+"; "+start)
	return &pgbenchPair{hosts: []string{primary, standby}}
}

// turn runs pgbench on one pair while the other one is idle.
func (b *dbBed) turn(p, other *pgbenchPair, seconds int) {
	otherCPU := func() (sum time.Duration) {
		for _, host := range other.hosts {
			sum += hostCPU(b.T, b.bed.world.Host(host))
		}
		return sum
	}
	began, before := time.Now(), otherCPU()
	out := b.sh(p.hosts[0], asPostgres(fmt.Sprintf("%s/pgbench -n -h /tmp -c 4 -T %d postgres", b.bin, seconds)))
	tps, err := strconv.ParseFloat(regexp.MustCompile(`tps = ([0-9.]+)`).FindStringSubmatch(out)[1], 64)
	must(b.T, err)
	p.tps += tps
	p.busy += time.Since(began)
	other.background += otherCPU() - before
}

// lockInMemory keeps the tables of a host in the page cache until the test ends. It reads them again without readahead, because a small
// write to a large folio takes more CPU time, and the size of the folios would otherwise depend on how each database was created.
func (b *dbBed) lockInMemory(host string) {
	paths, err := filepath.Glob(filepath.Join(b.bed.world.Host(host).Dir(), dbData, "base/*/[0-9]*"))
	if must(b.T, err); len(paths) == 0 {
		b.Fatalf("%s has no tables", host)
	}
	for _, path := range paths {
		f, err := os.Open(path)
		must(b.T, err)
		fd := int(f.Fd())
		must(b.T, errors.Join(f.Sync(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED), unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM)))
		for chunk, offset := make([]byte, 64<<20), 0; ; offset += len(chunk) {
			n, err := unix.Pread(fd, chunk, int64(offset))
			if must(b.T, err); n == 0 {
				break
			}
			mapped, err := unix.Mmap(fd, int64(offset), n, unix.PROT_READ, unix.MAP_SHARED)
			must(b.T, err)
			b.Cleanup(func() { must(b.T, unix.Munmap(mapped)) })
			must(b.T, errors.Join(unix.Madvise(mapped, unix.MADV_RANDOM), unix.Mlock(mapped)))
		}
		f.Close()
	}
}

// measureThroughput returns, for each round, the ratio of pgbench's throughput with hanode to that of a plain pair.
//
// The speed of a virtual disk drifts by more than a tenth within a minute, so the pairs take turns of one second. Their order is random,
// because a periodic stall of the machine would otherwise hit the same pair for minutes.
// hanode's daemons also run during the turns of the plain pair. The ratio is reduced by the share of the CPUs that they take from it.
func (b *dbBed) measureThroughput(rounds, scale int) (ratios []float64) {
	const turnsPerRound, warmUpSeconds = 30, 30
	primary := b.awaitInSync()
	managed := &pgbenchPair{hosts: []string{b.host(primary), b.host(otherNode(primary)), b.host("witness")}}
	plain := b.startPlainPair(scale)
	awaitStandbys := func() {
		for _, p := range []*pgbenchPair{managed, plain} {
			b.until("the standby is synchronous", func() bool {
				return b.sh(p.hosts[0], asPostgres(b.bin+`/psql -h /tmp -Atc "select count(*) from pg_stat_replication where sync_state = 'sync'"`)) == "1"
			})
		}
	}
	awaitStandbys()
	b.sh(client, "sync")
	for _, host := range slices.Concat(managed.hosts[:2], plain.hosts) {
		b.lockInMemory(host)
	}
	b.turn(plain, managed, warmUpSeconds)
	b.turn(managed, plain, warmUpSeconds)
	epoch, order := b.db().Epoch, rand.New(rand.NewPCG(1, 1))
	for range rounds {
		*managed, *plain = pgbenchPair{hosts: managed.hosts}, pgbenchPair{hosts: plain.hosts}
		for range turnsPerRound / 2 {
			first, second := plain, managed
			if order.IntN(2) == 0 {
				first, second = managed, plain
			}
			b.turn(first, second, 1)
			b.turn(second, first, 1)
			b.turn(second, first, 1)
			b.turn(first, second, 1)
		}
		awaitStandbys()
		taken := (managed.background.Seconds()/plain.busy.Seconds() - plain.background.Seconds()/managed.busy.Seconds()) / float64(runtime.NumCPU())
		ratios = append(ratios, managed.tps/plain.tps*(1-max(taken, 0)))
		b.Logf("pgbench: %.0f with hanode, %.0f without; hanode uses %.2f%% of the CPUs", managed.tps/turnsPerRound, plain.tps/turnsPerRound, 100*taken)
	}
	if now := b.db().Epoch; now != epoch {
		b.Errorf("the epoch has changed from %d to %d during the measurement", epoch, now)
	}
	mean, standardError := meanAndError(ratios)
	b.Logf("pgbench ratio: mean %.3f, standard error %.3f", mean, standardError)
	return ratios
}

func meanAndError(values []float64) (mean, standardError float64) {
	n := float64(len(values))
	for _, v := range values {
		mean += v / n
	}
	var squares float64
	for _, v := range values {
		squares += (v - mean) * (v - mean)
	}
	return mean, math.Sqrt(squares / (n - 1) / n)
}
