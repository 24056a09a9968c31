package collect

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// appFacts collects the facts of a packaged program.
func (n *node) appFacts(command string, p cluster.ProcessSpec) verify.App {
	p.Start = strings.Fields(n.expand("@/usr/bin/" + command))
	return *n.programFacts(p).App
}

// wantApps checks rows of a command line, conditions and files.
func wantApps(t *testing.T, exit verify.Exit, rows [][]string) {
	t.Helper()
	for _, c := range rows {
		n := nodeWith(t, c[2:]...)
		n.exit = exit
		n.want(n.appFacts(c[0], cluster.ProcessSpec{Dir: n.Root}), c[1])
	}
}

func TestNoFileIsMissingFromADatabaseThatWasNotClonedYet(t *testing.T) {
	for _, c := range [][]string{
		{"Missing?does not contain the database yet | Rejected?does not exist yet"},
		{"Missing?does not contain the database yet | Digest?does not contain", "/pg/"},
		{"Missing=[@/pg/postgresql.conf @/pg/pg_hba.conf]", "/pg/PG_VERSION=15"},
	} {
		n := nodeWith(t, c[1:]...)
		n.sv.Replication = &cluster.ReplicationSpec{DataDirectory: n.Root + "/pg"}
		n.want(n.appFacts("postgres -D pg", cluster.ProcessSpec{Dir: n.Root}), c[0])
	}
}

func TestTheConfigurationOfPostgreSQLIsRead(t *testing.T) {
	const start, conf, hba, pid = "postgres -D pg", "/pg/postgresql.conf", "/pg/pg_hba.conf", "/pg/postmaster.pid"
	wantApps(t, verify.Exit{Output: "postgres (PostgreSQL) 16.1"}, [][]string{
		{"postgres", "Versions?does not name the data | Settings?does not name | NoRunDir?does not name"},
		{start, "Missing=[@" + conf + " @" + hba + "] | Settings?does not exist | Versions?no such file | PIDReused=0"},
		{start, "Settings=map[] | Binds=[127.0.0.1] | DataDirs=[@/pg] | NoRunDir= | Versions=[16 15]", conf, hba, "/pg/PG_VERSION=15\n"},
		{"postgres -Dpg -F -i -c synchronous_commit=off --full-page-writes=no",
			"Settings=map[fsync:off full_page_writes:no synchronous_commit:off wildcard:yes]", conf, hba},
		{start + " -h ::1,10.0.0.1,::1 -k @/run", "Binds=[::1 10.0.0.1] | NoRunDir=@/run", conf, hba},
		{start + " -k @/run,@/pg", "NoRunDir=", conf, hba},
		{start, "Missing=[@/pg/a#b @/pg/d @/pg/server.crt @/pg/k]", hba,
			conf + "=word\nssl on # yes\nssl_key_file = 'k' # key\ninclude 'a#b'\ninclude_if_exists x\ninclude_dir d"},
		{start, "Settings=map[fsync:off synchronous_commit:local]", conf + "=include_dir d", hba, "/pg/d/1.conf=fsync=off",
			"/pg/d/.hidden.conf=full_page_writes=off", "/pg/d/dir.conf/", "/pg/postgresql.auto.conf=synchronous_commit=local"},
		{start, "DataDirs=[@/pg @/wal @/space]", conf, hba, "/pg/pg_wal->../wal", "/pg/pg_tblspc/1->@/space"},
		{"postgres -D vol", "Missing?no such file"},
		{"postgres -D vol", "Missing=[] | Digest=" + digest(""), "/backing/tree/postgresql.conf=fsync=on"},
		{start, "Digest=" + digest("fsync=on"), conf + "=# comment\nfsync=on", hba},
		{start, "Versions?does not contain a version | PIDReused?does not begin", "/pg/PG_VERSION=x", pid + "=x"},
		{start, "Versions?is in a volume | PIDReused?not a regular", "/pg/PG_VERSION=15", "/usr->vol", pid + "/"},
		{start, "PIDReused=0", pid + "=7"},
		{start, "PIDReused=7", pid + "=7", "/proc/7/status=Uid: 0"},
		{start, "PIDReused=0", pid + "=7", "/proc/7/status=Uid: 1"},
		{start, "PIDReused?has no line", pid + "=7", "/proc/7/status"},
	})
	wantApps(t, verify.Exit{}, [][]string{{start, "Versions?prints no version", "/pg/PG_VERSION=15"}})
}

