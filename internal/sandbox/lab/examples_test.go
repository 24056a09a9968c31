package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// examplesVar names the examples that are served by their real programs, separated by commas, or says all. Without it nothing is downloaded: PostgreSQL, nginx and
// Redis are played by TestTheQuickStartLeadsFromNothingToAProtectedService, with what this machine has of them.
const examplesVar = "HANODE_EXAMPLES"

// served is what clients do with an example's service, from the machine of the witness.
type served struct {
	name, pkg, client string // the example, its package, and that of the clients' programs; "": curl and bash suffice
	before            string // what the client has done first
	order             string // typed on the active when it serves
	write, read, says string // typed by the client; no write: it has no data
	kept              string // typed on the active, after a takeover on the next one, to see its data where clients cannot
}

var servedExamples = []served{
	{name: "postgres", pkg: "postgresql",
		order: `runuser -u postgres -- psql -c 'create table kept as select 4242 as n'`, says: "4242",
		kept: `pg_isready -h 10.0.0.51 && runuser -u postgres -- psql -c 'select n from kept'`},
	{name: "postgres-replication", pkg: "postgresql",
		order: `runuser -u postgres -- psql -c 'create table copied as select 4242 as n'`, says: "4242",
		kept: `pg_isready -h 10.0.0.61 && runuser -u postgres -- psql -c 'update copied set n = n returning n'`},
	{name: "nginx", pkg: "nginx", read: "curl -s --max-time 5 http://10.0.0.52/", says: "Welcome to nginx!"},
	{name: "haproxy", pkg: "haproxy", before: "mkdir -p /srv/behind; echo behind it > /srv/behind/index.html; setsid python3 -m http.server 8000 --directory /srv/behind > /dev/null 2>&1 &",
		read: "curl -s --max-time 5 http://10.0.0.55/", says: "behind it"},
	{name: "redis", pkg: "redis-server", client: "redis-tools",
		write: "redis-cli -e -h 10.0.0.53 -a secret set colour green", read: "redis-cli -e -h 10.0.0.53 -a secret get colour", says: "green"},
	{name: "mariadb", pkg: "mariadb-server", client: "mariadb-client-core",
		order: `mariadb -e "create database app; create table app.kept (n int); create user app identified by 'secret'; grant all on app.* to app"`,
		write: "mariadb -h 10.0.0.54 -u app -psecret app -e 'insert into kept values (42)'", read: "mariadb -h 10.0.0.54 -u app -psecret app -e 'select n from kept'", says: "42"},
	{name: "redis-replication", pkg: "redis-server", client: "redis-tools",
		write: "redis-cli -e -h 10.0.0.63 -a secret set colour green && redis-cli -e -h 10.0.0.63 -a secret wait 1 0", read: "redis-cli -e -h 10.0.0.63 -a secret get colour", says: "green"},
	{name: "mariadb-replication", pkg: "mariadb-server", client: "mariadb-client-core",
		order: `mariadb -e "create database copied; create table copied.kept (n int); create user copier identified by 'secret'; grant all on copied.* to copier"`,
		write: "mariadb -h 10.0.0.64 -u copier -psecret copied -e 'insert into kept values (42)'", read: "mariadb -h 10.0.0.64 -u copier -psecret copied -e 'select n from kept'", says: "42"},
	{name: "samba", pkg: "samba", client: "smbclient",
		write: "smbclient -U alice%secret //10.0.0.56/files -c 'put /etc/hostname f'", read: "smbclient -U alice%secret //10.0.0.56/files -c 'get f /dev/stdout'", says: "w\n"},
	{name: "nfs", pkg: "nfs-ganesha-vfs", client: "libnfs-utils",
		write: "nfs-cp /etc/hostname 'nfs://10.0.0.57/files/f?version=4'", read: "nfs-cat 'nfs://10.0.0.57/files/f?version=4'", says: "w\n"},
	{name: "dns", pkg: "bind9", client: "bind9-dnsutils", read: "dig +short +time=1 @10.0.0.58 ns.example.org", says: "10.0.0.58"},
	{name: "asterisk", pkg: "asterisk", order: "grep -x 'lockmode = flock' /etc/asterisk/asterisk.conf || exit; asterisk -rx 'database put kept colour green'; cd /var/lib/asterisk; until grep -q green astdb.sqlite3 && [ ! -e astdb.sqlite3-journal ]; do sleep 0.1; done", kept: "asterisk -rx 'database get kept colour'", says: "green"},
}

