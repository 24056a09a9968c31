package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// agentsVar names the agents that are tested with their real programs, separated by commas, or says all.
const agentsVar = "HANODE_AGENTS"

const agentWait = 2 * time.Minute

// agentOffice is a cluster of bare machines with profile wan.
func agentOffice(t *testing.T) *office {
	t.Helper()
	alongside(t)
	bin := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, bin)
	o.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --start")
	o.opens("Joining without ssh").rest()
	return o
}

func (o *office) saves(host, path, text string) {
	o.Helper()
	o.must(host, fmt.Sprintf("mkdir -p %s && cat > %s <<'END-OF-FILE'\n%s\nEND-OF-FILE", filepath.Dir(path), path, text))
}

// savesSpec writes app.hcl with one service, app.
func (o *office) savesSpec(top, blocks string) {
	o.Helper()
	o.saves(nodeA, "/root/app.hcl", "cluster {\nprofile = \"wan\"\n}\n"+top+"\nservice \"app\" {\nnodes = [\"a\", \"b\"]\non_failure {\nrestarts = 5\n}\n"+blocks+"\n}")
}

// unpacks puts the files of a Debian package, and of what it needs, below /opt/debs on both nodes.
func (o *office) unpacks(pkg string) {
	o.Helper()
	packagesOf(o.T, pkg)
	debs, _ := filepath.Glob(filepath.Join(os.Getenv("HANODE_DEBS"), pkg, "*.deb"))
	for _, deb := range debs {
		for _, host := range []string{nodeA, nodeB} {
			if out, err := exec.Command("dpkg-deb", "-x", deb, o.at(host, "/opt/debs")).CombinedOutput(); err != nil {
				o.Fatalf("%s: %v\n%s", deb, err, out)
			}
		}
	}
}

func needAgents(t *testing.T, name string, programs ...string) {
	t.Helper()
	wanted := strings.Split(os.Getenv(agentsVar), ",")
	if wanted[0] == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("takes some minutes: make test-agents")
	}
	if wanted[0] != "all" && !slices.Contains(wanted, name) {
		t.Skip(tier.NotSelected)
	}
	for _, p := range programs {
		if !isProgram(p) {
			t.Fatalf("%s is missing; docs/internals/testing.md lists the packages that this test needs", p)
		}
	}
}

// TestTheGuideToWritingAnAgent ends with the service on b.
func TestTheGuideToWritingAnAgent(t *testing.T) {
	o := agentOffice(t)
	o.opens("Writing an agent").rest()
	const pid = "$(cut -d' ' -f1 /run/resource-agents/files.http.pid)"
	o.sees(nodeB, "cat /proc/"+pid+"/cgroup", "/files/run/http", agentWait)
	o.sees(witnessHost, "curl -s --max-time 5 http://10.0.0.60:8000/", "Directory listing", agentWait)
	if out, _ := o.sh(nodeA, "ls /run/resource-agents"); strings.Contains(out, ".pid") {
		t.Errorf("the stop action did not run on a: %s", out)
	}
	if out, exit := o.tries(nodeA, "sed s/command/comand/ files.hcl > typo.hcl; hanode apply typo.hcl"); exit == 0 || !strings.Contains(wordsOf(out), "local:myapp has no parameter comand") {
		t.Errorf("a misspelled parameter: exit status %d\n%s", exit, out)
	}
}

// debianAgent is a service that one of Debian's agents runs, at 10.0.0.60.
type debianAgent struct {
	name, program string
	deb           string // a package that is unpacked below /opt/debs
	setUp         string // on both nodes
	first         string // on a, before the apply
	blocks        string
	pidFile       string
	write         string // on the active node; "": the service has no data
	read          string // on the witness; it prints 4242
}

