package lab

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/sandbox"
	"github.com/hanode/hanode/replication/recorder"
)

// debianPostgres is the cluster "main" that Debian's package creates, moved onto a volume.
type debianPostgres struct {
	*jobBed
	version, bin, dir string
}

const (
	bankSums = `(select sum(abalance) from pgbench_accounts), (select sum(bbalance) from pgbench_branches), (select sum(tbalance) from pgbench_tellers)`
	balanced = `select (select coalesce(sum(delta), 0) from pgbench_history) = all(array[` + bankSums + `]), (select count(*) from pgbench_history)`

	bankCheck = `
  check "write" {
    exec    = ["/usr/bin/psql", "-c", "create table if not exists drilled as select * from pgbench_branches"]
    user    = "postgres"
    from    = ["drill"]
    timeout = "30s"
  }
`
)

func newDebianPostgres(t *testing.T, blocks func(*debianPostgres) string, needs ...string) *debianPostgres {
	found, _ := filepath.Glob("/etc/postgresql/*/main/postgresql.conf")
	if len(found) == 0 {
		t.Skip("needs Debian's package postgresql")
	}
	version := strings.Split(found[0], "/")[3]
	p := &debianPostgres{newLongJobBed(t, needs...), version, "/usr/lib/postgresql/" + version + "/bin", "/var/lib/postgresql/" + version + "/main"}
	for _, host := range []string{hostA, hostB} {
		p.sh(host, "rm -rf "+p.dir+" /etc/systemd/system/*.wants/postgresql.service; install -d -o postgres /run/postgresql")
	}
	initdb := fmt.Sprintf("test -e %[1]s/PG_VERSION || { chown postgres: %[1]s; setpriv --reuid postgres --regid postgres --init-groups %[2]s/initdb --no-sync -D %[1]s; }", p.dir, p.bin)
	p.applyService("db", p.dir, fmt.Sprintf(`
  hook "initdb" {
    at      = "before-start"
    exec    = ["/bin/sh", "-ec", %q]
    timeout = "2m"
  }
  process "postgres" {
    start         = ["%s/postgres", "-c", "config_file=%s"]
    user          = "postgres"
    stop_signal   = "INT"
    start_timeout = "3m"
  }
  check "port" {
    exec    = ["%[2]s/pg_isready"]
    timeout = "30s"
  }
%[4]s`, initdb, p.bin, found[0], blocks(p)))
	p.until("PostgreSQL accepts connections", func() bool { return p.sh(hostA, p.bin+"/pg_isready -q && echo up || true") == "up" })
	p.sh(hostA, asPostgres(p.bin+"/pgbench -q -i -s "+cmp.Or(os.Getenv("HANODE_JOBS_SCALE"), "1")))
	return p
}

func asPostgres(command string) string {
	return "cd /; setpriv --reuid postgres --regid postgres --init-groups " + command
}

// transactions returns how many the bank has, and fails unless its books are balanced.
func (p *debianPostgres) transactions(host, options string) int {
	p.Helper()
	out := p.sh(host, asPostgres("psql -At "+options+" -c '"+balanced+"'"))
	n, err := strconv.Atoi(strings.TrimPrefix(out, "t|"))
	if err != nil {
		p.Fatalf("the database is not balanced: %s", out)
	}
	return n
}

func TestJobsTarDuringAFailoverRestoresToABalancedDatabase(t *testing.T) {
	p := newDebianPostgres(t, func(p *debianPostgres) string {
		// tar blocks on the pipe after its first megabytes, and reads the rest when b has been serving writes for a while.
		script := fmt.Sprintf("tar -C %s -cf - . | { head -c 8M; touch %[2]s/begun; until test -e %[2]s/go; do sleep 0.1; done; cat; } >%[2]s/db.tar", p.dir, p.shared)
		return backupOf("tar", script, `every = "0s"`)
	}, "tar", "psql")
	load := asPostgres(p.bin + "/pgbench -n -c 2 -R 50 -T 300")
	p.background(hostA, load)
	p.until("pgbench has written", func() bool { return p.transactions(hostA, "") > 100 })
	least := p.transactions(hostA, "")
	p.background(hostB, "$HANODE volume backup db tar")
	p.until("tar has begun", func() bool { return p.exists("begun") })
	most := p.transactions(hostA, "")

	must(t, p.bed.world.Host(hostA).Die(p.ctx))
	p.until("b serves", func() bool { return p.sh(hostB, p.bin+"/pg_isready -q && echo up || true") == "up" })
	p.background(hostB, load)
	p.until("b has served writes", func() bool { return p.transactions(hostB, "") > most+200 })
	p.sh(hostB, asPostgres("psql -c checkpoint")+"; touch $SHARED/go")
	p.until("the backup has ended", func() bool { return p.job(hostB, "db", "tar").Last != nil })
	if last := p.job(hostB, "db", "tar").Last; last.Result != api.JobSucceeded || last.Node != "b" {
		t.Fatalf("%+v", last)
	}

	p.sh(hostB, "install -d -o postgres -m 700 /plain/restored; tar -C /plain/restored -xf $SHARED/db.tar; rm /plain/restored/postmaster.pid; "+
		asPostgres(p.bin+"/pg_ctl -D /plain/restored -o '-p 5499' -l /tmp/restored.log -w -t 120 start"))
	n := p.transactions(hostB, "-p 5499")
	t.Logf("the restored database is balanced, with %d transactions; a had %d before the backup and %d after its start", n, least, most)
	if n < least/2 || n > most {
		t.Error("the backup is not of the time at which it began")
	}
}

