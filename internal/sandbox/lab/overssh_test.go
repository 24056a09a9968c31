package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// opensDoor starts the sshd of OpenSSH on a machine. It lets in who has the key in root's home on a.
const opensDoor = `set -e
getent passwd sshd >/dev/null || useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
usermod -p '*' root
install -d -m 755 /run/sshd; install -d -m 700 /root/.ssh
rm -f /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
printf 'Port 22\nHostKey /etc/ssh/ssh_host_ed25519_key\nUsePAM no\nPasswordAuthentication no\nPidFile none\n' > /etc/ssh/sshd_config
/usr/sbin/sshd -f /etc/ssh/sshd_config </dev/null >/dev/null 2>&1 3>&- 4>&- 5>&- 6>&-
`

// hasSSH says whether readers of a page can use ssh here.
func hasSSH() bool {
	_, client := exec.LookPath("ssh")
	_, server := os.Stat("/usr/sbin/sshd")
	return client == nil && server == nil
}

// sshOffice has three bare machines; from a one reaches b and w by ssh, and has never done so.
func sshOffice(t *testing.T, within time.Duration) *office {
	t.Helper()
	if !hasSSH() {
		t.Skip("needs openssh-client and openssh-server")
	}
	alongside(t)
	ctx, cancel := context.WithTimeout(t.Context(), within)
	t.Cleanup(cancel)
	o := openOffice(t, ctx, programs(t))
	o.hasDoors()
	return o
}

// hasDoors starts sshd on b and w, and gives a a key.
func (o *office) hasDoors() {
	o.Helper()
	o.must(nodeA, "install -d -m 700 /root/.ssh; cd /root/.ssh; [ -e id_ed25519 ] || ssh-keygen -q -t ed25519 -N '' -f id_ed25519; rm -f known_hosts")
	for _, h := range []string{nodeB, witnessHost} {
		o.must(h, opensDoor)
	}
}

// opensDoors has a reach b and w by ssh, as if somebody had used it before.
func (o *office) opensDoors() {
	o.Helper()
	o.hasDoors()
	o.lets(nodeB)
	o.lets(witnessHost)
}

// packs makes a package of Debian, with a program that calls itself 0.2.0, in root's home on a.
func (o *office) packs(name, program string) {
	o.Helper()
	must(o.T, copyFile(calledOtherwise(o.T, filepath.Join(programs(o.T), program)), o.at(nodeA, "/root/next")))
	o.must(nodeA, `set -e; rm -rf /root/pack; mkdir -p /root/pack/DEBIAN /root/pack/usr/bin; mv /root/next /root/pack/usr/bin/`+name+`
printf 'Package: `+name+`\nVersion: 0.2.0\nArchitecture: %s\nMaintainer: x\nDescription: x\n' "$(dpkg --print-architecture)" > /root/pack/DEBIAN/control
dpkg-deb -Znone --build /root/pack /root/`+name+`_0.2.0_amd64.deb; rm -r /root/pack`)
}

// must runs what is no part of a document.
func (o *office) must(host, script string) string {
	o.Helper()
	out, exit := o.sh(host, script)
	if exit != 0 {
		o.Fatalf("on %s, %s: exit status %d\n%s", host, script, exit, out)
	}
	return out
}

// lets gives a the key of a machine, and the machine that of a.
func (o *office) lets(host string) {
	o.Helper()
	key := strings.TrimSpace(o.must(nodeA, "cat /root/.ssh/id_ed25519.pub"))
	o.must(host, "echo '"+key+"' >> /root/.ssh/authorized_keys && chmod 600 /root/.ssh/authorized_keys")
	o.must(nodeA, "echo '"+addressOf[host]+" "+strings.TrimSpace(o.must(host, "cut -d' ' -f1,2 /etc/ssh/ssh_host_ed25519_key.pub"))+"' >> /root/.ssh/known_hosts")
}

var addressOf = map[string]string{nodeA: "10.0.0.11", nodeB: "10.0.0.12", witnessHost: "10.0.0.13"}