const (
	curl4242    = "curl -s --max-time 3 http://10.0.0.60/"
	staticPage  = "mkdir -p /srv/www; echo 4242 > /srv/www/index.html\n"
	quickAgent  = "monitor_every = \"1s\"\nmonitor_timeout = \"10s\"\nstop_timeout = \"15s\"\n"
	pageCheck   = "check \"page\" {\nhttp = \"http://127.0.0.1/\"\ntimeout = \"3s\"\n}\n"
	pageProcess = "process \"http\" {\nstart = [\"/bin/sh\", \"-c\", \"echo $$ > /run/http.pid; cd /srv/disk; exec python3 -m http.server 80\"]\nstop_timeout = \"5s\"\n}\n"
)

var debianAgents = []debianAgent{
	{name: "apache", program: "/usr/sbin/apache2", pidFile: "/run/apache.pid", read: curl4242,
		setUp: staticPage + `cat > /srv/apache.conf <<END
LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
LoadModule status_module /usr/lib/apache2/modules/mod_status.so
ServerName localhost
Listen 80
User www-data
Group www-data
PidFile /run/apache.pid
ErrorLog /var/log/apache.log
DocumentRoot /srv/www
<Location /server-status>
SetHandler server-status
</Location>
END`,
		blocks: `process "server" {
ocf = "heartbeat:apache"
params = { configfile = "/srv/apache.conf", statusurl = "http://127.0.0.1/server-status" }
` + quickAgent + "}"},
	{name: "nginx", deb: "nginx", program: "/usr/bin/curl", pidFile: "/run/nginx.pid", read: curl4242,
		setUp: staticPage + `mkdir -p /var/lib/nginx /var/log/nginx; cat > /srv/nginx.conf <<END
pid /run/nginx.pid;
error_log /var/log/nginx/error.log; # with stderr, the agent waits for the daemon to close it
events {}
http {
  server {
    listen 80;
    root /srv/www;
  }
}
END`,
		blocks: `process "server" {
ocf = "heartbeat:nginx"
params = { configfile = "/srv/nginx.conf", httpd = "/opt/debs/usr/sbin/nginx", status10url = "http://127.0.0.1/" }
` + quickAgent + "}\n" + pageCheck},
	{name: "anything", program: "/usr/bin/python3", pidFile: "/run/any.pid", read: curl4242, setUp: staticPage,
		blocks: `process "server" {
ocf = "heartbeat:anything"
params = { binfile = "/usr/bin/python3", cmdline_options = "-m http.server 80", workdir = "/srv/www", pidfile = "/run/any.pid", monitor_hook = "curl -sf --retry 5 --retry-connrefused --retry-delay 1 -o /dev/null http://127.0.0.1/" }
` + quickAgent + "}"},
	{name: "mysql", program: "/usr/sbin/mariadbd", pidFile: "/run/mysql/mysqld.pid",
		setUp: `useradd -r -u 901 mysql; printf '[mysqld]\nskip-name-resolve\ninnodb-log-file-size=4M\ninnodb-buffer-pool-size=16M\n' > /srv/my.cnf`,
		first: "mariadb-install-db --defaults-file=/srv/my.cnf --user=mysql --datadir=/srv/db --skip-test-db && hanode volume adopt app/data --from /srv/db --yes",
		blocks: `volume "data" {
path = "/srv/db"
mode = "sync-on-fsync"
}
process "server" {
ocf = "heartbeat:mysql"
params = { binary = "/usr/sbin/mariadbd", config = "/srv/my.cnf", datadir = "/srv/db", pid = "/run/mysql/mysqld.pid", socket = "/run/mysql/mysqld.sock" }
` + quickAgent + `}
check "sql" {
mysql = "root@unix(/run/mysql/mysqld.sock)/"
timeout = "3s"
}`,
		write: `mariadb -S /run/mysql/mysqld.sock -e "create database app; create table app.kept (n int); insert into app.kept values (4242); create user app; grant all on app.* to app"`,
		read:  "timeout 5 mariadb -h 10.0.0.60 -u app app -e 'select n from kept'"},
	{name: "pgsql", program: "/usr/lib/postgresql/15/bin/postgres", pidFile: "/srv/db/postmaster.pid",
		setUp: "useradd -r -u 902 -d / postgres",
		first: `install -d -o postgres -m 700 /srv/db && runuser -u postgres -- /usr/lib/postgresql/15/bin/initdb -N -A trust --wal-segsize=1 /srv/db &&
echo "listen_addresses = '*'" >> /srv/db/postgresql.conf && echo 'host all all 10.0.0.0/24 trust' >> /srv/db/pg_hba.conf && hanode volume adopt app/data --from /srv/db --yes`,
		blocks: `volume "data" {
path = "/srv/db"
mode = "sync-on-fsync"
}
process "server" {
ocf = "heartbeat:pgsql"
params = { pgctl = "/usr/lib/postgresql/15/bin/pg_ctl", psql = "/usr/lib/postgresql/15/bin/psql", pgdata = "/srv/db", socketdir = "/run/postgresql", stop_escalate = "5" }
` + quickAgent + "}",
		write: "/usr/lib/postgresql/15/bin/psql -h 127.0.0.1 -U postgres -c 'create table kept as select 4242 as n'",
		read:  "timeout 5 /usr/lib/postgresql/15/bin/psql -h 10.0.0.60 -U postgres -c 'select n from kept'"},
	{name: "Filesystem", program: "/usr/sbin/mkfs.ext4", pidFile: "/run/http.pid", read: curl4242,
		blocks: `fence = "required"
process "disk" {
ocf = "heartbeat:Filesystem"
params = { device = "@DEVICE@", directory = "/srv/disk", fstype = "ext4" }
` + quickAgent + "}\n" + pageProcess + pageCheck,
		write: "echo 4242 > /srv/disk/index.html && sync /srv/disk/index.html /srv/disk"},
}

