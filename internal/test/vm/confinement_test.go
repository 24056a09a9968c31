package vm

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/test/tier"
)

const (
	pgData   = "/var/lib/postgresql/15/main"
	pgServer = "/usr/lib/postgresql/15/bin/postgres"
	sql      = "/usr/lib/postgresql/15/bin/psql -v ON_ERROR_STOP=1 -Atq -U postgres -h " + dbAddress + " -c "

	confinedCluster = "cluster {\n  profile = \"wan\"\n  lease = \"20s\"\n}\n"
	confinedDB      = `service "db" {
  nodes = [%s]
  vip "` + dbAddress + `/24" {}
  volume "data" {
    path = "` + pgData + `"
    mode = "sync-on-fsync"
  }
  rewind {}
  drill {
    every = "0s"
  }
  hook "stale-pid" {
    at   = "before-start"
    exec = ["/bin/rm", "-f", "` + pgData + `/postmaster.pid"]
  }
  process "postgres" {
    start         = ["` + pgServer + `", "-D", "/etc/postgresql/15/main", "-h", "*"]
    user          = "postgres"
    stop_signal   = "INT"
    start_timeout = "10m"
  }
  check "sql" {
    postgres = "host=/run/postgresql user=postgres"
    every    = "10s"
    timeout  = "60s"
  }
}
`
	confinedImage = `service "img" {
  nodes = ["a"]
  volume "data" {
    path   = "/srv/pg"
    layout = "image"
    size   = "128MiB"
    mode   = "sync-on-fsync"
  }
  process "idle" {
    start = ["/bin/sleep", "infinity"]
  }
}
`
)

// bootConfined boots nodes with a security module, and installs hanode on them.
func bootConfined(t *testing.T, module string, names ...string) (nodes []*Machine) {
	if !selected(t, module) {
		t.Skip(tier.NotSelected)
	}
	program := filepath.Join(t.TempDir(), "hanode")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "../../../cmd/hanode").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	n := New(t, Config{Slowdown: 6, Files: []string{program}, Packages: []string{"selinux-policy-default", "policycoreutils-python-utils", "auditd", "apparmor", "attr"}})
	for _, name := range names {
		m := n.Add(name, 1536)
		m.Security, nodes = module, append(nodes, m)
	}
	Boot(t, nodes...)
	for _, m := range nodes {
		m.Run(t, "install /mnt/hanode /usr/bin/hanode")
	}
	return nodes
}

func (m *Machine) await(t *testing.T, what, script string) {
	t.Helper()
	Await(t, patience, what, func() error { _, err := m.Try(patience, "sleep 0.3; "+script); return err })
	t.Log("done waiting for " + what)
}

// awaitDenial waits until verify has a finding of program.denials with all of the texts, and returns its output.
func awaitDenial(t *testing.T, m *Machine, service string, texts ...string) (out string) {
	t.Helper()
	Await(t, patience, "verify to explain the denial", func() error {
		out, _ = m.Try(patience, "hanode verify "+service)
		out = strings.Join(strings.Fields(out), " ")
		for _, text := range append(texts, "program.denials") {
			if !strings.Contains(out, text) {
				return fmt.Errorf("%q is missing from %s", text, out)
			}
		}
		return nil
	})
	t.Log(out)
	return out
}

// hasRows waits until the table has exactly these rows, and the server runs on m with the given confinement.
func hasRows(t *testing.T, m *Machine, rows, confinement string) {
	t.Helper()
	m.await(t, "the rows "+rows+" on "+m.Name, fmt.Sprintf(`test "$(%s "select string_agg(n::text, ',' order by n) from t")" = %s
		grep -aF '%s' /proc/$(head -n 1 %s/postmaster.pid)/attr/current`, sql, rows, confinement, pgData))
}