func TestPostgreSQLTestsItsConfiguration(t *testing.T) {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(installed) == 0 {
		t.Skip("PostgreSQL is not installed")
	}
	const conf, auto = "/etc/postgresql.conf=data_directory='@/vol'\n", "/backing/tree/postgresql.auto.conf="
	for _, c := range [][]string{
		{"-D etc", "Rejected=", conf + "ssl=on\nshared_preload_libraries=none\nnone.x=1\nexternal_pid_file='@/pid'", "/vol/postgresql.auto.conf=must not be read"},
		{"-D vol -c config_file=etc/postgresql.conf", "Rejected=", conf},
		{"-D etc", `Rejected=unrecognized configuration parameter "typo" in file "@/etc/postgresql.conf" line 2`, conf + "typo=1"},
		{"-D etc -c typo=1", `Rejected=unrecognized configuration parameter "typo"`, conf},
		{"-D etc", `Rejected=invalid value for parameter "work_mem": "x"`, conf + "log_min_messages=panic\ninclude more", "/etc/more=work_mem=x"},
		{"-D etc", "Rejected?inconclusive", conf + "work_mem=x", auto + "work_mem = '4MB'"},
		{"-D etc", "Rejected?does not exist", conf + "include more"},
		{"-D etc", "Rejected?is in a volume", conf + "include_dir '@/vol/d'"},
		{"-D vol", "Rejected?is in a volume", "/backing/tree/postgresql.conf"},
	} {
		n := nodeWith(t, c[2:]...)
		n.Run = func(ctx context.Context, c Command) (verify.Exit, error) {
			cmd := exec.CommandContext(ctx, installed[0], c.Argv[1:]...)
			out, _ := cmd.CombinedOutput()
			return verify.Exit{Code: cmd.ProcessState.ExitCode(), Output: string(out)}, nil
		}
		if n.want(n.appFacts("postgres "+c[0], cluster.ProcessSpec{Dir: n.Root}), c[1]); n.exists("/pid") {
			t.Error("the test has written a PID file")
		}
	}
}

func TestTheConfigurationsOfMariaDBAndRedisAreRead(t *testing.T) {
	wantApps(t, verify.Exit{}, [][]string{
		{"mariadbd", "Settings?/etc/mysql/my.cnf does not apply"},
		{"mariadbd --no-defaults --socket=@/run/s --bind-address=::1", "DataDirs=[@/var/lib/mysql] | NoRunDir=@/run | Binds=[::1]"},
		{"mariadbd --defaults-extra-file=extra", "DataDirs=[@/data @/undo @/aria @/log]",
			"/etc/my.cnf=[mysqld]\ndatadir=@/data\n!include one\n!includedir d\n[client]\ndatadir=/wrong",
			"/etc/one=[server]\ninnodb-undo-directory = ../undo", "/etc/d/a.cnf=[mariadb]\nlog_bin=@/log/bin",
			"/extra=[mysqld]\naria_log_dir_path=@/aria"},
		{"mariadbd --no-defaults -h d --innodb-log-group-home-dir=../l", "DataDirs=[@/d @/l]"},
		{"redis-server --bind 10.0.0.1 -::1", "Binds=[10.0.0.1 ::1] | Settings=map[] | DataDirs=[@]"},
		{"redis-server main", "Settings=map[appendonly:yes wildcard:yes]", "/main=include more", "/more=appendonly yes\nbind -10.0.0.1"},
	})
}