// TestDebianAgentsSurviveFaults puts each agent through a killed process, a hung process, a switchover and a dead node.
func TestDebianAgentsSurviveFaults(t *testing.T) {
	for _, a := range debianAgents {
		t.Run(a.name, func(t *testing.T) {
			needAgents(t, a.name, "/usr/lib/ocf/resource.d/heartbeat/"+a.name, a.program)
			var device, top string
			if a.name == "Filesystem" {
				device = loopDisk(t) // first, so that it is detached after the machines are gone
			}
			o := agentOffice(t)
			if a.deb != "" {
				o.unpacks(a.deb)
			}
			if device != "" {
				top = o.powerSwitch()
			}
			o.must(nodeA, "set -e\n"+a.setUp)
			o.must(nodeB, "set -e\n"+a.setUp)
			o.must(nodeA, a.first)
			o.savesSpec(top, "vip \"10.0.0.60/24\" {}\n"+strings.ReplaceAll(a.blocks, "@DEVICE@", device))
			t.Log(o.types(nodeA, "hanode apply app.hcl --yes"))
			o.survives(a)
		})
	}
}

func (o *office) survives(a debianAgent) {
	const mounts = "echo $(grep -c ' /srv/disk ' /proc/mounts) mounted"
	pid := "$(head -1 " + a.pidFile + ")"
	serves := func(after, host, oldPid string) {
		o.Helper()
		began := time.Now()
		o.sees(host, fmt.Sprintf("p=%s; [ -n \"$p\" ] && [ $p != '%s' ] && cat /proc/$p/cgroup", pid, oldPid), "/app/run/", agentWait)
		o.sees(witnessHost, a.read, "4242", agentWait)
		o.Logf("%s: served by %s %v after %s", a.name, host, time.Since(began).Round(100*time.Millisecond), after)
	}
	protected := func() {
		o.Helper()
		o.sees(nodeA, "hanode wait app --for protected --timeout 10s && echo it is protected", "it is protected", agentWait)
	}
	signal := func(name string) (old string) {
		o.Helper()
		old = strings.TrimSpace(o.types(nodeA, "echo "+pid))
		o.types(nodeA, fmt.Sprintf("children=$(pgrep -P %[1]s); kill -%[2]s %[1]s && { kill -%[2]s $children; true; }", old, name))
		return old
	}
	protected()
	o.types(nodeA, a.write)
	serves("the apply", nodeA, "")
	serves("SIGKILL", nodeA, signal("KILL"))
	o.sees(nodeA, "hanode events", "is being restarted on a", agentWait)
	protected()
	hung := signal("STOP")
	serves("SIGSTOP", nodeA, hung)
	o.types(nodeA, "! kill -0 "+hung)
	protected()
	if a.name == "Filesystem" {
		o.types(nodeA, "umount --lazy /srv/disk")
		o.sees(nodeA, mounts, "1 mounted", agentWait)
		protected()
	}
	old := strings.TrimSpace(o.types(nodeA, "echo "+pid))
	o.types(nodeA, "hanode switchover app --to b")
	serves("the switchover", nodeB, "")
	o.types(nodeA, "! kill -0 "+old+" && ! grep ' /srv/disk ' /proc/mounts")
	protected()
	o.powerOff(nodeB)
	serves("the death of b", nodeA, old)
}

