package lab

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// byHand returns a script that runs a node's server without hanode, as a primary that executes sql, and then as a standby with some options.
func (b *dbBed) byHand(sql, standbyOptions string) string {
	ctl := func(options string) string {
		return asPostgres(b.bin + "/pg_ctl -D " + dbData + " -w -l /tmp/manual.log -o '-k /tmp -p 5544 -c synchronous_standby_names= -c archive_mode=off " + options + "'")
	}
	return "rm -f " + dbData + "/standby.signal " + dbData + "/postmaster.pid; " + ctl("") + " start && psql -h /tmp -p 5544 -U postgres -c '" + sql + "' && " + ctl("") + " stop && " +
		asPostgres("touch "+dbData+"/standby.signal") + " && " + ctl(standbyOptions) + " start && sleep 2 && " + ctl("") + " stop"
}

// The standby's control file no longer shows that it has run as a primary.
func TestReplicationComparesTheCheckpointOfAStandby(t *testing.T) {
	longReplicationTest(t)
	for name, options := range map[string]string{"idle": "-c primary_conninfo=", "streaming overwrites its WAL": ""} {
		t.Run(name, func(t *testing.T) {
			b, w := startDB(t, "", "a", "b")
			b.kill("b")
			b.awaitDropped("b")
			b.mustSQL(jobVIP, "create table filler as select generate_series(1, 5000)")
			b.powerOnAfter("b", b.byHand("insert into acks values (-1)", options))
			b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
			if log := b.bed.world.Host(b.host("b")).Tail("daemon", 60000); !strings.Contains(log, `match the primary's" evidence="the `) {
				t.Errorf("the log does not say why the data directory was saved:\n%s", log)
			}
			b.awaitInSync()
			b.kill("a")
			b.awaitActive("b")
			w.awaitCommits()
			w.judge()
		})
	}
}

// With archiving, a promotion renames the last segment of the old timeline.
func TestReplicationComparesAStandbyAcrossAPromotion(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b", "c")
	b.on("a", `printf "archive_mode = on\narchive_command = 'true'\n" >>`+dbData+"/postgresql.conf")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.mustSQL(jobVIP, "select pg_switch_wal()")
	b.mustSQL(jobVIP, "insert into acks values (1)")
	b.kill("c")
	b.awaitDropped("c")
	b.mustSQL(jobVIP, "create table filler as select generate_series(1, 5000)")
	b.hanodeOK("switchover", "db", "--to", "b", "--yes")
	b.awaitActive("b")
	b.powerOnAfter("c", b.byHand("insert into acks values (-1)", "-c primary_conninfo="))
	b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
}

func (b *dbBed) receiptFile(node string) string {
	return b.dataDir(b.host(node)) + "/databases/db.json"
}

// dieWithUnsentWAL cuts the power of both nodes while a has deleted every row in WAL that b has not received. That commit is not acknowledged.
func (b *dbBed) dieWithUnsentWAL(moreSQL ...string) {
	b.Helper()
	b.mustSQL(jobVIP, "insert into acks values (1), (2), (3)")
	b.on("a", "psql -h /tmp -U postgres -c checkpoint")
	b.mustSQL(jobVIP, "insert into acks values (4)")
	b.signalDB("a", "STOP", "walsender")
	b.on("a", "psql -h /tmp -U postgres -c 'set synchronous_commit = local; delete from acks; "+strings.Join(moreSQL, "; ")+"'")
	b.kill("a")
	b.kill("b")
}

// requireRowsOnA moves the service back, and checks that a has not kept its deletion.
func (b *dbBed) requireRowsOnA() {
	b.Helper()
	b.awaitInSync()
	b.hanodeOK("switchover", "db", "--to", "a", "--yes")
	b.awaitActive("a")
	b.until("a answers", func() bool { _, err := b.sql(jobVIP, time.Second, "select 1"); return err == nil })
	if got := b.mustSQL(jobVIP, "select id from acks order by id"); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		b.Errorf("a has the rows %v", got)
	}
}

// A power cut has left the standby as PostgreSQL does early in a promotion: without standby.signal, and without a new timeline.
func TestReplicationRepeatsAnInterruptedPromotion(t *testing.T) {
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.mustSQL(jobVIP, "insert into acks values (1), (2), (3), (4)")
	b.interruptPromotion()
	b.kill("b")
	b.powerOnAfter("b", "rm "+dbData+"/standby.signal "+dbData+"/promote")
	b.requireNewTimeline()
}

