package lab

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// startDB applies the service, and returns writers once every node is in sync.
func startDB(t *testing.T, keys string, nodes ...string) (*dbBed, *writers) {
	b := newDBBed(t, "", nodes...)
	b.applySpec(b.serviceSpec("wan", keys, ""))
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)
	w.awaitCommits()
	return b, w
}

func longReplicationTest(t *testing.T) {
	if os.Getenv("HANODE_REPLICATION") == "" {
		t.Skip("runs in make suite NAME=replication")
	}
}

// stopReplication makes a standby fall behind, while its node and its server keep running.
func (b *dbBed) stopReplication(node string) { b.signalDB(node, "STOP", "walreceiver") }

func (b *dbBed) awaitDropped(node string) {
	b.Helper()
	b.awaitDB(node+" is not in sync", func(v *api.Service) bool { return !slices.Contains(v.InSync, node) })
}

// inode changes when a node's data directory is replaced by a clone.
func (b *dbBed) inode(node string) string { return b.on(node, "stat -c %i "+dbData) }

// staysDown checks that no node takes over.
func (b *dbBed) staysDown(w *writers) {
	b.Helper()
	b.awaitDB("the service is down", func(v *api.Service) bool { return v.Active == "" })
	before := len(w.all())
	must(b.T, sleep(b.ctx, 4*time.Second))
	if v := b.db(); v.Active != "" || len(w.all()) != before {
		b.Fatalf("%s has taken over with outdated data", v.Active)
	}
}

func TestReplicationSurvivesASwitchoverAndAFailover(t *testing.T) {
	b, w := startDB(t, "", "a", "b")
	inodes := []string{b.inode("a"), b.inode("b")}
	if plan := b.hanodeOK("switchover", "db", "--plan"); !strings.Contains(plan, "the data for db is also on b") {
		t.Errorf("the plan does not name its evidence:\n%s", plan)
	}
	b.hanodeOK("switchover", "db", "--yes")
	if b.awaitInSync() != "b" || len(b.db().Replication.Divergent) > 0 {
		t.Fatalf("after a switchover: %+v", b.db().Replication)
	}
	w.awaitCommits()

	// With a's link down, the last commits are in b's WAL alone and never return.
	b.on("b", asPostgres("sh -c 'cd "+dbData+"/pg_wal; seq -f 0000000200000000000001%02g 10 99 | xargs truncate -s 1M'")) // as if preallocated
	must(t, b.bed.world.Cut(b.ctx, b.host("a"), b.host("b")))
	_, _ = b.sql(b.member("b").address, 100*time.Millisecond, "insert into acks values (-1)")
	b.kill("b")
	must(t, b.bed.world.Heal(b.ctx))
	b.awaitActive("a")
	w.awaitCommits()
	b.powerOn("b")
	b.awaitInSync()
	v := b.awaitDB("the divergent WAL is listed", func(v *api.Service) bool { return len(v.Replication.Divergent) == 1 })
	if d := v.Replication.Divergent[0]; d.Member != "b" || d.Whole || d.Commits < 1 || b.on("b", "ls "+d.Path+" | grep -c '^0'") == "0" {
		t.Errorf("divergent data: %+v", d)
	}
	if now := []string{b.inode("a"), b.inode("b")}; !slices.Equal(now, inodes) {
		t.Error("a node was cloned instead of being rewound")
	}
	b.awaitAlarm("divergent", dbData+".hanode/divergent/wal-")
	t.Log(b.hanodeOK("status", "db"))
	b.fails(b.host("a"), 3, dbData+".hanode/divergent/wal-", "member", "remove", "b", "--yes")

	b.hanodeOK("service", "stop", "db", "--yes")
	b.hanodeOK("service", "start", "db")
	b.awaitInSync()
	w.awaitCommits()
	w.judge()
	for _, node := range b.nodes {
		if log := b.bed.world.Host(b.host(node)).Tail("daemon", 1<<24); strings.Contains(log, dbPassword[:4]) || strings.Contains(log, "SCRAM-SHA-256$") {
			t.Errorf("the log of %s contains the password", node)
		}
	}
}

