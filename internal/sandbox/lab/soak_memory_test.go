package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/demoapp/postgres"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// soakDatabase is a PostgreSQL service with rewind, and its client's transactions per second.
type soakDatabase struct {
	name, vip  string
	port, rate int
}

var (
	movingDatabase = soakDatabase{"moving", VIP, 5432, 20}
	// A switchover replaces the volume server of the old active node, so only a service that stays can show a leak in one.
	steadyDatabase = soakDatabase{"steady", ledgerVIP, 5433, 5}
	soakDatabases  = []soakDatabase{movingDatabase, steadyDatabase}
)

const samplesPerSwitchover = 6

// TestSoakMemoryStaysFlat switches PostgreSQL over at intervals while a client writes. See resourceTrends for the rule.
func TestSoakMemoryStaysFlat(t *testing.T) {
	if os.Getenv("HANODE_SOAK") == "" {
		t.Skip("runs in make suite NAME=soak-memory")
	}
	duration, err := time.ParseDuration(os.Getenv("HANODE_SOAK"))
	must(t, err)
	every, err := time.ParseDuration(cmp.Or(os.Getenv("HANODE_SOAK_EVERY"), "2m"))
	must(t, err)
	warmup := min(30*time.Minute, duration/2)
	if every <= 0 || duration-warmup < 6*every {
		t.Fatalf("the soak needs six switchovers after its warm-up of %v; raise DURATION or lower EVERY", warmup)
	}
	out, err := os.Create(cmp.Or(os.Getenv("HANODE_SOAK_OUT"), filepath.Join(t.TempDir(), "soak.tsv")))
	must(t, err)
	defer out.Close()
	fmt.Fprintln(out, "seconds\thost\tprocess\trole\tpid\tanonymous_kib\tdescriptors\tthreads")

	// Restore points begin to expire well before the warm-up ends.
	s := startMemorySoak(t, duration+20*time.Minute, (warmup / 3).Round(time.Second))
	var samples []resourceSample
	begin := time.Now()
	for turn := time.Duration(0); turn < duration && !t.Failed(); turn += every {
		for i := range time.Duration(samplesPerSwitchover) {
			must(t, sleep(s.ctx, time.Until(begin.Add(turn+(i+1)*every/samplesPerSwitchover))))
			for _, r := range s.sample(time.Since(begin)) {
				_, err := fmt.Fprintf(out, "%.0f\t%s\t%s\t%s\t%d\t%d\t%d\t%d\n", r.at.Seconds(), r.host, r.process, r.role, r.pid, r.used[0], r.used[1], r.used[2])
				must(t, err)
				samples = append(samples, r)
			}
		}
		s.switchOver()
	}
	took := time.Since(begin)
	for _, db := range soakDatabases {
		s.checkCommits(db, took)
	}
	report, problems := resourceTrends(samples, warmup, took)
	t.Logf("median use in the first and the last third after the warm-up:\n%s", strings.Join(report, "\n"))
	for _, p := range problems {
		t.Error(p)
	}
}

// memorySoak is a cluster with soakDatabases and their clients.
type memorySoak struct {
	*product
	t      *testing.T
	ctx    context.Context
	bin    string // PostgreSQL's programs
	active string // the node of movingDatabase
}

func startMemorySoak(t *testing.T, within, keep time.Duration) *memorySoak {
	bin := postgres.Find()
	if bin == "" {
		t.Skip("needs postgresql")
	}
	alongside(t)
	dir := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), within)
	t.Cleanup(cancel)
	b, err := newBed(ctx, testSelf(t), "", false, nil)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			for _, host := range []string{nodeA, nodeB, witnessHost} {
				t.Logf("log of %s:\n%s", host, b.world.Host(host).Tail("daemon", 4000))
			}
		}
		must(t, b.close())
	})
	s := &memorySoak{product: &product{bed: b, hanode: filepath.Join(dir, "hanode"), witness: filepath.Join(dir, "witness")}, t: t, ctx: ctx, bin: bin}
	must(t, s.assemble(ctx))

	text := fmt.Appendf(nil, "cluster {\n  profile = %q\n}\n", cmp.Or(os.Getenv("HANODE_SOAK_PROFILE"), "normal"))
	for _, db := range soakDatabases {
		text = fmt.Appendf(text, `service %[1]q {
  nodes = ["a", "b"]
  vip "%[2]s/24" {}
  volume "data" {
    path         = "/srv/%[1]s"
    journal_size = "64MiB"
  }
  rewind {
    keep = %[4]q
  }
  process "postgres" {
    start         = [%[5]q, "demo", %[6]q, "--bin", %[7]q, "--data", "/srv/%[1]s/pg", "--port", "%[3]d"]
    stop_signal   = "INT"
    stop_timeout  = "1m"
    start_timeout = "5m"
  }
  check "ready" {
    exec    = ["%[7]s/pg_isready", "-h", "127.0.0.1", "-p", "%[3]d", "-U", "postgres", "-t", "0"]
    every   = "5s"
    timeout = "30s"
  }
}
`, db.name, db.vip, db.port, keep, b.self[0], postgres.ServerCommand, bin)
	}
	file := filepath.Join(b.world.Dir(), "spec.hcl")
	must(t, os.WriteFile(file, text, 0o644))
	_, err = s.command(ctx, nodeA, "apply", file, "--yes", "--timeout", "5m")
	must(t, err)
	for _, db := range soakDatabases {
		must(t, s.await(ctx, db.name, "protected", 5*time.Minute))
		s.query(db, postgres.LoadTable)
		must(t, b.startSelf(ctx, client, db.name, postgres.LoadCommand, "-bin", bin, "-host", db.vip, "-port", strconv.Itoa(db.port),
			"-rate", strconv.Itoa(db.rate), "-out", s.commitLog(db)))
	}
	return s
}