// loopDisk returns a block device with an empty ext4 file system, which all machines of the lab can reach.
func loopDisk(t *testing.T) string {
	image := filepath.Join(t.TempDir(), "disk")
	out, err := exec.Command("sh", "-c", `truncate -s 32M "$0" && mkfs.ext4 -q "$0" && losetup --find --show "$0"`, image).Output()
	must(t, err)
	device := strings.TrimSpace(string(out))
	t.Cleanup(func() { must(t, exec.Command("losetup", "--detach", device).Run()) })
	return device
}

// powerSwitch installs a fence agent, and returns its block. The agent can only confirm what powerOff has done, so a node that is fenced although
// it is alive fails the test.
func (o *office) powerSwitch() string {
	script := `#!/bin/sh
while IFS== read -r name value; do case $name in action) action=$value ;; plug) off=` + o.world.Dir() + `/$value.off ;; esac; done
case $action in off) [ -e "$off" ] ;; status) [ ! -e "$off" ] || exit 2 ;; esac`
	for _, host := range []string{nodeA, nodeB} {
		o.saves(host, "/usr/local/sbin/fence_lab", script)
		o.must(host, "chmod 755 /usr/local/sbin/fence_lab")
	}
	return "fence_device \"switch\" {\nagent = \"/usr/local/sbin/fence_lab\"\nnodes = [\"a\", \"b\"]\nplugs = [\"a\", \"b\"]\n}"
}

func (o *office) powerOff(host string) {
	o.Helper()
	must(o.T, o.world.Host(host).Die(o.ctx))
	must(o.T, os.WriteFile(filepath.Join(o.world.Dir(), host+".off"), nil, 0o644))
}

// TestEveryDebianAgentHasMetadataOrAReason runs only the meta-data action, in a network namespace without interfaces.
func TestEveryDebianAgentHasMetadataOrAReason(t *testing.T) {
	needAgents(t, "metadata", "/usr/lib/ocf/resource.d/heartbeat/Dummy")
	hanode := filepath.Join(programs(t), "hanode")
	ask := func(into any, args ...string) error {
		out, err := exec.Command("unshare", slices.Concat([]string{"--net", "--mount", "sh", "-c", `mount -t tmpfs tmpfs /run && exec "$@"`, "sh", hanode, "--json", "agent"}, args)...).Output()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return json.Unmarshal(out, into)
	}
	var list struct{ Agents []api.Agent }
	must(t, ask(&list, "list"))
	count := map[string]int{}
	for _, listed := range list.Agents {
		var a api.Agent
		switch err := ask(&a, "show", listed.Name); {
		case !strings.HasPrefix(listed.Name, "heartbeat:"):
		case err != nil && strings.Contains(err.Error(), listed.Name+" meta-data returned"): // it needs a library that is not installed
			t.Logf("%s: %v", listed.Name, err)
			count["refused because meta-data fails"]++
		case err != nil, a.Support == api.AgentUnclassified, a.Support == api.AgentRefused && a.Reason == "", a.Support != api.AgentRefused && len(a.Actions) < 3:
			t.Errorf("%s: %+v, %v", listed.Name, a, err)
		default:
			count[a.Support]++
		}
	}
	if t.Log(count); count[api.AgentSupported]+count[api.AgentNeedsFence] < 100 {
		t.Error("fewer than 100 agents have metadata")
	}
}