func TestJobsResticOnTheOtherNodeReadsNoUnchangedFile(t *testing.T) {
	j := newLongJobBed(t, "restic")
	j.applyService("notes", "/srv/notes", notes+`backup "restic" {
  exec  = ["/usr/bin/restic", "backup", "--json", "--quiet", "--host", "notes", "/srv/notes"]
  every = "0s"
  env   = { RESTIC_REPOSITORY = "`+j.shared+`/repository", RESTIC_PASSWORD = "test" }
}`)
	j.sh(hostA, "RESTIC_PASSWORD=test restic -r $SHARED/repository init; cd /srv/notes; mkdir d; for i in $(seq 200); do head -c 20000 /dev/urandom >d/$i; done; chmod 600 d/7; ln d/8 d/link; mv d/9 d/moved")
	run := func(node string) (summary struct {
		New        int `json:"files_new"`
		Changed    int `json:"files_changed"`
		Unmodified int `json:"files_unmodified"`
	}) {
		j.awaitArchive(hostA, "notes", node)
		r := j.runJob(hostA, "volume", "backup", "notes", "restic", "--node", node)
		must(t, json.Unmarshal([]byte(r.Output[len(r.Output)-1]), &summary))
		t.Logf("restic on %s: %+v", node, summary)
		return summary
	}
	if s := run("b"); s.New != 201 {
		t.Error("the first run missed files")
	}
	j.ok(hostA, "switchover", "notes", "--yes")
	j.ok(hostA, "wait", "notes", "--for", "protected", "--timeout", "120s")
	j.sh(hostB, "echo more >>/srv/notes/d/1")
	if s := run("a"); s.New != 0 || s.Changed != 1 || s.Unmodified != 200 {
		t.Error("the second run read unchanged files")
	}
}

func TestJobsPostgreSQLPassesADrill(t *testing.T) {
	p := newDebianPostgres(t, func(*debianPostgres) string { return bankCheck + "drill {\n every = \"0s\"\n}\n" }, "psql")
	p.background(hostA, asPostgres(p.bin+"/pgbench -n -c 2 -R 20 -T 300"))

	r := p.runJob(hostA, "drill", "run", "db")
	t.Logf("as a process: healthy after %v\n%s", r.ReadyMs.D(), p.ok(hostA, "drill", "show", "db"))
	if r.Node != "b" || len(r.Checks) != 2 || !strings.Contains(strings.Join(r.Output, "\n"), "automatic recovery in progress") {
		t.Errorf("%+v", r)
	}

	// Lab hosts have no systemd, so their cluster cannot run the unit. The test starts the drill's sandbox itself, on a snapshot of b.
	m, err := data.Recorder(&member.Dir{Path: p.dataDir(hostB)}, "db").Mount(p.ctx, recorder.MountRequest{Purpose: "drill", Writable: true})
	must(t, err)
	unit := "postgresql@" + p.version + "-main.service"
	result := p.runSandbox(hostB, fmt.Sprintf("volume \"data\" {\n path = %q\n}\nprocess \"postgres\" {\n systemd = %[2]q\n start_timeout = \"3m\"\n}\ncheck \"unit\" {\n systemd = %[2]q\n timeout = \"30s\"\n}\n%s", p.dir, unit, bankCheck),
		nil, sandbox.Volume{Path: p.dir, Source: m.Paths["data"]})
	m.Close()
	t.Logf("as a unit: %+v", result)
	if !result.Passed || len(result.Checks) != 2 {
		t.Error("the unit did not pass")
	}
	if got := p.sh(hostA, asPostgres(`psql -Atc "select to_regclass('drilled') is null"`)); got != "t" {
		t.Error("a drill has written to the real database")
	}

	p.sh(hostB, "cp /etc/passwd /etc/passwd.saved; sed -i /^postgres:/d /etc/passwd")
	p.fails(hostA, 1, "cannot find user postgres", "drill", "run", "db")
	p.until("job-failed is raised", func() bool { return p.hasAlarm(hostA, "job-failed") })
	p.sh(hostB, "cp /etc/passwd.saved /etc/passwd")
	p.runJob(hostA, "drill", "run", "db", "--at", "5s ago")
	if !p.job(hostA, "db", "").Failing {
		t.Error("a drill on old data has cleared the failure")
	}
	p.runJob(hostA, "drill", "run", "db")
	p.until("job-failed is cleared", func() bool { return !p.hasAlarm(hostA, "job-failed") })
	p.awaitNoLeftovers(hostB)
}

// runSandbox starts a service on a host as the daemon does for a drill.
func (j *jobBed) runSandbox(host, blocks string, hide []string, volumes ...sandbox.Volume) *sandbox.Result {
	j.Helper()
	s := parsed(j.T, "service \"s\" {\n nodes = [\"b\"]\n"+blocks+"\n}\n")
	config, err := json.Marshal(sandbox.Config{Node: "b", Services: []cluster.ServiceSpec{s.Services[0]}, Volumes: volumes, Hide: hide, Interfaces: []spec.Interface{{Name: "eth0"}}, Timeout: 3 * time.Minute, MemoryMax: 512 << 20})
	must(j.T, err)
	must(j.T, os.WriteFile(filepath.Join(j.shared, "sandbox.json"), config, 0o600))
	// The pipe stays open, because its end would cancel the run.
	out := j.sh(host, "rm -f /tmp/input; mkfifo /tmp/input; exec 3<>/tmp/input; cat $SHARED/sandbox.json >&3; $HANODE sandbox run || true")
	result, err := sandbox.ReadMessages(strings.NewReader(out), nil)
	must(j.T, err)
	return result
}
