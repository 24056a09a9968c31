package machine

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
)

const contrib = "../../../contrib/"

// The role has its own copies, so that it can be copied into another repository.
func TestTheAnsibleRoleInstallsTheSameFilesAsThePackages(t *testing.T) {
	for own, source := range map[string]string{"hanode.service": "systemd/hanode.service", "hanode-witness.service": "systemd/hanode-witness.service", "needrestart.conf": "needrestart/hanode.conf"} {
		got, _ := os.ReadFile(contrib + "ansible/roles/hanode/files/" + own)
		if want, err := os.ReadFile(contrib + source); err != nil || !bytes.Equal(got, want) {
			t.Errorf("copy contrib/%s to contrib/ansible/roles/hanode/files/%s (%v)", source, own, err)
		}
	}
}

// controlNode runs the host's ansible-playbook on the machines' network.
type controlNode struct {
	t      *testing.T
	ns     *nstest.NS
	dir    string
	vars   map[string]any
	output strings.Builder // of all runs
}

func newControlNode(t *testing.T, names ...string) (*controlNode, []*Machine) {
	if os.Getenv("HANODE_ANSIBLE") == "" {
		t.Skip("runs Ansible against containers: make test-ansible")
	}
	for _, program := range []string{"ansible-playbook", "ssh", "dpkg-deb"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s (Debian: apt install ansible-core openssh-client)", program)
		}
	}
	bin := os.Getenv("HANODE_PROGRAMS")
	if bin == "" {
		bin = Build(t)
	}
	ms := StartWith(t, []string{"python3", "python3-apt"}, names...)
	c := &controlNode{t: t, ns: ms[0].Neighbour("10.77.0.200/24"), dir: t.TempDir(),
		vars: map[string]any{"hanode_cluster": "shop", "hanode_binary": filepath.Join(bin, "hanode"), "ansible_python_interpreter": "/usr/bin/python3"}}
	if err := os.CopyFS(filepath.Join(c.dir, "ansible"), os.DirFS(contrib+"ansible")); err != nil {
		t.Fatal(err)
	}
	c.write("key", ms[0].Sh("cat /root/.ssh/id_ecdsa"), 0o600)
	c.write("ansible.cfg", fmt.Sprintf("[defaults]\nhome=%[1]s\nlog_path=%[1]s/ansible.log\nprivate_key_file=%[1]s/key\nremote_user=root\ntimeout=20\n"+
		"[ssh_connection]\npipelining=True\ncontrol_path_dir=%[1]s\nssh_args=-F none -o ControlMaster=auto -o ControlPersist=10s -o UserKnownHostsFile=%[1]s/known -o StrictHostKeyChecking=accept-new\n", c.dir), 0o600)
	for _, m := range ms {
		m.Sh("systemctl disable --now nginx")
	}
	return c, ms
}

func (c *controlNode) write(name, text string, mode os.FileMode) string {
	path := filepath.Join(c.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		c.t.Fatal(err)
	}
	return path
}

func (c *controlNode) inventory(witness *Machine, nodes ...*Machine) {
	text := "[hanode_witnesses]\n"
	if witness != nil {
		text += fmt.Sprintf("%s ansible_host=%s\n", witness.Name, witness.Addr)
	}
	text += "[hanode_nodes]\n"
	for _, m := range nodes {
		text += fmt.Sprintf("%s ansible_host=%s\n", m.Name, m.Addr)
	}
	c.write("inventory", text, 0o644)
}

func (c *controlNode) run(args ...string) (string, error) {
	vars, _ := json.Marshal(c.vars)
	playbook := filepath.Join(c.dir, "ansible/site.yml")
	cmd := c.ns.Command("ansible-playbook", append([]string{"-i", filepath.Join(c.dir, "inventory"), "-e", "@" + c.write("vars.json", string(vars), 0o600), playbook}, args...)...)
	cmd.Env = append(os.Environ(), "ANSIBLE_CONFIG="+filepath.Join(c.dir, "ansible.cfg"), "LC_ALL=C.UTF-8", "PYTHONDONTWRITEBYTECODE=1")
	cmd.WaitDelay = time.Second
	began := time.Now()
	out, err := cmd.CombinedOutput()
	c.t.Logf("ansible-playbook %s: %v, %v", strings.Join(args, " "), time.Since(began).Round(time.Second), cmd.ProcessState)
	c.output.Write(out)
	if cmd.ProcessState != nil && cmd.ProcessState.Success() {
		err = nil // an SSH master may keep the pipe open
	}
	return string(out), err
}

var recapChanged = regexp.MustCompile(`(?m)^\S+ +: ok=\d+ +changed=[1-9]`)

// converges runs the playbook, which must succeed, and change something exactly if changes is set.
func (c *controlNode) converges(changes bool, args ...string) string {
	c.t.Helper()
	out, err := c.run(args...)
	if err != nil || recapChanged.MatchString(out) != changes {
		c.t.Fatalf("want success with changes=%v, got %v:\n%s", changes, err, out[max(0, len(out)-6000):])
	}
	return out
}