func TestReplicationPromotesAnOutdatedStandbyOnlyByForce(t *testing.T) {
	b, w := startDB(t, "", "a", "b")
	b.stopReplication("b")
	b.awaitDropped("b")
	w.awaitCommits()
	b.mustSQL(jobVIP, "insert into acks values (-1)")
	b.kill("a")
	b.signalDB("b", "KILL", "walreceiver")
	b.staysDown(w)
	if plan := b.hanodeOK("force", "db", "--to", "b", "--plan"); !strings.Contains(plan, "unknown") || !strings.Contains(plan, "--accept-loss --i-have-verified-off=a") {
		t.Errorf("the plan does not warn of a loss, or its command would be refused:\n%s", plan)
	}
	b.hanodeOK("force", "db", "--to", "b", "--accept-loss", "--i-have-verified-off", "a", "--yes")
	w.awaitCommits()
	b.powerOnAfter("a", reusePostmasterPID)
	b.awaitInSync()
	v := b.awaitDB("a's data is listed", func(v *api.Service) bool { return len(v.Replication.Divergent) == 1 })
	kept := v.Replication.Divergent[0].Path
	query := "rm -f " + kept + "/standby.signal; echo 'select count(*) from acks where id = -1' | (" + asPostgres(b.bin+"/postgres --single -D "+kept+" postgres") + ")"
	if out := b.on("a", query); !strings.Contains(out, `count = "1"`) {
		t.Errorf("the commit that force gave up is not in %s: %s", kept, out)
	}
}

func TestReplicationInModeStrictNeverCommitsAlone(t *testing.T) {
	b, w := startDB(t, `mode = "strict"`, "a", "b")
	b.kill("b")
	b.awaitAlarm("commits-blocked", "db")
	if first, _, _ := strings.Cut(b.hanodeOK("status"), "\n\n"); strings.Contains(first, "is serving clients") {
		t.Errorf("the status begins with %q", first)
	}
	if _, err := b.sql(jobVIP, time.Second, "insert into acks values (-1)"); err == nil {
		t.Error("a commit returned without a standby")
	}
	b.powerOn("b")
	b.awaitInSync()
	w.awaitCommits()
	b.kill("a")
	b.awaitActive("b")
	if _, err := b.sql(jobVIP, time.Second, "insert into acks values (-2)"); err == nil {
		t.Error("a commit returned after a failover, without a standby")
	}
	b.powerOn("a")
	w.awaitCommits()
	w.judge()
}

func TestReplicationInModeAsyncBoundsTheLoss(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "mode = \"async\"\nmax_lag = \"2s\"", "a", "b")
	b.hanodeOK("switchover", "db", "--yes")
	b.awaitInSync()
	w.awaitCommits()
	w.judge()

	b.mustSQL(jobVIP, "truncate acks")
	w = b.startWriters(3*time.Second, 10*time.Millisecond, jobVIP)
	w.awaitCommits()
	must(t, b.bed.world.Cut(b.ctx, b.host("a"), b.host("b")))
	must(t, sleep(b.ctx, 500*time.Millisecond))
	b.kill("b")
	died := time.Now()
	must(t, b.bed.world.Heal(b.ctx))
	b.awaitActive("a")
	lost := w.missing(jobVIP)
	if len(lost) == 0 || died.Sub(lost[0].ended) > 3*time.Second {
		t.Errorf("want a loss of less than 3 s, got %d commits", len(lost))
	}
	if explained := b.hanodeOK("explain", "db"); !strings.Contains(strings.Join(strings.Fields(explained), " "), "possibly the commits of the last 5") {
		t.Errorf("the loss is not stated:\n%s", explained)
	}

	b.powerOn("b")
	b.awaitInSync()
	w = b.writersWith("", w.next.Load(), 3*time.Second, 10*time.Millisecond, jobVIP)
	b.stopReplication("b")
	b.awaitDropped("b")
	b.kill("a")
	b.staysDown(w)
}

func TestReplicationNeverOverwritesOrPromotesUnknownData(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.initDB("b")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitAlarm("replication-failed", "contains a different database")
	b.awaitAlarm("replication-failed", "power the primary off and run hanode force db --to b --accept-loss --i-have-verified-off=a")
	b.on("b", "mv "+dbData+" "+dbData+".old")
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)
	w.awaitCommits()

	// An old copy of the primary's directory is restored while the service is stopped.
	b.hanodeOK("service", "stop", "db", "--yes")
	b.on("a", "cp -a "+dbData+" /plain/backup")
	b.hanodeOK("service", "start", "db")
	active := b.awaitInSync()
	b.mustSQL(jobVIP, "create table filler as select generate_series(1, 50000)")
	must(t, sleep(b.ctx, 3*time.Second))
	b.kill("a")
	b.kill("b")
	must(t, b.bed.world.Host(b.host("a")).Start(b.ctx))
	must(t, b.boot(b.ctx, b.member("a")))
	b.on("a", "rm -r "+dbData+"; mv /plain/backup "+dbData)
	must(t, b.run(b.ctx, b.member("a")))
	b.powerOn("b")
	if now := b.awaitInSync(); active != "a" || now != "b" {
		t.Errorf("%s was active, and %s is active after the restore on a", active, now)
	}

	// Somebody promotes the standby.
	b.mustSQL(b.member("a").address, "select pg_promote(false)")
	w.stop() // the promoted standby accepts writes until hanode notices
	b.awaitDB("its data is kept", func(v *api.Service) bool {
		return slices.ContainsFunc(v.Replication.Divergent, func(d api.DivergentData) bool { return d.Whole })
	})
	b.awaitInSync()
	w.acks = w.acks[:len(w.acks)-10]
	w.judge()
}

