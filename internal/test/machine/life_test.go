package machine

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	membersPage   = "docs/guides/members.md"
	uninstallPage = "docs/guides/uninstall.md"

	// lifeWeb is the service web of the checklists. The long lease tolerates a busy host.
	lifeWeb = `cluster {
  profile = "wan"
}
service "web" {
  nodes = ["a", "b"]
  vip "10.0.0.50/24" {}
  process "nginx" {
    systemd = "nginx.service"
  }
  check "page" {
    http = "http://10.0.0.50/"
  }
}
`
	fetchPage = `bash -c 'exec 3<>/dev/tcp/$0/80; printf "GET / HTTP/1.0\r\n\r\n" >&3; tail -n 1 <&3' `
	psql      = "cd /; runuser -u postgres -- psql -qAt "
)

// create follows the quick start on a, which has the program at the given path.
func (s *shop) create(program string) (out string) {
	for _, line := range commands(section(s.t, "README.md", "Quick start"))[:3] {
		out += s.follow(strings.Replace(line, "./bin/hanode", program, 1))
	}
	for _, m := range []*Machine{s.a, s.b} {
		m.Sh("systemctl disable --now nginx; mkdir -p /srv/www; echo hello > /srv/www/index.html; sed -i 's,/var/www/html,/srv/www,' /etc/nginx/sites-available/default")
	}
	s.a.Write("/root/web.hcl", lifeWeb, 0o644)
	return out
}

// createWithFiles starts web, and a service db whose volume has one file.
func (s *shop) createWithFiles() {
	s.a.Copy(filepath.Join(Build(s.t), "hanode"), "/root/bin/hanode")
	s.create("./bin/hanode")
	s.a.Write("/root/db.hcl", `service "db" {
  nodes = ["a", "b"]
  volume "data" { path = "/srv/db" }
  process "idle" { start = ["/bin/sleep", "infinity"] }
}
`, 0o644)
	s.follow("a#  cat web.hcl db.hcl > shop.hcl; hanode apply shop.hcl && hanode wait web --for protected && hanode wait db --for protected", "a#  hanode member drain b && hanode member undrain b")
	s.a.Sh("echo precious > /srv/db/file")
}