// TestWhatStandsInTheWayIsSaidBeforeAnythingIsChanged has a newcomer's machine in every state that people bring, and then a join that breaks off and goes on.
func TestWhatStandsInTheWayIsSaidBeforeAnythingIsChanged(t *testing.T) {
	o := sshOffice(t, 3*time.Minute)
	o.must(nodeA, "bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --start")
	add := func(more string, words ...string) {
		t.Helper()
		line := "hanode node add b --ssh root@10.0.0.12 " + more
		out, exit := o.sh(nodeA, line)
		if exit != 3 {
			t.Errorf("%s: exit status %d, want 3\n%s", line, exit, out)
		}
		said := strings.Join(strings.Fields(out), " ")
		for _, w := range append(words, "b was not added", "nothing was changed") {
			if !strings.Contains(said, w) {
				t.Errorf("%s does not say %q:\n%s", line, w, out)
			}
		}
	}
	add("", "the host key is unknown", "do: run ssh root@10.0.0.12 true")
	o.lets(nodeB)
	o.must(nodeB, "mv /root/.ssh/authorized_keys /root/.ssh/away")
	add("", "SSH public key authentication failed", "do: ssh-copy-id root@10.0.0.12")
	o.must(nodeB, "mv /root/.ssh/away /root/.ssh/authorized_keys")

	// A program of 32 bits' word for its machine, from a second sshd.
	o.must(nodeB, "setarch linux32 /usr/sbin/sshd -f /etc/ssh/sshd_config -p 2222 </dev/null >/dev/null 2>&1 3>&- 4>&- 5>&- 6>&-")
	o.must(nodeA, "sed 's/^10.0.0.12/[10.0.0.12]:2222/' /root/.ssh/known_hosts > /run/more; cat /run/more >> /root/.ssh/known_hosts")
	add("--ssh ssh://root@10.0.0.12:2222", "architecture is i686, but the binary was built for amd64")

	for _, c := range []struct{ name, before, after, more, words string }{
		{"no systemd", "mv /run/systemd/system /run/systemd/away", "mv /run/systemd/away /run/systemd/system", "", "the machine is not running systemd"},
		{"a full disk", "mount -t tmpfs -o size=8m tmpfs /var/lib", "umount -l /var/lib", "", "not enough disk space: 8 MiB free in /var/lib"},
		{"a member of another cluster", "/root/bin/hanode init --name x --advertise 10.0.0.12 --cluster other", "rm -r /var/lib/hanode", "", "the machine is already node x of cluster other"},
		{"what is left of a member", "mkdir -p /var/lib/hanode/raft; touch /var/lib/hanode/raft/raft.db", "rm -r /var/lib/hanode", "", "leftover state from a member whose identity file is missing"},
		{"the port is taken", "python3 -m http.server 7400 </dev/null >/dev/null 2>&1 3>&- 4>&- 5>&- 6>&- & echo $! > /run/taker; until ss -Hltn sport = :7400 | grep -q .; do sleep 0.1; done", "kill -9 $(cat /run/taker); while ss -Hltn sport = :7400 | grep -q .; do sleep 0.1; done", "", "port 7400 (tcp) is already in use"},
		{"an address that it has not", ":", ":", "--advertise 10.0.0.99", "the machine does not have the address 10.0.0.99"},
	} {
		t.Log(c.name)
		o.must(nodeB, c.before)
		add(c.more, c.words)
		o.must(nodeB, c.after)
		if left := o.must(nodeB, "ls -A /usr/bin /var/lib /etc/systemd/system | grep -i hanode || :"); left != "" {
			t.Errorf("%s: this is left on b:\n%s", c.name, left)
		}
	}

	must(t, o.world.Drop(o.ctx, world.Rule{From: nodeA, To: nodeB, Link: world.AllLinks, Port: 7400}))
	add("", "this node cannot reach 10.0.0.12:7400", "open TCP and UDP port 7400")
	must(t, o.world.Heal(o.ctx))

	// Words of a user go through two shells, and stay what they are.
	const site = `east 'wing' "2" $(touch /tmp/read) -x`
	line := "hanode node add b --ssh root@10.0.0.12 --site " + "'" + strings.ReplaceAll(site, "'", `'\''`) + "'"
	if out, exit := o.sh(nodeA, "hanode node add b --ssh -oProxyCommand=x"); exit != 2 || !strings.Contains(out, "invalid SSH destination") {
		t.Errorf("an option in the place of a machine: %d %s", exit, out)
	}

	o.must(nodeB, "ln -s /nowhere/hanode.service /etc/systemd/system/hanode.service")
	out, exit := o.sh(nodeA, line)
	if said := strings.Join(strings.Fields(out), " "); exit != 1 || !strings.Contains(said, "b joined the cluster, but its daemon was not started") || !strings.Contains(said, "hanode member remove b") {
		t.Fatalf("a unit that cannot be written: %d\n%s", exit, out)
	}
	o.must(nodeB, "rm /etc/systemd/system/hanode.service")
	if out := o.types(nodeA, line); !strings.Contains(out, "b is now a node of cluster shop") {
		t.Error(out)
	}
	if out := o.must(nodeA, "hanode member list --json"); !strings.Contains(out, `"site":"east 'wing' \"2\" $(touch /tmp/read) -x"`) {
		t.Errorf("the site has become another one:\n%s", out)
	}
	o.must(nodeB, "systemctl stop hanode; rm -r /var/lib/hanode")
	o.sees(nodeA, "hanode status", " unreachable ", 20*time.Second)
	add("", "a member named b already exists on another machine", "add --replace")
	if out := o.types(nodeA, "hanode node add b --ssh root@10.0.0.12 --replace"); !strings.Contains(out, "b is now a node of cluster shop") {
		t.Error(out)
	}
	if left := o.must(nodeB, "ls -A /usr/bin | grep -i hanode; ls -A /tmp /root/.ssh"); left != "hanode\n/root/.ssh:\nauthorized_keys\n\n/tmp:\n" {
		t.Errorf("more is left on b than the installation:\n%s", left)
	}
}