func (s *memorySoak) commitLog(db soakDatabase) string {
	return filepath.Join(s.bed.world.Host(client).Dir(), db.name+".commits")
}

// query returns the rows of a statement. They go through a file, because the output of a command is limited.
func (s *memorySoak) query(db soakDatabase, statement string) []string {
	h := s.bed.world.Host(client)
	file := filepath.Join(h.Dir(), "rows")
	r, err := h.Exec(s.ctx, world.Cmd{Argv: []string{s.bin + "/psql", "-h", db.vip, "-p", strconv.Itoa(db.port), "-U", "postgres", "-qAtX", "-o", file, "-c", statement}})
	if err != nil || r.Exit != 0 {
		s.t.Fatalf("%s in %s: status %d, %v\n%s", statement, db.name, r.Exit, err, r.Stderr)
	}
	rows, err := os.ReadFile(file)
	must(s.t, err)
	return strings.Fields(string(rows))
}

// switchOver does not stop the test if it fails, so that the commits and the samples so far are still checked.
func (s *memorySoak) switchOver() {
	_, err := s.command(s.ctx, s.active, "switchover", movingDatabase.name, "--to", otherNode(s.active), "--yes", "--timeout", "3m")
	if err == nil {
		err = s.await(s.ctx, movingDatabase.name, "protected", 3*time.Minute)
	}
	if err != nil {
		s.t.Error(err)
	}
}

// checkCommits requires every acknowledged commit to be in the database, and the client to have reached half of its rate.
func (s *memorySoak) checkCommits(db soakDatabase, took time.Duration) {
	acked, err := (&clerk{out: s.commitLog(db)}).acked()
	must(s.t, err)
	lost := missing(acked, s.query(db, "select mark from marks"))
	s.t.Logf("%s: %d acknowledged commits, %d lost", db.name, len(acked), len(lost))
	if len(lost) > 0 {
		s.t.Errorf("%s has lost acknowledged commits, first %s", db.name, lost[0])
	}
	if least := db.rate * int(took.Seconds()) / 2; len(acked) < least {
		s.t.Errorf("%s acknowledged fewer than %d commits", db.name, least)
	}
}

// sample asks both nodes for the status, as a monitoring system would, and then measures every hanode process.
func (s *memorySoak) sample(at time.Duration) (out []resourceSample) {
	for _, host := range []string{nodeA, nodeB} {
		var st status
		raw, err := s.command(s.ctx, host, "status", "--json")
		if err = errors.Join(err, json.Unmarshal(raw, &st)); err != nil {
			s.t.Error(err)
		}
		s.active = cmp.Or(st.service(movingDatabase.name).Active, s.active)
	}
	for _, u := range s.bed.taken() {
		dir := fmt.Sprint("/proc/", u.pid)
		exe, _ := os.Readlink(dir + "/exe") // empty if the process has exited
		cmdline, _ := os.ReadFile(dir + "/cmdline")
		r := resourceSample{at: at, host: u.host, process: soakProcess(strings.Split(string(cmdline), "\x00")), role: "standby", pid: u.pid}
		var err error
		if r.used, err = resourcesOf(dir); err != nil || exe != s.binary(u.host) || r.process == "" {
			continue
		}
		switch u.host {
		case witnessHost:
			r.role = "witness"
		case s.active:
			r.role = "active"
		}
		out = append(out, r)
	}
	return out
}

// soakProcess names a long-running hanode process. It returns "" for commands and helpers.
func soakProcess(argv []string) string {
	if len(argv) < 3 {
		return ""
	}
	switch {
	case argv[1] == "run":
		return "daemon"
	case argv[1] == "guard":
		return "guard"
	case argv[1] == "exec-child" && argv[2] == "--stay":
		return "fork-server"
	case argv[1] == "volume-server", argv[1] == "rewind-server":
		return argv[1] + "/" + argv[2]
	}
	return ""
}
