package lab

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// newArchivingBed runs a database whose nodes share a WAL archive.
func newArchivingBed(t *testing.T) *dbBed {
	t.Helper()
	b := newDBBed(t, "", "a", "b")
	b.on("a", "mkdir -m 777 "+b.shared+`/wal; echo "wal_keep_size = 64MB
archive_mode = on
archive_command = 'cp %p `+b.shared+`/wal/%f'
restore_command = 'cp `+b.shared+`/wal/%f %p'" >>`+dbData+"/postgresql.auto.conf")
	b.applySpec(b.serviceSpec("wan", "", ""))
	b.awaitInSync()
	return b
}

// archiveWAL returns when the primary has archived everything that it has written.
func (b *dbBed) archiveWAL() {
	b.Helper()
	var segment []string
	b.until("the primary switches its segment", func() bool {
		segment, _ = b.sql(jobVIP, time.Second, "select pg_walfile_name(pg_switch_wal() - 1)")
		return len(segment) == 1
	})
	b.until("the segment is archived", func() bool {
		done, _ := b.sql(jobVIP, time.Second, "select last_archived_wal >= '"+segment[0]+"' from pg_stat_archiver")
		return slices.Equal(done, []string{"t"})
	})
}

// powerOnCutOff starts a node that cannot reach the primary's port until its own server has replayed all that it can find.
func (b *dbBed) powerOnCutOff(node string) {
	b.Helper()
	const rule = " ipproto tcp dport 5432 prohibit"
	b.powerOnAfter(node, "ip rule add"+rule)
	b.until("the server waits for WAL", func() bool {
		return b.on(node, `psql -h /tmp -U postgres -Atc "select wait_event from pg_stat_activity where backend_type = 'startup'" 2>/dev/null || true`) == "RecoveryRetrieveRetryInterval"
	})
	b.on(node, "ip rule del"+rule)
}

func TestReplicationRewindsAFormerPrimaryThatHasAnArchive(t *testing.T) {
	longReplicationTest(t)
	b := newArchivingBed(t)
	b.dieWithUnsentWAL()
	b.powerOn("b")
	b.awaitActive("b")
	b.archiveWAL()
	b.powerOnCutOff("a")
	b.awaitAlarm("divergent", dbData+".hanode/divergent/wal-1-")
	b.requireRowsOnA()
	if saved := b.on("a", "ls "+dbData+".hanode/divergent"); strings.Contains(saved, "data-") {
		t.Errorf("a was saved whole instead of being rewound: %s", saved)
	}
	b.until("the primary has the user's restore_command", func() bool {
		return !strings.Contains(b.on("a", "cat "+dbData+"/postgresql.auto.conf"), "restore_command = ''")
	})
	if settings := b.on("a", "cat "+dbData+"/postgresql.auto.conf"); !strings.Contains(settings, "restore_command = 'cp ") {
		t.Errorf("the user's restore_command is lost:\n%s", settings)
	}
}

// The new primary has diverged on the old timeline, and has archived its version of the segment in which it did.
func TestReplicationKeepsAnArchiveFromHidingADivergence(t *testing.T) {
	b := newArchivingBed(t)
	b.dieWithUnsentWAL()
	b.powerOnAfter("b", strings.ReplaceAll(b.byHand("create table filler as select generate_series(1, 30000)", "-c primary_conninfo= -c restore_command="), "archive_mode=off", "archive_mode=on"))
	b.awaitActive("b")
	b.archiveWAL()
	b.powerOnCutOff("a")
	b.awaitAlarm("divergent", dbData+".hanode/divergent/data-")
	b.requireRowsOnA()
}

// A backup that was taken from a standby needs the archive, although hanode starts it as a standby.
func TestReplicationRestoresABackupFromTheArchive(t *testing.T) {
	longReplicationTest(t)
	b := newArchivingBed(t)
	b.on("b", asPostgres(b.bin+"/pg_basebackup -h /tmp -c fast -D /plain/pg/backup"))
	b.mustSQL(jobVIP, "insert into acks values (1), (2), (3), (4)")
	b.archiveWAL()
	archived := b.mustSQL(jobVIP, "select pg_current_wal_lsn()")[0]
	b.until("b's receipt is ahead of the backup", func() bool {
		b.mustSQL(jobVIP, "select pg_logical_emit_message(true, 'filler', '')")
		position := b.on("b", `sed -n 's/.*"position": *\([0-9]*\).*/\1/p' `+b.receiptFile("b"))
		return b.mustSQL(jobVIP, "select "+position+" > '"+archived+"'::pg_lsn - '0/0'")[0] == "t"
	})
	b.kill("b")
	b.kill("a")
	b.powerOnAfter("b", "rm -r "+dbData+"; mv /plain/pg/backup "+dbData+"; "+asPostgres("touch "+dbData+"/recovery.signal"))
	b.awaitAlarm("down", "is older than")
	b.hanodeOK("force", "db", "--to", "b", "--accept-loss", "--i-have-verified-off", "a", "--yes")
	b.awaitActive("b")
	b.until("b has ended the restore", func() bool { return b.on("b", "ls "+dbData+" | grep signal || true") == "" })
	b.powerOn("a")
	b.requireRowsOnA()
}