func TestReplicationBoundsItsSlotsAndNoticesChangedSettings(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, `max_retained_wal = "64MiB"`, "a", "b", "c")
	before := b.inode("c")
	b.kill("c")
	b.awaitDropped("c")
	for range 3 {
		b.mustSQL(jobVIP, "drop table if exists filler; create table filler as select repeat('x', 1000) from generate_series(1, 40000); checkpoint")
	}
	if kept := b.mustSQL(jobVIP, "select max(pg_current_wal_lsn() - restart_lsn) < 70e6 from pg_replication_slots"); kept[0] != "t" {
		t.Error("a slot retains more than max_retained_wal")
	}
	b.powerOn("c")
	b.awaitInSync()
	if b.inode("c") == before {
		t.Error("c was not cloned")
	}

	b.mustSQL(jobVIP, "alter system set synchronous_standby_names = ''")
	b.mustSQL(jobVIP, "select pg_reload_conf()")
	b.until("the standbys were dropped", func() bool { return strings.Contains(b.hanodeOK("events", "--json"), "changed outside hanode") })
	b.awaitInSync()
	if names := b.mustSQL(jobVIP, "show synchronous_standby_names"); !strings.HasPrefix(names[0], "FIRST 2") {
		t.Errorf("commits wait for %q", names)
	}
	b.kill("a")
	b.awaitDB("both remaining nodes are in sync", func(v *api.Service) bool {
		return v.Active != "a" && len(v.InSync) == 2 && !slices.Contains(v.InSync, "a")
	})
	w.awaitCommits()
	w.judge()
}

func TestReplicationContinuesWithoutTheWitnessAndTheStandby(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "", "a", "b")
	b.kill("witness")
	b.awaitDB("the service is pinned", func(v *api.Service) bool { return v.PinnedTo == "a" })
	b.kill("b")
	w.awaitCommits()
	b.kill("a")
	b.powerOn("witness")
	b.powerOn("b")
	b.staysDown(w)
	b.powerOn("a")
	if active := b.awaitInSync(); active != "a" {
		t.Errorf("%s is active", active)
	}
	w.awaitCommits()
	w.judge()
}

func TestReplicationPromotesOnlyAStandbyThatReplays(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.on("a", "echo \"recovery_target_time = '2001-01-01'\" >>"+dbData+"/postgresql.conf") // left over from a recovery
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)
	w.awaitCommits()
	b.hanodeOK("switchover", "db", "--yes")
	b.awaitInSync()

	b.mustSQL(jobVIP, "alter system set max_connections = 150")
	b.hanodeOK("service", "restart", "db", "--yes")
	b.awaitAlarm("replication-failed", "paused its replay")
	if _, err := b.command(b.ctx, b.running(), "switchover", "db", "--yes"); err == nil || b.db().Protection == api.Protected {
		t.Error("the paused standby can take over")
	}
	b.on("a", "echo max_connections = 150 >>"+dbData+"/postgresql.conf; "+asPostgres(b.bin+"/pg_ctl -D "+dbData+" -W stop"))
	b.awaitInSync()
	w.judge()
}

func TestReplicationFailsOverFromAPrimaryThatHangs(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", "on_failure {\n restarts = 0\n}"))
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)
	w.awaitCommits()
	b.stopReplication("b") // the primary's last report says that commits are waiting
	must(t, sleep(b.ctx, 500*time.Millisecond))
	b.signalDB("a", "STOP", "postgres")
	b.signalDB("b", "CONT", "walreceiver")
	b.awaitActive("b")
	w.awaitCommits()
	w.judge()
}

func TestReplicationContinuesWhenThePrimaryRefusesHanode(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "", "a", "b")
	b.on("a", "sed -i '1i local all all reject' "+dbData+"/pg_hba.conf")
	b.mustSQL(jobVIP, "select pg_reload_conf(), pg_sleep(0.2); select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'hanode'")
	b.awaitAlarm("replication-failed", "refused the connection")
	b.kill("b")
	w.awaitCommits()
	w.judge()
}

func TestReplicationFailsOverWhenThePrimaryHasNoDataAtItsStart(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "", "a", "b")
	b.hanodeOK("service", "stop", "db", "--yes")
	must(t, sleep(b.ctx, 4*time.Second))
	b.on("a", "mv "+dbData+" "+dbData+".away")
	b.background(b.host("b"), "$HANODE service start db")
	if active := b.awaitInSync(); active != "b" {
		t.Errorf("%s is active", active)
	}
	w.awaitCommits()
	w.judge()
}