// From the installation of one package to the removal of all, by the commands of the README and the manual.
func TestLifeOfAPackagedCluster(t *testing.T) {
	s := newShop(t)
	a, b, w := s.a, s.b, s.w
	isPackaged := func(m *Machine, name, version string) {
		t.Helper()
		s.expect(m, "dpkg-query -W -f '${Version} ${db:Status-Status} ' "+name+"; dpkg -S /usr/bin/"+name+"; systemctl show --value -p FragmentPath "+name+" | xargs realpath",
			version+" installed "+name+": /usr/bin/"+name+"\n/usr/lib/systemd/system/"+name+".service")
	}

	t.Log("installing")
	a.Copy(debOf(t, "0.1.0"), "/root/first.deb")
	a.Sh("apt-get install -y /root/first.deb; rm /root/first.deb")
	a.Sh("echo '# changed' >> /usr/lib/systemd/system/hanode-web.service")
	s.follow("a#  hanode init --name a --advertise 10.0.0.11 --cluster trial --start")
	if out := s.follow("a#  hanode node add b --ssh root@10.0.0.12 --plan | tr -s ' \\n' ' '"); !strings.Contains(out, "b gets only the program") || !strings.Contains(out, "hanode-web.service was changed") {
		t.Error("node add does not say why it cannot copy a changed package")
	}
	a.Sh("sed -i '$d' /usr/lib/systemd/system/hanode-web.service; systemctl stop hanode; hanode leave --wipe --yes")
	b.Sh(`printf '%s\n' 'printf "\033]0;b\007"' > /root/.bashrc`) // a login that sets the terminal's title
	s.create("hanode")
	isPackaged(b, "hanode", "0.1.0")
	isPackaged(w, "hanode-witness", "0.1.0")
	s.expect(b, "systemctl enable --now hanode-web 2>/dev/null; systemctl is-active hanode-web", "active")
	s.expect(a, "ls /tmp | grep hanode", "")

	readme := section(t, "README.md", "Replicating data")
	db := regexp.MustCompile("(?s)```hcl\n(.*?)```").FindStringSubmatch(readme)[1]
	a.Write("/root/db.hcl", strings.Replace(db, "  process ", "  rewind {}\n\n  process ", 1), 0o644)
	s.follow(commands(readme)...)
	for _, m := range []*Machine{a, b} {
		m.Sh("echo 'host all all 10.0.0.0/24 trust' >> /etc/postgresql/15/main/pg_hba.conf")
	}
	s.follow("a#  hanode switchover db --to b")
	b.Sh(psql + "-c 'create table t as select generate_series(1, 1000) n'")

	t.Log("upgrading")
	a.Copy(debOf(t, "0.1.1"), "/root/second.deb")
	s.follow("a#  apt install -y ./second.deb", "a#  hanode upgrade run --ssh")
	isPackaged(b, "hanode", "0.1.1")
	isPackaged(w, "hanode-witness", "0.1.1")

	t.Log("rebuilding b")
	rebuild := commands(section(t, membersPage, "Rebuilding a node"))
	s.follow(rebuild[:2]...)
	s.reinstall(b)
	s.follow(rebuild[2:]...)
	isPackaged(b, "hanode", "0.1.1")
	s.expect(w, fetchPage+"10.0.0.50", "hello")
	s.expect(a, psql+"-h 10.0.0.51 -c 'insert into t values (1001)' -c 'select count(*), max(n) from t'", "1001|1001")
	s.expect(b, "ip -o address | grep -c '10.0.0.5[01]/'", "2")

	t.Log("dissolving")
	out := s.follow(commands(section(t, uninstallPage, "Checklist"))...)
	const archive = "/var/lib/postgresql/15/.hanode-main.rewind"
	if !strings.Contains(out, archive) {
		t.Error("leave does not name the archive")
	}
	s.isClean(a, archive)
	s.isClean(b, archive)
	s.isClean(w, "/var/lib/hanode-witness")
	s.expect(w, "ls -A /var/lib/hanode-witness", "")
	s.expect(w, fetchPage+"10.0.0.11", "hello")
	for range 2 { // at once, and after a reboot
		a.Await(time.Minute, psql+"-c 'select 1'")
		s.expect(a, psql+"-c 'select count(*), max(n) from t'", "1001|1001")
		s.expect(a, "systemctl is-active nginx postgresql@15-main; stat -f -c %T /var/lib/postgresql/15/main", "active\nactive\next2/ext3")
		a.Die()
		a.Boot()
	}
	b.Sh("systemctl start postgresql@15-main")
	s.expect(b, psql+"-c 'select count(*) from t'", "1001")
}

// Each way of leaving a cluster that continues must unlock the node's units and mount points, and keep its replica.
func TestLifeOfANodeThatLeaves(t *testing.T) {
	for name, lines := range map[string][]string{
		"member remove":  commands(section(t, membersPage, "Removing a member")),
		"without a wipe": {"a#  hanode member remove b"},
		"leave":          {"b#  hanode leave --wipe"}, // systemd must not restart the daemon
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			s.createWithFiles()
			out := s.follow(lines...)
			s.b.Await(time.Minute, "systemctl is-active hanode | grep -Ex 'inactive|failed'")
			s.expect(s.b, "systemctl start nginx; systemctl is-active nginx; touch /srv/db/writable", "active")
			s.expect(s.b, "cat /srv/.hanode-db/tree/file; find /run/systemd/system -name '*hanode*'", "precious")
			if name != "without a wipe" {
				s.expect(s.b, "ls /var/lib | grep hanode", "")
				if !strings.Contains(out, "/srv/.hanode-db") {
					t.Error("leave does not name the replica")
				}
			} else {
				const remedy = "systemctl disable --now hanode && hanode leave --wipe"
				s.expect(s.b, "hanode status 2>&1 | grep -o 'b was removed from the cluster'", "b was removed from the cluster")
				s.refused(s.a, "hanode node add b --ssh root@10.0.0.12", remedy)
				s.follow("b#  "+remedy, "a#  hanode node add b --ssh root@10.0.0.12")
			}
			s.expect(s.w, fetchPage+"10.0.0.50", "hello")
		})
	}
}