func (c *controlNode) refuses(message string, args ...string) {
	c.t.Helper()
	if out, err := c.run(args...); err == nil || !strings.Contains(out, message) {
		c.t.Fatalf("want a failure with %q, got %v:\n%s", message, err, out[max(0, len(out)-6000):])
	}
}

// deb packs the program and its unit.
func (c *controlNode) deb() string {
	for to, from := range map[string]string{"usr/bin/hanode": c.vars["hanode_binary"].(string), "usr/lib/systemd/system/hanode.service": contrib + "systemd/hanode.service"} {
		b, err := os.ReadFile(from)
		if err != nil {
			c.t.Fatal(err)
		}
		c.write("deb/"+to, string(b), 0o755)
	}
	c.write("deb/DEBIAN/control", "Package: hanode\nVersion: 0.1.0\nArchitecture: all\nMaintainer: test\nDescription: test\n", 0o644)
	path := filepath.Join(c.dir, "hanode.deb")
	if out, err := exec.Command("dpkg-deb", "-Znone", "--build", filepath.Join(c.dir, "deb"), path).CombinedOutput(); err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
	return path
}

func ansibleSpec(nodes, seconds string) string {
	return `cluster { profile = "wan" }
service "web" {
  nodes = [` + nodes + `]
  vip "10.77.0.50/24" {}
  process "app" {
    start = ["/bin/sleep", "` + seconds + `"]
    ready = "started"
    env   = { PASSWORD = "in-the-spec-$HOME" }
  }
}`
}

func joinToken(node *Machine, role string) string {
	return strings.TrimSpace(node.Await(time.Minute, "hanode token create --role "+role+" 2>/dev/null"))
}

const ansibleState = "hanode spec log --json; systemctl show -p MainPID hanode; pgrep -x sleep"

func TestAnsibleInstallsACluster(t *testing.T) {
	c, ms := newControlNode(t, "a", "b", "w")
	a, b, w := ms[0], ms[1], ms[2]
	c.inventory(w, a, b)
	c.vars["hanode_spec"], c.vars["hanode_wait_for_services"] = ansibleSpec(`"a", "b"`, "100000"), []string{"web"}

	c.converges(true, "--check")
	for _, m := range ms {
		m.Sh("! ls -d /usr/bin/hanode* 2>/dev/null && ! ls -d /var/lib/hanode* 2>/dev/null && ! ls /etc/systemd/system/hanode* 2>/dev/null")
	}

	// These wrappers record the arguments of every call, and the token on stdin.
	for m, program := range map[*Machine]string{b: "hanode", w: "hanode-witness"} {
		m.Copy(c.vars["hanode_binary"].(string), "/opt/"+program)
	}
	c.vars["hanode_binary"] = c.wrapper(a)
	c.converges(true, "-vvvv")
	a.Await(time.Minute, "hanode status | grep -q PROTECTED")
	log, _ := os.ReadFile(filepath.Join(c.dir, "ansible.log"))
	seen := c.output.String() + string(log)
	for _, m := range ms {
		m.Sh("systemctl is-enabled hanode || systemctl is-enabled hanode-witness")
		seen += m.Sh("journalctl --no-pager -a -o verbose; cat /root/arguments")
	}
	for _, m := range []*Machine{b, w} {
		if token := strings.TrimSpace(m.Sh("cat /root/token")); len(token) < 40 || strings.Contains(seen, token[len(token)-40:]) {
			t.Errorf("the token of %s is missing, or is in a log or in the arguments of a process", m.Name)
		}
	}
	if strings.Contains(seen, "in-the-spec") {
		t.Error("the text of the spec is in a log")
	}
	a.Sh(`hanode spec show | grep -F 'in-the-spec-$HOME'`)

	before := a.Sh(ansibleState)
	c.converges(false)
	c.converges(false, "--check")
	if after := a.Sh(ansibleState); after != before {
		t.Errorf("the second run changed the cluster:\n%s\n%s", before, after)
	}
}

// wrapper returns a program that records how it is called, and then runs the real one from /opt.
func (c *controlNode) wrapper(first *Machine) string {
	first.Copy(c.vars["hanode_binary"].(string), "/opt/hanode")
	return c.write("wrapper", `#!/bin/sh
echo "$@" >>/root/arguments
if [ "$1" = join ]; then tee /root/token | "/opt/${0##*/}" "$@"; else exec "/opt/${0##*/}" "$@"; fi
`, 0o755)
}