func TestEveryExampleIsServedByATest(t *testing.T) {
	for _, e := range examples.All() {
		if slices.Contains([]string{"podman", "iscsi", "compose", "vm"}, e.Name) {
			continue // see TestTheVMExample, and TestAPodmanContainerIsAFencedProcess, TestExampleISCSI and TestExampleCompose in internal/test/machine
		}
		if !slices.ContainsFunc(servedExamples, func(s served) bool { return s.name == e.Name }) {
			t.Errorf("nobody serves the example %s", e.Name)
		}
	}
}

// TestEveryExampleServesAndSurvivesADeadNode installs each program from Debian's packages on bare machines, types what the example says, and switches the active off.
func TestEveryExampleServesAndSurvivesADeadNode(t *testing.T) {
	wanted := strings.Split(os.Getenv(examplesVar), ",")
	if wanted[0] == "" || os.Getenv("HANODE_DEBS") == "" {
		t.Skip("downloads 60 MB and takes some minutes: make test-examples")
	}
	for _, name := range wanted {
		if name != "all" && !slices.ContainsFunc(servedExamples, func(s served) bool { return s.name == name }) {
			t.Errorf("%s=%s: no such example here", examplesVar, name)
		}
	}
	o := quickOffice(t, 30*time.Minute)
	for _, s := range servedExamples {
		if wanted[0] == "all" || slices.Contains(wanted, s.name) {
			o.Run(s.name, func(t *testing.T) {
				at := *o
				if at.T = t; strings.HasSuffix(s.name, "-replication") { // another example uses the same directory
					at = *quickOffice(t, 10*time.Minute)
				}
				at.serves(s)
			})
		}
	}
}

// packagesOf has a package and what it needs in a directory of its name.
func packagesOf(t *testing.T, name string) {
	t.Helper()
	if name == "postgresql" && isProgram("/usr/lib/postgresql/15/bin/postgres") {
		return // aptScript sets it up anew; dpkg would take it for an upgrade, and make no database
	}
	dir := filepath.Join(os.Getenv("HANODE_DEBS"), name)
	if found, _ := filepath.Glob(filepath.Join(dir, "*.deb")); len(found) > 0 {
		return
	}
	must(t, os.MkdirAll(filepath.Join(dir, "partial"), 0o755))
	options := []string{"-qq", "-o", "Debug::NoLocking=1", "-o", "Dir::Cache::archives=" + dir}
	apt := func(args ...string) {
		if out, err := exec.Command("apt-get", slices.Concat(options, args)...).CombinedOutput(); err != nil {
			t.Fatalf("this machine's apt does not get the package %s. Put it and what it needs into %s: %v\n%s", name, dir, err, out)
		}
	}
	if name == "asterisk" { // Debian 12 has none, and runs that of 11
		own := t.TempDir()
		sources := "deb http://deb.debian.org/debian bookworm main\ndeb http://deb.debian.org/debian bullseye main\n"
		must(t, os.WriteFile(own+"/sources.list", []byte(sources), 0o644))
		options = append(options, "-o", "Dir::Etc::sourcelist="+own+"/sources.list", "-o", "Dir::Etc::sourceparts=-", "-o", "Dir::State::lists="+t.TempDir(), "-o", "Dir::Cache="+own)
		apt("update")
	}
	apt(append([]string{"install", "-y", "--reinstall", "--no-install-recommends", "--download-only"}, withUserPackage(name)...)...)
}