func TestReplicationIsRemovedStepByStep(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "", "a", "b", "c")
	if report := b.on("a", "$HANODE verify db || true"); strings.Contains(report, "data-replicated") || strings.Contains(report, "config-same") {
		t.Errorf("verify does not understand the block:\n%s", report)
	}
	b.fails(b.host("a"), 2, "hanode switchover", "drill", "run", "db")
	file := filepath.Join(b.shared, "without.hcl")
	must(t, os.WriteFile(file, []byte(b.specWith("wan", "", "cold")), 0o644))
	b.fails(b.host("a"), 3, `also set nodes = ["a"]`, "apply", file, "--plan")

	b.nodes = []string{"b", "c"}
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitDB("b and c are in sync", func(v *api.Service) bool { return slices.Equal(v.InSync, b.nodes) })
	b.until("the former primary has stopped", func() bool { return b.on("a", "sleep 1; pgrep -c -u postgres || true") == "0" })
	b.nodes = []string{b.db().Active}
	b.applySpec(b.specWith("wan", "", "cold"))
	w.awaitCommits()
	w.judge()
}

// Such a standby has no new timeline. If it followed the primary, it could neither replay nor be promoted.
func TestReplicationKeepsAStandbyThatWasStartedByHand(t *testing.T) {
	b, w := startDB(t, "", "a", "b")
	w.stop()
	b.hanodeOK("service", "stop", "db", "--yes")
	b.on("b", "rm "+dbData+"/standby.signal; echo 'insert into acks values (-1)' | ("+asPostgres(b.bin+"/postgres --single -D "+dbData+" postgres")+")")
	b.on("b", asPostgres("touch "+dbData+"/standby.signal"))
	b.nodes = []string{"a"}
	file := filepath.Join(b.shared, "alone.hcl")
	must(t, os.WriteFile(file, []byte(b.specWith("wan", "", "cold")), 0o644))
	b.nodes = []string{"a", "b"}
	b.until("the plan has noticed the change", func() bool { return strings.Contains(b.hanodeOK("apply", file, "--plan"), "--discard") })
	b.fails(b.host("a"), 3, "b may have commits", "apply", file, "--yes")

	b.hanodeOK("service", "start", "db")
	b.awaitAlarm("divergent", dbData+".hanode/divergent/")
	b.awaitInSync()
	b.fails(b.host("a"), 3, dbData+".hanode/divergent/", "apply", file, "--yes")
	b.on("b", "rm -r "+dbData+".hanode/divergent/*")
	b.until("nothing is at risk", func() bool { return strings.Contains(b.hanodeOK("apply", file, "--plan"), "At risk: nothing") })
}

func TestReplicationLetsThePrimaryLeave(t *testing.T) {
	longReplicationTest(t)
	b, w := startDB(t, "", "a", "b", "c")
	b.on("a", "$HANODE leave --yes")
	w.awaitCommits()
	w.judge()
}

func TestReplicationMovesWithItsGroup(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", `group = "shop"`) + `service "app" {
  nodes    = ["a", "b"]
  group    = "shop"
  after    = ["db"]
  requires = ["db"]
  process "app" {
    start = ["/bin/sh", "-c", "psql -h /tmp -U postgres -c 'insert into acks select min(id) - 1 from (select id from acks union select 0) x' && exec sleep infinity"]
    user  = "postgres"
  }
}
`)
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, b.everywhere()...)
	// The application writes once at each start, which fails unless its node already has the primary.
	bothOn := func(node, starts string) {
		t.Helper()
		b.awaitDB("both services are on "+node, func(v *api.Service) bool {
			got, _ := b.sql(jobVIP, time.Second, "select count(*) from acks where id < 0")
			return v.Active == node && b.clusterStatus().Service("app").Active == node && slices.Equal(got, []string{starts})
		})
		w.awaitCommits()
	}
	bothOn("a", "1")
	b.hanodeOK("member", "drain", "a", "--yes")
	bothOn("b", "2")
	b.hanodeOK("member", "undrain", "a")
	b.awaitInSync()
	if out := b.hanodeOK("simulate", "b dies", "--runs", "5"); strings.Count(out, "5 of 5 runs: fails over to a") != 2 {
		t.Errorf("the simulation has another result:\n%s", out)
	}
	b.kill("b")
	bothOn("a", "3")
	if log := b.bed.world.Host(b.host("a")).Tail("daemon", 1<<24); strings.Contains(log, "read-only transaction\" service=app") {
		t.Error("the application was started before the promotion")
	}
	w.judge()
}