// interruptPromotion kills a, and returns when b's frozen startup process has been asked to promote.
func (b *dbBed) interruptPromotion() {
	b.Helper()
	b.signalDB("b", "STOP", "startup")
	b.kill("a")
	b.until("b is being promoted", func() bool { return b.on("b", "test -e "+dbData+"/promote && echo yes || true") == "yes" })
}

func (b *dbBed) requireNewTimeline() {
	b.Helper()
	b.awaitActive("b")
	b.until("b accepts writes", func() bool {
		_, err := b.sql(jobVIP, 5*time.Second, "create table if not exists filler as select generate_series(1, 5000)")
		return err == nil
	})
	if got := b.mustSQL(jobVIP, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)"); got[0] != "00000002" {
		b.Fatalf("b continues on timeline %s", got[0])
	}
	b.powerOn("a")
	b.requireRowsOnA()
}

// The new primary has left the common history before its timeline begins, and after the former primary's last checkpoint.
func TestReplicationComparesTheLastRecordOfAFormerPrimary(t *testing.T) {
	longReplicationTest(t)
	for name, end := range map[string]string{"commit": "",
		"equal segment switches": "commit; select pg_switch_wal(), pg_logical_emit_message(false, $$$$, $$NODE$$), pg_switch_wal()"} {
		t.Run(name, func(t *testing.T) {
			b := newDBBed(t, "", "a", "b")
			b.on("a", "echo 'wal_keep_size = 64MB' >>"+dbData+"/postgresql.conf")
			b.applySpec(b.serviceSpec("wan", "", ""))
			b.awaitInSync()
			b.dieWithUnsentWAL(strings.ReplaceAll(end, "NODE", "a"))
			b.powerOnAfter("b", b.byHand("create table filler as select generate_series(1, 5000); "+strings.ReplaceAll(end, "NODE", "b"), "-c primary_conninfo="))
			b.awaitActive("b")
			b.powerOn("a")
			b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
			b.requireRowsOnA()
		})
	}
}

// A rewind would keep the former primary's changes between the real divergence and the beginning of the new timeline.
func TestReplicationComparesTheRecordBeforeAFork(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.on("a", "echo 'wal_keep_size = 64MB' >>"+dbData+"/postgresql.conf")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.dieWithUnsentWAL("create table filler as select generate_series(1, 5000)")
	b.powerOnAfter("b", b.byHand("create table other ()", "-c primary_conninfo="))
	b.awaitActive("b")
	b.powerOn("a")
	b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
	b.requireRowsOnA()
}

// Repeated crashes have left b as a primary on the old timeline. The former primary's last record is in a segment that b has not reached.
func TestReplicationSavesAReplicaThatIsAheadOnTheSameTimeline(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.dieWithUnsentWAL("create table filler as select generate_series(1, 100000)")
	b.powerOnAfter("b", "rm -f "+dbData+"/standby.signal "+dbData+"/postmaster.pid; echo checkpoint | ("+asPostgres(b.bin+"/postgres --single -D "+dbData+" postgres")+
		`) && sed -i 's/"standby": *true/"standby":false/' `+b.receiptFile("b"))
	b.awaitActive("b")
	b.powerOn("a")
	b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
	b.requireRowsOnA()
}

// The power cut has left the former primary with the beginning of a record, up to the end of its segment.
func TestReplicationRepairsAReplicaThatEndsInsideARecord(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.mustSQL(jobVIP, "insert into acks values (1), (2), (3), (4)")
	b.signalDB("a", "STOP", "walsender")
	segment := b.on("a", `psql -h /tmp -U postgres -Atc "select pg_walfile_name(pg_current_wal_insert_lsn()), pg_logical_emit_message(false, '', repeat('x', 8000000))" | cut -c1-24`)
	b.kill("a")
	b.awaitActive("b")
	b.powerOnAfter("a", "cd "+dbData+"/pg_wal; ls | sed -n '/^0/p' | sed '0,/^"+segment+"$/d' | xargs rm")
	b.requireRowsOnA()
}

// The server crashes, and is restarted without hanode, after the promotion has removed standby.signal.
func TestReplicationRepeatsAPromotionThatCrashed(t *testing.T) {
	longReplicationTest(t)
	b := newDBBed(t, "", "a", "b")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	b.mustSQL(jobVIP, "insert into acks values (1), (2), (3), (4)")
	b.interruptPromotion()
	b.on("b", "rm "+dbData+"/standby.signal "+dbData+"/promote")
	b.signalDB("b", "KILL", "startup")
	b.requireNewTimeline()
}
