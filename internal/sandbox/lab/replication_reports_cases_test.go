package lab

import (
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

var dbReports = []dbReport{
	// Split brain and lost commits
	{
		address:   "https://github.com/EnterpriseDB/repmgr/issues/766",
		situation: "After a failover, PostgreSQL is started on the former primary outside the cluster manager.",
		replay: func(r *reportBed) {
			r.kill("a")
			r.awaitActive("b")
			r.powerOnAfter("a", "rm "+dbData+"/postmaster.pid; "+asPostgres(r.bin+"/pg_ctl -D "+dbData+" -l /plain/pg/log start"))
			if _, err := r.sql(r.member("a").address, time.Second, "insert into acks values (-1)"); err == nil {
				r.Error("the former primary has acknowledged a commit")
			}
			r.awaitStatus("PostgreSQL is already running")
			r.on("a", asPostgres(r.bin+"/pg_ctl -D "+dbData+" -m immediate stop"))
		},
	},
	{
		address:   "https://github.com/EnterpriseDB/repmgr/issues/821",
		situation: "The standby loses its link to the primary, while the witness still reaches both.",
		replay: func(r *reportBed) {
			r.staysPrimary(func() {
				must(r.T, r.bed.world.Cut(r.ctx, r.host("a"), r.host("b")))
				r.wait(6 * time.Second)
				r.w.awaitCommits()
				if r.value("b", "select pg_is_in_recovery()") != "t" {
					r.Error("the standby was promoted")
				}
				must(r.T, r.bed.world.Heal(r.ctx))
			})
		},
	},
	{
		address:   "https://github.com/ClusterLabs/PAF/issues/195",
		situation: "A former primary with outdated data returns at the moment when its successor fails.",
		third:     true,
		replay: func(r *reportBed) {
			r.kill("a")
			second := r.awaitDB("b and c are in sync", func(v *api.Service) bool {
				return v.State == api.StateActive && slices.Equal(v.InSync, []string{"b", "c"})
			}).Active
			r.w.awaitCommits()
			r.kill(second)
			r.powerOn("a")
			r.awaitActive(map[string]string{"b": "c", "c": "b"}[second])
			r.powerOn(second)
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/390",
		situation: "The configuration file accepts any client as the synchronous standby, and one that is not a node is connected.",
		settings:  "synchronous_standby_names = '*'",
		replay: func(r *reportBed) {
			r.receiveWAL("backup")
			r.stallReceiver("b")
			if _, err := r.sql(jobVIP, 500*time.Millisecond, "insert into acks values (-1)"); err == nil {
				r.Error("a commit has returned without the standby")
			}
			r.kill("b")
			r.w.awaitCommits()
			r.powerOn("b")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3548",
		situation: "A replication client that is not a node uses the application_name of the synchronous standby.",
		replay: func(r *reportBed) {
			r.receiveWAL(r.value("a", "select application_name from pg_stat_replication"))
			r.stallReceiver("b")
			stalled := time.Now()
			r.wait(3 * time.Second)
			r.w.awaitCommits()
			if gap := r.w.longestGap(stalled); gap > 5*time.Second {
				r.Errorf("commits waited %s for the stalled standby", gap)
			}
			r.awaitAlarm("replication-failed", "application_name")
			r.kill("a")
			r.kill("b")
			r.powerOn("b")
			r.staysDown(r.w)
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3468",
		situation: "One of two synchronous standbys loses power, returns, and loses power again while it is rejoining.",
		third:     true,
		replay: func(r *reportBed) {
			r.kill("c")
			r.awaitDropped("c")
			r.powerOn("c")
			for r.value("a", "select current_setting('synchronous_standby_names') like 'FIRST 2%'") != "t" {
				r.wait(5 * time.Millisecond)
			}
			r.kill("c")
			lost := time.Now()
			r.w.awaitCommits()
			if gap := r.w.longestGap(lost); gap > 5*time.Second {
				r.Errorf("commits waited %s for the lost standby", gap)
			}
			r.powerOn("c")
		},
	},

	// A primary that fails while its node keeps running
	{
		address:   "https://github.com/patroni/patroni/issues/1371",
		situation: "Only the postmaster hangs, so open sessions work and new ones do not.",
		blocks:    noRestarts + "\ncheck \"connect\" {\n postgres = \"host=/tmp user=postgres\"\n timeout = \"1s\"\n}",
		replay: func(r *reportBed) {
			r.signalPostmaster("a", "STOP")
			hung := time.Now()
			if r.awaitActive("b"); time.Since(hung) > 15*time.Second {
				r.Errorf("the failover took %s", time.Since(hung))
			}
		},
	},
	{
		address:   "https://github.com/ClusterLabs/PAF/issues/191",
		situation: "The postmaster is killed, so the control file says that it is running. A busy backend outlives it.",
		blocks:    noRestarts,
		replay: func(r *reportBed) {
			_, _ = r.sql(jobVIP, 200*time.Millisecond, "set client_connection_check_interval = 0; do 'begin loop end loop; end'")
			r.signalPostmaster("a", "KILL")
			r.awaitActive("b")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/2841",
		situation: "The primary's disk fills up. The healthy standby must stay in sync through the crashes, and take over.",
		prepare: func(b *dbBed) {
			b.on("a", "mv /plain/pg /plain/initial; mkdir /plain/pg; mount -t tmpfs -o size=100m tmpfs /plain/pg; cp -a /plain/initial/. /plain/pg")
		},
		replay: func(r *reportBed) {
			r.on("a", "cat /dev/zero >/plain/pg/ballast || true")
			r.awaitDB("b is active", func(v *api.Service) bool {
				_, _ = r.sql(jobVIP, time.Second, "select pg_logical_emit_message(true, 'test', repeat('x', 2000000))")
				return v.Active == "b" && v.State == api.StateActive
			})
			r.w.awaitCommits()
			r.on("a", "rm /plain/pg/ballast")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/542",
		situation: "The data directory of the running primary is deleted.",
		replay: func(r *reportBed) {
			r.on("a", "rm -rf "+dbData+" || rm -rf "+dbData)
			r.awaitActive("b")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/2665",
		situation: "The primary has no free connections. A failover would only move the overload.",
		settings:  "max_connections = 20",
		replay: func(r *reportBed) {
			r.staysPrimary(func() {
				release := r.useUpConnections("a")
				r.wait(10 * time.Second)
				r.w.awaitCommits()
				release()
			})
		},
	},

	// A shutdown or a promotion that does not end
	{
		address:   "https://github.com/patroni/patroni/issues/1905",
		situation: "archive_command hangs, so the primary never finishes its shutdown during a switchover.",
		settings:  "archive_mode = on\narchive_command = 'test ! -e /plain/hang || sleep 600'",
		replay: func(r *reportBed) {
			r.on("a", "touch /plain/hang")
			r.value("a", "select pg_switch_wal()")
			r.switchesOverAtTheTimeout()
			r.on("a", "rm /plain/hang")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3522",
		situation: "The primary's shutdown waits for a replication client that is not a node and has stopped reading.",
		replay: func(r *reportBed) {
			r.on("a", "kill -STOP "+r.receiveWAL("backup"))
			r.switchesOverAtTheTimeout()
		},
	},
	{
		address:   "https://github.com/EnterpriseDB/repmgr/issues/540",
		situation: "The primary fails while an operator has paused the standby's replay.",
		replay: func(r *reportBed) {
			r.value("b", "select pg_wal_replay_pause()")
			r.awaitStatus("paused its replay")
			r.w.awaitCommits()
			r.kill("a")
			r.staysDown(r.w)
			r.value("b", "select pg_wal_replay_resume()")
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/pull/1786",
		situation: "The synchronous standby receives WAL, but its replay hangs. Here queries block it, and then the primary fails.",
		settings:  "max_standby_streaming_delay = -1",
		replay: func(r *reportBed) {
			r.value("a", "create table locked (n int); create table vacuumed as select 1 n")
			r.awaitValue("b", "select n from vacuumed")
			for _, query := range []string{"begin; select from locked", "begin isolation level repeatable read; select from vacuumed"} {
				reader, err := r.session("b", "")
				must(r.T, err)
				must(r.T, reader.Exec(r.ctx, query).Close())
			}
			for _, change := range []string{"drop table locked", "delete from vacuumed", "vacuum vacuumed"} {
				r.value("a", change)
			}
			r.w.awaitCommits()
			r.kill("a")
			r.awaitActive("b")
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/pull/3698",
		situation: "restore_command hangs, so the standby never finishes its promotion.",
		settings:  "restore_command = 'while test -e /plain/hang; do sleep 0.2; done; false'",
		replay: func(r *reportBed) {
			r.on("b", "touch /plain/hang")
			r.kill("a")
			r.awaitActive("b")
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/EnterpriseDB/repmgr/issues/711",
		situation: "The standby has no free connections when it must be promoted.",
		settings:  "max_connections = 20",
		replay: func(r *reportBed) {
			release := r.useUpConnections("b")
			r.kill("a")
			r.awaitDB("b is the primary", func(v *api.Service) bool { return replicaIs(v, "b", api.DatabasePrimary) })
			release()
			r.awaitActive("b")
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/2551",
		situation: "A node replays with a delay of an hour. Here it must take over, and its predecessor must be rewound.",
		settings:  "recovery_min_apply_delay = '1h'",
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.rewinds("a")
		},
	},

	// A node that does not rejoin
	{
		address:   "https://github.com/patroni/patroni/pull/681",
		situation: "After a reboot, another process of the database's user has the PID in postmaster.pid.",
		replay: func(r *reportBed) {
			r.kill("b")
			r.awaitDropped("b")
			r.powerOnAfter("b", reusePostmasterPID)
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3115",
		situation: "A crash leaves the lock file of the Unix socket empty, so PostgreSQL refuses to start on the former primary.",
		replay: func(r *reportBed) {
			r.kill("a")
			r.awaitActive("b")
			r.powerOnAfter("a", "install -o postgres /dev/null /tmp/.s.PGSQL.5432.lock")
			r.awaitStatus(".s.PGSQL.5432.lock")
			r.on("a", "rm /tmp/.s.PGSQL.5432.lock")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/781",
		situation: "The Unix socket is in the data directory, where pg_rewind finds it.",
		settings:  "unix_socket_directories = '/tmp," + dbData + "'",
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.powerOn("a") // pg_rewind cannot read the socket, so the node is cloned
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3685",
		situation: "The role that rewinds the former primary may not list the primary's files.",
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.value("b", "revoke execute on function pg_ls_dir(text, boolean, boolean) from hanode_replication")
			r.rewinds("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/pull/1155",
		situation: "A short statement_timeout on the primary cancels the statements of a rewind.",
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.value("b", "alter role postgres set statement_timeout = 0; alter database postgres set statement_timeout = 1")
			r.value("b", "create table filler as select generate_series(1, 300000)") // the next checkpoint takes longer than that
			r.rewinds("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/3720",
		situation: "The primary stops answering in the middle of a rewind.",
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.on("b", asPostgres("truncate -s 300M "+dbData+"/ballast")) // pg_rewind copies it
			r.powerOn("a")
			for r.value("b", "select count(*) from pg_stat_activity where application_name = 'hanode_rewind'") == "0" {
				r.wait(2 * time.Millisecond)
			}
			must(r.T, r.bed.world.Cut(r.ctx, r.host("a"), r.host("b")))
			r.awaitState("a", api.DatabaseRewinding)
			r.awaitDB("the rewind is given up", func(v *api.Service) bool { return !replicaIs(v, "a", api.DatabaseRewinding) })
			r.on("b", "rm "+dbData+"/ballast")
			must(r.T, r.bed.world.Heal(r.ctx))
		},
	},
	{
		address:   "https://github.com/EnterpriseDB/repmgr/issues/709",
		situation: "The former primary stays down until the WAL that it needs after its rewind is gone.",
		keys:      `max_retained_wal = "64MiB"`,
		replay: func(r *reportBed) {
			r.failOverDiverged()
			r.writeWAL(3)
			r.powerOn("a")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/1180",
		situation: "The data directory of a running standby is deleted.",
		replay: func(r *reportBed) {
			r.on("b", "rm -rf "+dbData+" || rm -rf "+dbData)
			r.awaitDropped("b")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/2864",
		situation: "A standby must be cloned again, but the directory of a tablespace still has its files.",
		replay: func(r *reportBed) {
			for _, node := range r.nodes {
				r.on(node, "install -d -o postgres /plain/space")
			}
			r.value("a", "create tablespace space location '/plain/space'")
			r.awaitValue("b", "select 1 from pg_tablespace where spcname = 'space'")
			r.kill("b")
			r.powerOnAfter("b", "rm -r "+dbData)
			r.awaitStatus(`"/plain/space" exists but is not empty`)
			r.on("b", "rm -r /plain/space/*")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/1817",
		situation: "pg_wal is a symbolic link to another disk. A new clone must not move the WAL to the data disk.",
		keys:      `max_retained_wal = "64MiB"`,
		replay: func(r *reportBed) {
			r.kill("b")
			r.awaitDropped("b")
			r.writeWAL(3)
			r.powerOnAfter("b", "install -d -o postgres /plain/disk2; mv "+dbData+"/pg_wal /plain/disk2/wal; ln -s /plain/disk2/wal "+dbData+"/pg_wal")
			r.awaitInSync()
			if at := r.on("b", "realpath "+dbData+"/pg_wal"); !strings.HasPrefix(at, "/plain/disk2/") {
				r.Errorf("the WAL is now in %s", at)
			}
			if left := r.on("b", "find /plain/disk2/wal -maxdepth 1 -type f"); left != "" {
				r.Errorf("the old WAL was not deleted:\n%s", left)
			}
		},
	},

	// Replication slots
	{
		address:   "https://github.com/patroni/patroni/issues/3184",
		situation: "A standby has an unused slot, which retains WAL until its disk is full.",
		replay: func(r *reportBed) {
			r.hanodeOK("switchover", "db", "--yes")
			r.awaitInSync()
			r.awaitValue("a", "select 1 where not exists (select from pg_replication_slots)")
		},
	},
	{
		address:   "https://github.com/patroni/patroni/issues/2022",
		situation: "The primary changes while a standby is down, and no slot on the new primary retains the WAL for it.",
		third:     true,
		replay: func(r *reportBed) {
			r.kill("c")
			r.awaitDropped("c")
			r.writeWAL(1)
			r.hanodeOK("switchover", "db", "--to", "b", "--yes")
			r.writeWAL(1)
			r.powerOn("c")
		},
	},
}