// withUserPackage adds the package that creates the program's user or directories. It must be installed again even if this machine has it.
func withUserPackage(name string) []string {
	switch name {
	case "redis-server":
		return []string{name, "redis-tools"}
	case "nginx":
		return []string{name, "nginx-common"}
	}
	return []string{name}
}

// setsUp installs the package of an example on both nodes, and types the steps that precede its spec.
func (o *office) setsUp(x *examples.Example, pkg string) {
	packagesOf(o.T, pkg)
	if o.brings(pkg, nodeA, nodeB) {
		// The machines see a copy of this one's list of packages, and an upgrade sets nothing up.
		for _, host := range []string{nodeA, nodeB} {
			for _, name := range withUserPackage(pkg) {
				o.must(host, "sed -i '/^Package: "+name+"$/,/^$/d' /var/lib/dpkg/status")
			}
			o.must(host, "rm -f /etc/bind/rndc.key") // it belongs to a user that they do not have
		}
	}
	for _, step := range x.Steps() {
		hosts := map[examples.Place][]string{examples.Each: {nodeA, nodeB}, examples.First: {nodeA}, examples.Others: {nodeB}}[step.On]
		if strings.HasPrefix(step.Line, "apt ") {
			o.installs(step.Line, hosts...)
			continue
		}
		for _, host := range hosts {
			o.types(host, step.Line)
		}
	}
}

func (o *office) serves(s served) {
	x := examples.Find(s.name)
	if s.client != "" {
		packagesOf(o.T, s.client)
		o.brings(s.client, witnessHost)
		o.installs("apt install -y "+s.client, witnessHost)
	}
	o.sh(witnessHost, s.before)
	o.setsUp(x, s.pkg)
	o.types(nodeA, "hanode spec show > before.hcl; cp before.hcl ha.hcl; hanode spec example "+s.name+" >> ha.hcl")
	o.types(nodeA, "hanode apply ha.hcl")
	sv, wrong := spec.Parse(s.name, []byte(x.Text))
	if wrong != nil {
		o.Fatal(wrong)
	}
	name := sv.Services[0].Name
	o.types(nodeA, "hanode wait "+name+" --for protected --timeout 50s")
	if s.order != "" {
		o.types(nodeA, s.order)
	}
	if s.write != "" {
		o.types(witnessHost, s.write)
	}
	o.answers(s, nodeA)
	must(o.T, o.world.Host(nodeA).Die(o.ctx))
	dead := time.Now()
	o.answers(s, nodeB)
	o.Logf("%s: the next answer came %v after the death of its node", s.name, time.Since(dead).Round(10*time.Millisecond))
	o.bootsBare(nodeA)
	o.types(nodeB, "hanode wait "+name+" --for protected --timeout 50s")
	o.types(nodeB, "hanode switchover "+name)
	o.answers(s, nodeA)
	o.types(nodeA, "hanode apply --remove "+name+" before.hcl")
}

// installs runs apt on machines side by side. It may take longer than a typed command is given.
func (o *office) installs(line string, hosts ...string) {
	o.Helper()
	var wg sync.WaitGroup
	for _, host := range hosts {
		wg.Go(func() {
			res, err := o.world.Host(host).Exec(o.ctx, world.Cmd{Argv: []string{"/bin/bash", "-c", line}, Dir: "/root",
				Timeout: 10 * time.Minute, Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}})
			if err != nil || res.Exit != 0 {
				o.Errorf("on %s, %s: exit status %d, %v\n%s", host, line, res.Exit, err, res.Stderr)
			}
		})
	}
	if wg.Wait(); o.Failed() {
		o.FailNow()
	}
}

// answers waits until the clients get what was kept.
func (o *office) answers(s served, active string) {
	o.Helper()
	if s.read != "" {
		o.sees(witnessHost, s.read, s.says, 90*time.Second)
	}
	if s.kept != "" {
		o.sees(active, s.kept, s.says, 90*time.Second)
	}
}