// TestChecksAgainstRealServers uses rpcbind, the NFS status daemon, the NIS server, Debian's plug-ins and a block device.
func TestChecksAgainstRealServers(t *testing.T) {
	const plugins = "/usr/lib/nagios/plugins/"
	needAgents(t, "checks", "/sbin/rpcbind", plugins+"check_file_age", plugins+"check_dummy")
	device := loopDisk(t)
	o := agentOffice(t)
	o.unpacks("nfs-common")
	o.unpacks("ypserv")
	const daemon = "LD_LIBRARY_PATH=/opt/debs/usr/lib/$(uname -m)-linux-gnu setsid %s > /dev/null 2>&1 & echo $!"
	o.must(nodeA, "useradd -r _rpc; mkdir -p /run/rpcbind /var/lib/nfs/sm /var/lib/nfs/sm.bak /var/yp /srv/disk; mount "+device+" /srv/disk; touch /srv/stamp; echo 0 > /srv/status")
	o.must(nodeA, fmt.Sprintf(daemon, "/sbin/rpcbind -f"))
	o.sees(nodeA, "rpcinfo -p 127.0.0.1", "portmapper", agentWait)
	statd := strings.TrimSpace(o.types(nodeA, fmt.Sprintf(daemon, "$(find /opt/debs -name rpc.statd -type f) --foreground --no-notify --port 4000")))
	ypserv := strings.TrimSpace(o.types(nodeA, fmt.Sprintf(daemon, "/opt/debs/usr/sbin/ypserv --foreground")))
	blocks := ""
	for name, keys := range map[string]string{
		"rpcbind": `rpc = "127.0.0.1:111"`, "direct": `rpc = "127.0.0.1:4000"`,
		"status": "rpc = \"127.0.0.1:111\"\nprogram = \"status\"", "nis": "rpc = \"127.0.0.1:111\"\nprogram = \"ypserv\"",
		"age":   `plugin = ["` + plugins + `check_file_age", "-w", "3600", "-c", "86400", "-f", "/srv/stamp"]`,
		"dummy": "plugin = [\"/bin/sh\", \"-c\", \"exec " + plugins + "check_dummy $(cat /srv/status) text\"]\nuser = \"nobody\"",
		"file":  `file = "/srv/stamp"`, "disk": `disk = "/srv/disk"`, "device": `disk = "` + device + `"`, "volume": `disk = "/srv/volume"`,
	} {
		blocks += fmt.Sprintf("check %q {\n%s\ntimeout = \"5s\"\nevery = \"2s\"\non_failure {\nrestarts = 0\nthen = \"ignore\"\n}\n}\n", name, keys)
	}
	o.savesSpec("", blocks+"volume \"v\" {\npath = \"/srv/volume\"\n}")
	o.types(nodeA, "hanode apply app.hcl --yes")
	check := func(name, says string) {
		o.Helper()
		o.sees(nodeA, "hanode check run app/"+name+" --yes 2>&1 | tr -s ' \\n' ' '", says, agentWait)
	}
	protected := func() {
		o.Helper()
		o.sees(nodeA, "hanode wait app --for protected --timeout 10s && echo it is protected", "it is protected", agentWait)
	}
	protected()
	t.Log(o.types(nodeA, "hanode check list"))

	o.must(nodeA, "touch -d '2 hours ago' /srv/stamp; echo 3 > /srv/status")
	o.sees(nodeB, "hanode alarm list --json", "check app/age on a reports a warning: FILE_AGE WARNING", agentWait)
	o.sees(nodeB, "hanode alarm list --json", "check app/dummy on a was not run: UNKNOWN", agentWait)
	protected()
	t.Log(o.types(nodeA, "hanode check list; hanode alarm list; true"))
	o.must(nodeA, "touch /srv/stamp; echo 0 > /srv/status")
	o.sees(nodeB, "hanode alarm list --json | grep -q '\"check-' || echo cleared", "cleared", agentWait)
	o.must(nodeA, "touch -d '2 days ago' /srv/stamp")
	o.sees(nodeA, "hanode check list | grep app/age", "failed", agentWait)

	o.must(nodeA, "kill -STOP "+statd+"; kill -KILL "+ypserv)
	check("status", "no response within")
	check("nis", "connection refused") // rpcbind still lists it
	o.must(nodeA, "kill -TERM "+statd+"; kill -CONT "+statd)
	check("status", "not registered with rpcbind")

	o.must(nodeA, "fsfreeze --freeze /srv/disk")
	thaw := func() { o.sh(nodeA, "fsfreeze --unfreeze /srv/disk") }
	defer thaw()
	o.sees(nodeA, "hanode check list --json", "an earlier access to /srv/disk is still blocked", agentWait)
	thaw()
	check("disk", "succeeded")
	o.sees(nodeA, "mount -o remount,ro /srv/disk && echo remounted", "remounted", agentWait)
	check("disk", "read-only")
}