func TestAnsibleChangesTheSpec(t *testing.T) {
	c, ms := newControlNode(t, "a")
	a := ms[0]
	c.inventory(nil, a)
	c.vars["hanode_spec"], c.vars["hanode_wait_for_services"] = ansibleSpec(`"a"`, "100000"), []string{"web"}
	c.vars["hanode_wait_for"] = "active"
	c.converges(true)
	before := a.Sh(ansibleState)

	c.vars["hanode_spec"] = strings.Replace(ansibleSpec(`"a"`, "100000"), "/bin/sleep", "/bin/missing", 1)
	c.refuses("line 6 on a", "--check")
	c.vars["hanode_spec"] = ansibleSpec(`"a"`, "200000")
	c.refuses("it restarts service web")
	c.vars["hanode_allow_restart"] = true
	if out := c.converges(true, "--check", "--diff"); !strings.Contains(out, `+    start = ["/bin/sleep", "200000"]`) {
		t.Errorf("no diff of the spec:\n%s", out)
	}
	if after := a.Sh(ansibleState); after != before {
		t.Errorf("a refused or checked change had an effect:\n%s\n%s", before, after)
	}
	c.converges(true)
	a.Await(time.Minute, "pgrep -f '^/bin/sleep 200000'")

	c.vars["hanode_spec"], c.vars["hanode_wait_for_services"], c.vars["hanode_allow_restart"] = `cluster { profile = "wan" }`, []string{}, false
	c.refuses("does not contain the existing service web")
	c.vars["hanode_remove_services"] = []string{"web"}
	c.converges(true)
	c.converges(false)
}

func TestAnsibleResumesAnInterruptedRunAndAddsANode(t *testing.T) {
	c, ms := newControlNode(t, "a", "b", "c", "w")
	a, b, added, w := ms[0], ms[1], ms[2], ms[3]
	c.inventory(w, a, b)
	c.vars["hanode_spec"] = ansibleSpec(`"a", "b"`, "100000")

	// The first run fails after it has created the cluster, because the daemon does not start.
	a.Sh("ln -s /dev/null /etc/systemd/system/hanode.service")
	c.refuses("masked")
	a.Sh("test -e /var/lib/hanode/identity.json; rm /etc/systemd/system/hanode.service")
	a.Copy(contrib+"systemd/hanode.service", "/etc/systemd/system/hanode.service")
	a.Sh("systemctl daemon-reload; systemctl start hanode")
	// b is interrupted after the cluster has accepted it but before it has saved its identity, and w before its daemon starts.
	b.Sh("hanode join --name b --advertise " + b.Addr.String() + " --token " + joinToken(a, "node") + "; rm /var/lib/hanode/identity.json")
	w.Sh("hanode-witness join --name w --advertise " + w.Addr.String() + " --token " + joinToken(a, "witness"))
	c.converges(true)
	a.Sh("systemctl is-enabled hanode")
	a.Await(time.Minute, "hanode status | grep PROTECTED | grep -q 3/3")

	// The new node comes first in the inventory and is alone in the play, but must not create a second cluster.
	c.inventory(w, added, a, b)
	c.vars["hanode_package"], c.vars["hanode_spec"] = c.deb(), ansibleSpec(`"a", "b", "c"`, "100000")
	c.converges(true, "--check", "--limit", "c")
	added.Sh("test ! -e /usr/bin/hanode")
	c.converges(true, "--limit", "c")
	c.converges(false, "--limit", "c")
	added.Sh("dpkg -s hanode")
	added.Await(time.Minute, "hanode switchover web --to c --yes")
}

func TestAnsibleNeverCreatesASecondCluster(t *testing.T) {
	c, ms := newControlNode(t, "a", "b", "w")
	a, b, w := ms[0], ms[1], ms[2]
	c.inventory(w, a, b)
	// The cluster was created without Ansible.
	for m, program := range map[*Machine]string{a: "hanode", b: "hanode", w: "hanode-witness"} {
		m.Copy(c.vars["hanode_binary"].(string), "/usr/bin/"+program)
	}
	a.Sh("hanode init --cluster shop --name a --start --advertise " + a.Addr.String())
	b.Sh("hanode join --name b --start --advertise " + b.Addr.String() + " --token " + joinToken(a, "node"))
	w.Sh("hanode-witness join --name w --start --advertise " + w.Addr.String() + " --token " + joinToken(a, "witness"))
	a.Await(time.Minute, `hanode status | grep -q 3/3 && echo 'cluster { profile = "wan" }' | hanode apply --yes -`)

	a.Sh("systemctl disable --now hanode; rm -r /var/lib/hanode")
	b.Cut()
	c.refuses("does not create a cluster while one may already exist", "--limit", "a")
	b.Join()
	b.Await(time.Minute, "hanode status --json | grep -q '\"quorum\": *true'")
	c.refuses("add a to hanode_replace", "--limit", "a")
	a.Sh("test ! -e /var/lib/hanode")
	c.vars["hanode_replace"] = []string{"a"}
	c.converges(true, "--limit", "a")
	a.Await(time.Minute, "hanode status | grep -q 3/3")
}