// TestPostgreSQLUnderSELinux runs PostgreSQL in postgresql_t with Debian's policy. The cluster has no witness, so the move is a switchover.
func TestPostgreSQLUnderSELinux(t *testing.T) {
	const domain = ":postgresql_t:"
	nodes := bootConfined(t, "selinux", "a", "b")
	a, b := nodes[0], nodes[1]
	for _, m := range nodes {
		// The disk with the kernel's modules has no labels.
		m.Run(t, "umount /usr/lib/modules; mount -o ro,context=system_u:object_r:modules_object_t:s0 /dev/vdb /usr/lib/modules; setenforce 1; test $(getenforce) = Enforcing")
	}
	a.Run(t, "hanode init --name a --advertise "+a.Address+" --cluster test --start --timeout 8m")
	a.Write(t, "ha.hcl", confinedCluster)
	token := regexp.MustCompile(`hn1-[\w-]+`).FindString(a.Run(t, "hanode apply --yes ha.hcl; hanode volume adopt --yes db/data --from "+pgData+"; hanode token create --role node"))
	b.Run(t, "rm -r "+pgData+"; hanode join --token "+token+" --name b --advertise "+b.Address+" --start --timeout 8m")
	a.Write(t, "ha.hcl", confinedCluster+fmt.Sprintf(confinedDB, `"a", "b"`))
	a.await(t, "the spec", "hanode apply --yes ha.hcl")

	a.await(t, "the first commit", sql+"'create table if not exists t as select 1 as n'")
	hasRows(t, a, "1", domain)
	a.await(t, "the bookmark", "hanode rewind mark db one")
	a.Run(t, sql+"'insert into t values (2)'")
	// A file in the standby's backing directory can have another label than on the active node.
	b.await(t, "a different label", "unshare -m sh -ec 'cd /var/lib/postgresql/15; umount -l .hanode-main; chcon -t var_lib_t .hanode-main/tree/PG_VERSION'")
	a.await(t, "identical replicas", "hanode volume verify db/data")
	a.await(t, "the switchover", "hanode switchover db --to b --yes")
	hasRows(t, b, "1,2", domain)
	b.Run(t, sql+"'insert into t values (3)'")
	b.Run(t, "hanode rewind to db one --yes")
	b.await(t, "the service to run on b", "pgrep -x postgres || hanode switchover db --to b --yes") // a rewind can start it on either node
	hasRows(t, b, "1", domain)
	b.Run(t, "hanode rewind restore db/data PG_VERSION one --to "+pgData+"/restored; rm -r "+pgData+"/restored")
	b.Run(t, "hanode service stop db --yes")

	// This is the negative control, and a known limit. The policy confines mke2fs, so it cannot format an image on a volume.
	a.Write(t, "img.hcl", confinedImage)
	a.Run(t, "cat img.hcl >>ha.hcl; hanode apply --yes ha.hcl || hanode volume status img")
	awaitDenial(t, a, "img", "SELinux denied mke2fs (fsadm_t)", "on /srv/pg/hanode-image.ext4.new in volume data (var_t)", "semanage fcontext")
}

// postgresProfile is needed because Debian has no AppArmor profile for PostgreSQL. It has no rule for the data directory.
const postgresProfile = `#include <tunables/global>
profile postgres ` + pgServer + ` {
  #include <abstractions/base>
  #include <abstractions/nameservice>
  #include <abstractions/openssl>
  /etc/postgresql/** r,
  /usr/lib/postgresql/** mr,
  /usr/share/postgresql/** r,
  /run/postgresql/** rwk,
  /dev/shm/{,PostgreSQL.*} rw,
  #include <local/postgres>
}
`

// TestPostgreSQLUnderAppArmor runs without auditd, so verify has to read the kernel log.
func TestPostgreSQLUnderAppArmor(t *testing.T) {
	const enforced = "postgres (enforce)"
	m := bootConfined(t, "apparmor", "a")[0]
	m.Write(t, "/etc/apparmor.d/postgres", postgresProfile)
	m.Write(t, "ha.hcl", confinedCluster+fmt.Sprintf(confinedDB, `"a"`))
	m.Run(t, `systemctl stop auditd; touch /etc/apparmor.d/local/postgres; apparmor_parser -r /etc/apparmor.d/postgres
		hanode init --name a --advertise `+m.Address+` --cluster test --start --timeout 8m
		hanode volume adopt --yes db/data --from `+pgData+`; hanode apply --yes ha.hcl || hanode volume status db`)
	const rule = `"` + pgData + `/{,**}" rwkl,`
	awaitDenial(t, m, "db", "AppArmor denied postgres (postgres)", "on "+pgData+"/", "in volume data", rule)
	t.Log(m.Run(t, "dmesg | grep DENIED | head"))

	m.Write(t, "/etc/apparmor.d/local/postgres", rule+"\n")
	m.Run(t, "apparmor_parser -r /etc/apparmor.d/postgres; hanode service restart db --yes || true")
	m.await(t, "the first commit", sql+"'create table if not exists t as select 1 as n'")
	m.await(t, "the bookmark", "hanode rewind mark db one")
	m.Run(t, sql+"'insert into t values (2)'; hanode service restart db --yes")
	hasRows(t, m, "1,2", enforced)
	m.Run(t, "hanode rewind to db one --yes")
	hasRows(t, m, "1", enforced)
	if out, _ := m.Try(patience, "hanode verify db"); strings.Contains(strings.Join(strings.Fields(out), " "), "in volume data") {
		t.Errorf("verify still reports the denial of the volume after a successful start:\n%s", out)
	}
	m.Run(t, "hanode drill run db || { hanode drill show db; dmesg | tail; exit 1; }")
}