func TestTheConfigurationsOfServersAreRead(t *testing.T) {
	const named = `options { directory "@/z"; }; include "more"; /* zone "x" {
		file "/x/x"; allow-update { any; }; };
		*/ zone "a" { file "a b/a"; allow-update { key k; }; }; // zone "y" {
		zone "b" { file "b/b"; allow-update { none; }; }; zone "s" { file "s/s"; };`
	wantApps(t, verify.Exit{Code: 1, Output: "[NOTICE] version\nbad line"}, [][]string{
		{"nginx -c main", "Settings?relative to its prefix"},
		{"nginx -g daemon=off;", "Settings=map[daemon:off] | Binds=[10.0.0.1]",
			"/etc/nginx/nginx.conf=http { include sites/*; }", "/etc/nginx/sites/a=listen 10.0.0.1:80;"},
		{"nginx -c @/main", "Missing=[@/a.pem]", "/main=ssl_certificate a.pem; ssl_certificate $x; ssl_certificate_key engine:x;"},
		{"haproxy", "Rejected?has no -f | Binds?has no -f"},
		{"haproxy -C / -f main", "Rejected?changes its directory"},
		{"haproxy -f main -f d", "Rejected=bad line | Binds=[10.0.0.1 10.0.0.2]",
			"/main=bind 10.0.0.1:80\nbind 10.0.0.9:80 transparent", "/d/a.cfg=bind 10.0.0.2:80"},
		{"named -t /jail", "Rejected?chroot"},
		{"named", "Rejected?does not apply"},
		{"named", "Rejected?is not installed | DataDirs=[@/z/m @/z/a b]", "/etc/named.conf=" + named,
			`/z/more=zone "m" { update-policy local; file "m/m"; };`},
		{"smbd", "Rejected?does not apply"},
		{"smbd -s main", "Rejected=bad line | Settings=map[netbiosname:x] | DataDirs=[@/var/lib/samba/private @/a @/b]", "/bin/testparm",
			"/main=[Global]\nNetBIOS Name = x\n[a]\npath=@/a\nread only=no\n[b]\npath=@/b\nwritable=yes\n[c]\npath=@/c\nguest ok=yes"},
		{"ganesha.nfsd", "DataDirs?does not apply"},
		{"ganesha.nfsd -f main", "DataDirs=[@/a @/var/lib/nfs/ganesha]", `/main=%include "more"`, "/more=EXPORT { Path = @/a; }"},
		{"ganesha.nfsd -f main", "DataDirs=[]", "/main=NFSv4 { RecoveryBackend = rados_kv; }"},
		{"asterisk", "DataDirs?does not apply"},
		{"asterisk -C main", "DataDirs=[@/db @/var/spool/asterisk]", "/main=astdbdir => @/db ; comment"},
	})
}

func TestAConfigurationTestRunsOnlyWithTheEnvironmentOfItsProcess(t *testing.T) {
	n := nodeWith(t, "/main")
	n.want(n.appFacts("haproxy -f @/main", cluster.ProcessSpec{EnvFile: n.Root + "/main"}), "Rejected?would not have")
	n.want(n.appFacts("haproxy -f $FILE", cluster.ProcessSpec{Systemd: "a.service"}), "Binds?environment variables")
	for dir, want := range map[string]string{"@": "@", "@/vol": ""} {
		n.ran = nil
		p := cluster.ProcessSpec{Dir: n.expand(dir), User: "7", Env: map[string]string{"A": "1"}}
		n.want(n.appFacts("haproxy -L peer -f @/main", p), "Rejected=")
		if got := fmt.Sprint(n.ran); got != n.expand("[{[@/usr/bin/haproxy -c -L peer -f @/main] "+want+" [A=1] {7 } []}]") {
			t.Errorf("the commands are %s", got)
		}
	}
}

func TestOnlyTheOptionsOfPodmanThatChecksReadAreReported(t *testing.T) {
	p := cluster.ProcessSpec{Start: strings.Fields("/none/podman run -e KEY=1 --pull never --name=web image")}
	if got := fmt.Sprint(nodeWith(t).programFacts(p).Argv); got != "[run --pull never --name=web]" {
		t.Errorf("got %s", got)
	}
}