// A node that has failed with its services is replaced on the data disk that it had.
func TestLifeContinuesOnAnOldDataDisk(t *testing.T) {
	s := newShop(t)
	s.createWithFiles()
	s.follow("a#  hanode switchover db --to b")
	s.b.Sh("systemctl disable hanode")
	s.b.Die()
	s.a.Await(2*time.Minute, "echo newer >> /srv/db/file")
	s.b.Boot()
	s.configure(s.b)
	s.b.Sh("rm -r /var/lib/hanode")
	rebuild := commands(section(t, membersPage, "Rebuilding a node"))
	s.follow(rebuild[slices.IndexFunc(rebuild, func(line string) bool { return strings.Contains(line, "node add") }):]...)
	s.expect(s.b, "cat /srv/db/file", "precious\nnewer")
}

// The steps in the wrong order are refused with advice that works. This cluster has no packages, and b has left before.
func TestLifeEndsDespiteMistakes(t *testing.T) {
	s := newShop(t)
	a := s.a
	s.createWithFiles()
	s.follow("b#  hanode leave --wipe", "b#  systemctl disable --now hanode")
	a.Await(time.Minute, "hanode member remove w --plan 2>&1 | tr -s ' \\n' ' ' | grep -q uninstall.md")
	s.refused(a, "hanode leave --wipe --force --yes", uninstallPage)

	a.Sh("systemctl stop hanode")
	s.refused(a, "hanode leave --wipe --force --yes", "may need this node for the service db")
	s.follow("w#  systemctl stop hanode-witness", "a#  systemctl start hanode; sleep 3; systemctl stop hanode") // without a quorum, it reads no spec
	s.refused(a, "hanode leave --wipe --discard db --yes", "its daemon is stopped")
	s.follow("w#  systemctl start hanode-witness", "a#  systemctl start hanode", "a#  hanode wait db --for active")

	checklist := commands(section(t, uninstallPage, "Checklist"))
	from := func(command string) int {
		return slices.IndexFunc(checklist, func(line string) bool { return strings.Contains(line, command) })
	}
	s.follow(checklist[from("service stop"):from("volume release")]...)
	s.follow("a#  systemctl stop hanode", "w#  systemctl disable --now hanode-witness", "w#  hanode-witness leave shop --wipe")
	s.refused(a, "hanode leave --wipe --force --yes", "hanode volume release db/data")
	s.follow("a#  systemctl start hanode", "a#  sleep 62; hanode recover --keep a --i-have-verified-off=w")
	a.Await(time.Minute, "hanode volume release db/data --yes")
	s.expect(a, "systemctl is-active hanode", "active") // recover has restarted the daemon in place
	s.follow("a#  systemctl disable --now hanode", "a#  hanode leave --wipe")
	s.follow(commands(section(t, uninstallPage, "Without packages"))...)
	s.isClean(a)
	s.isClean(s.b, "/srv/.hanode-db")
	s.isClean(s.w, "/var/lib/hanode-witness")
	s.expect(a, "cat /srv/db/file; systemctl start nginx; systemctl is-active nginx", "precious\nactive")
}

// A member whose package is purged without leaving keeps its keys and says so, and its units start again.
func TestLifeEndsWithAnEarlyPurge(t *testing.T) {
	s := newShop(t)
	s.a.Copy(debOf(t, "0.1.0"), "/root/first.deb")
	s.a.Sh("apt-get install -y /root/first.deb")
	s.w.Sh("mv /usr/bin/dpkg-query /root") // as on another distribution
	if out := s.create("hanode"); !strings.Contains(strings.Join(strings.Fields(out), " "), "w gets only the program") {
		t.Error("node add does not say that the witness gets no package")
	}
	out := s.follow("a#  hanode apply web.hcl && hanode wait web --for protected", "b#  systemctl stop hanode", "b#  apt purge -y hanode")
	if !strings.Contains(out, "keys and state remain in /var/lib/hanode") {
		t.Error("the package does not say what it leaves")
	}
	s.expect(s.b, "systemctl start nginx; systemctl is-active nginx; ls /var/lib/hanode/ca.key", "active\n/var/lib/hanode/ca.key")
}