// TestAFaultyAgentHarmsOnlyItsOwnService runs agents that hang, flood, lie and reject their configuration next to a healthy service.
func TestAFaultyAgentHarmsOnlyItsOwnService(t *testing.T) {
	needAgents(t, "faulty")
	o := agentOffice(t)
	for _, host := range []string{nodeA, nodeB} {
		o.saves(host, "/usr/lib/ocf/resource.d/local/faulty", `#!/bin/sh
case $1 in
meta-data) echo '<resource-agent><parameters><parameter name="start"/></parameters><actions><action name="start"/><action name="stop"/><action name="monitor"/></actions></resource-agent>' ;;
start) touch /run/started-$HANODE_SERVICE; eval "$OCF_RESKEY_start" ;;
monitor) exit 7 ;;
esac`)
		o.must(host, "chmod 755 /usr/lib/ocf/resource.d/local/faulty")
	}
	faults := map[string][2]string{
		"hangs":   {"setsid sleep 1000 & sleep 1000", "local:faulty start timed out after 3s"},
		"floods":  {"yes", "local:faulty start timed out after 3s"},
		"lies":    {"true", "start reported success, but local:faulty monitor returned 7"},
		"rejects": {"echo ocf-exit-reason:bad port >&2; exit 6", "local:faulty start returned 6 (not configured): bad port"},
	}
	others := ""
	for name, f := range faults {
		others += fmt.Sprintf("service %q {\nnodes = [\"a\", \"b\"]\non_failure {\nrestarts = 0\n}\nprocess \"p\" {\nocf = \"local:faulty\"\neffect = \"processes\"\n"+
			"start_timeout = \"3s\"\nparams = { start = %q }\n}\n}\n", name, f[0])
	}
	const healthy = "process \"p\" {\nstart = [\"/bin/sh\", \"-c\", \"echo $$ >> /run/starts; exec sleep 2000\"]\n}"
	o.savesSpec("", healthy)
	o.types(nodeA, "hanode apply app.hcl --yes && hanode wait app --for protected")
	o.savesSpec(others, healthy)
	o.tries(nodeA, "hanode apply app.hcl --yes")
	for name, f := range faults {
		o.sees(nodeA, "hanode explain "+name+" | tr -s ' \\n' ' '", f[1], agentWait)
	}
	o.sees(nodeB, "ls /run/started-hangs /run/started-floods /run/started-lies && echo all failed over", "all failed over", agentWait)
	o.sees(nodeA, "pgrep -f '^sleep 1000|^yes' || echo nothing is left", "nothing is left", agentWait)
	status, _ := o.sh(nodeA, "hanode status")
	t.Log(status)
	o.types(nodeB, "test ! -e /run/started-rejects && test ! -e /run/starts")
	o.types(nodeA, "hanode wait app --for protected && test $(wc -l < /run/starts) = 1")
}
