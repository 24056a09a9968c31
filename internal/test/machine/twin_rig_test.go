package machine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/vm"
)

// twinProgram is a program that runs both under hanode and on the twin.
type twinProgram struct {
	name, service string // of its example
	replaces      string // another example of the same program; the two have the same mishaps, and cannot share a host
	units         string // that Debian enables
	pidFile       string
	port          int
	configure     string // runs on each server, before the program starts
	populate      string // runs once next to the running program
	ask           func(d dialer, addr string, n int) error

	// These are set for each rig.
	vip, spec string
	start     time.Duration // on the twin, including crash recovery
}

var twinPostgres = twinProgram{name: "postgres", service: "db", units: "postgresql postgresql@15-main", port: 5432, ask: askPostgres,
	pidFile:   "/run/postgresql/15-main.pid",
	configure: "echo 'host all all 10.0.0.0/8 trust' >>/etc/postgresql/15/main/pg_hba.conf",
	// The table has free pages. Otherwise a full disk would stop whichever server happens to need a new one.
	populate: "pg -c 'create table kept with (vacuum_truncate = false) as select generate_series(1, 100000)::bigint as n' -c 'delete from kept' -c 'vacuum kept'"}

var twinPrograms = []twinProgram{
	twinPostgres,
	{name: "mariadb", service: "mariadb", units: "mariadb", port: 3306, ask: askMariaDB,
		pidFile:  "/run/mysqld/mysqld.pid",
		populate: "mariadb -e 'create database app; create table app.kept (n bigint); create user app; grant all on *.* to app'"},
	{name: "nginx", service: "nginx", units: "nginx", port: 80, ask: askWeb,
		pidFile: "/run/nginx.pid",
		configure: `cd /etc/ssl
			openssl req -x509 -newkey ed25519 -nodes -keyout web.key -out certs/valid.pem -subj /CN=web -addext subjectAltName=IP:$addr
			openssl x509 -in certs/valid.pem -key web.key -days -1 -out certs/expired.pem
			cp certs/valid.pem web.pem
			echo 'server { listen 443 ssl; ssl_certificate /etc/ssl/web.pem; ssl_certificate_key /etc/ssl/web.key; return 200; }' >/etc/nginx/conf.d/tls.conf`},
	{name: "redis", service: "redis", units: "redis-server", port: 6379, ask: askRedisWithPassword,
		pidFile:   "/run/redis/redis-server.pid",
		configure: "echo 'maxclients 100' >>/etc/redis/redis.conf"},
	twinPostgres.withExample("postgres-replication"),
}

func (p twinProgram) withExample(name string) twinProgram {
	p.name, p.replaces = name, p.name
	return p
}

// kind is the key of the program's scripts in a mishap.
func (p twinProgram) kind() string { return cmp.Or(p.replaces, p.name) }

// rigsFor divides the named programs into the groups that share a rig.
func rigsFor(names []string) [][]twinProgram {
	groups := [][]twinProgram{nil}
	for _, p := range twinPrograms {
		switch {
		case !slices.Contains(names, p.name):
		case p.replaces == "":
			groups[0] = append(groups[0], p)
		default:
			groups = append(groups, []twinProgram{p})
		}
	}
	return groups
}

func askRedisWithPassword(d dialer, addr string, n int) error {
	return askRedis(func(network, addr string) (net.Conn, error) {
		c, err := d(network, addr)
		if err == nil { // after a failed login, the request fails too
			// The padding needs a new block, so the effect of a full disk does not depend on where the log ends.
			fmt.Fprintf(c, "AUTH secret\r\nSET padding %04096d\r\n", n)
			io.CopyN(io.Discard, c, int64(len("+OK\r\n+OK\r\n")))
		}
		return c, err
	}, addr, n)
}

// unit returns the twin's systemd unit, which has the command, user and stop signal of the example.
func (p *twinProgram) unit(t *testing.T) string {
	value := func(key string, to any) {
		if m := regexp.MustCompile(`(?ms)^  process .*?^ +` + key + ` += (\[.*?\]|".*?")`).FindStringSubmatch(p.spec); m != nil {
			require(t, json.Unmarshal([]byte(m[1]), to))
		}
	}
	command, user, signal := []string{}, "root", "TERM"
	value("start", &command)
	value("user", &user)
	value("stop_signal", &signal)
	return fmt.Sprintf("[Service]\nExecStartPre=+install -d -o %s %s\nExecStart=%s\nUser=%[1]s\nKillSignal=SIG%[4]s\nKillMode=mixed\n"+
		"Restart=on-failure\n[Install]\nWantedBy=multi-user.target\n",
		user, filepath.Dir(p.pidFile), strings.Trim(fmt.Sprintf("%q", command), "[]"), signal)
}

// layout is a kind of rig.
type layout string

const (
	withWitness layout = "containers"
	twoNodes    layout = "two-nodes"
	ownKernels  layout = "vms" // for mishaps that change the state of a kernel, or need its cgroup controllers
)

// twinHost is a container or a virtual machine.
type twinHost struct {
	name, addr string
	container  *Machine
	try        func(script string) (string, error)
}

// twinRig is a cluster, the single server that is its twin, and the network namespace of their clients.
type twinRig struct {
	twin, a, b *twinHost
	witnesses  []*twinHost
	programs   []*twinProgram
	clients    *nstest.NS
	second     time.Duration // one second on the hosts' clocks, which are slow under emulation
	settings   string        // the spec's cluster block
}

func require(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func concurrently[T any](all []T, f func(T) error) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, v := range all {
		wg.Go(func() { errs[i] = f(v) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// retry calls f until it succeeds, for up to the given number of seconds.
func (r *twinRig) retry(seconds int, f func() error) error {
	for deadline := time.Now().Add(time.Duration(seconds) * r.second); ; time.Sleep(r.second / 10) {
		if err := f(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// address is where clients find p on the side that h belongs to.
func (r *twinRig) address(h *twinHost, p *twinProgram) string {
	if h == r.twin {
		return h.addr
	}
	return p.vip
}

// sh runs a script with mishapShell's functions. Unless p is nil, variables describe that program.
func (r *twinRig) sh(h *twinHost, p *twinProgram, script string) error {
	if script == "" {
		return nil
	}
	vars := fmt.Sprintf("export SYSTEMCTL_SKIP_SYSV=1 host=%s self=%s", h.name, h.addr)
	if p != nil {
		vars += fmt.Sprintf(" name=%s service=%s pidfile=%s port=%d addr=%s", p.name, p.service, p.pidFile, p.port, r.address(h, p))
	}
	if out, err := h.try(vars + mishapShell + script); err != nil {
		return fmt.Errorf("%s# %s: %w\n%s", h.name, script, cmp.Or(errors.Unwrap(err), err), out)
	}
	return nil
}

func writeScript(path, text string) string { return "cat >" + path + " <<'END'\n" + text + "\nEND\n" }

// bootContainers gives each host two disks. One has /var/lib, and the other has the rest and hanode's state directory.
func (r *twinRig) bootContainers(t *testing.T, bin string, names []string) (hosts []*twinHost) {
	ms := create(t, Bookworm, []string{"postgresql", "mariadb-server", "redis-server", "logrotate"}, names...)
	for _, m := range ms {
		require(t, exec.Command("mkfs.ext4", "-q", "-E", "lazy_journal_init=1", filepath.Join(m.dir, "root.img"), "2G").Run())
	}
	bootAll(t, ms)
	for _, m := range ms {
		m.Copy(bin+"/hanode", "/mnt/hanode")
		m.Copy(bin+"/witness", "/mnt/witness")
		m.Sh(`for d in hanode hanode-witness; do mkdir -m 700 /var/$d /var/lib/$d; echo "/var/$d /var/lib/$d none bind" >>/etc/fstab; done; mount -a`)
		hosts = append(hosts, &twinHost{m.Name, m.Addr.String(), m, func(script string) (string, error) { return m.Try("bash", "-ec", script) }})
	}
	r.clients, r.second = ms[0].Neighbour("10.77.0.90/24"), time.Second
	return hosts
}

func (r *twinRig) bootVMs(t *testing.T, bin string, names []string) (hosts []*twinHost) {
	slowdown, err := strconv.Atoi(cmp.Or(os.Getenv("HANODE_VMS_SLOWDOWN"), "10"))
	require(t, err)
	n := vm.New(t, vm.Config{Packages: []string{"mariadb-server", "redis-server", "nginx-light"},
		Files: []string{bin + "/hanode", bin + "/witness"}, Slowdown: slowdown})
	var ms []*vm.Machine
	for _, name := range names {
		m := n.Add(name, 1024)
		ms = append(ms, m)
		hosts = append(hosts, &twinHost{name, m.Address, nil, func(script string) (string, error) { return m.Try(10*time.Minute, script) }})
	}
	vm.Boot(t, ms...)
	r.clients, r.second = n.Client, time.Duration(n.Slowdown)*time.Second
	if n.Slowdown > 1 {
		r.settings = "cluster { profile = \"wan\" }\n" // the default heartbeats saturate an emulated CPU
	}
	return hosts
}

// newTwinRig follows the examples that the hanode in bin prints, and returns when both sides serve.
func newTwinRig(t *testing.T, l layout, bin string, programs []twinProgram) *twinRig {
	r := &twinRig{}
	boot, names := r.bootContainers, []string{"twin", "a", "b", "w"}
	switch l {
	case twoNodes:
		names = names[:3]
	case ownKernels:
		boot = r.bootVMs
	}
	hosts := boot(t, bin, names)
	r.twin, r.a, r.b, r.witnesses = hosts[0], hosts[1], hosts[2], hosts[3:]
	disable := "systemctl disable --now"
	for i, p := range twinPrograms {
		disable += " " + p.units
		if slices.ContainsFunc(programs, func(q twinProgram) bool { return q.name == p.name }) {
			p.vip = strings.TrimRight(r.a.addr, "0123456789") + strconv.Itoa(51+i)
			spec, err := exec.Command(bin+"/hanode", "spec", "example", p.name, "--vip", p.vip+"/24").Output()
			require(t, err)
			p.spec = string(spec)
			r.programs = append(r.programs, &p)
		}
	}
	require(t, concurrently(hosts, func(h *twinHost) error { return r.sh(h, nil, disable) }))
	for _, p := range r.programs {
		require(t, concurrently(hosts[:3], func(h *twinHost) error { return r.sh(h, p, p.steps(examples.Each)+p.configure) }))
		require(t, r.sh(r.twin, p, writeScript("/etc/systemd/system/twin-$name.service", p.unit(t))+"systemctl enable --now --no-reload twin-$name"))
	}
	t.Log("the hosts are configured")
	r.formCluster(t)
	for _, p := range r.programs {
		require(t, errors.Join(r.sh(r.b, p, p.steps(examples.Others)), r.sh(r.a, p, p.steps(examples.First))))
	}
	require(t, r.apply(nil, ""))
	t.Log("the spec is applied")
	for _, p := range r.programs {
		require(t, r.retry(60, func() error { return r.sh(r.twin, p, p.populate) }))
		require(t, r.retry(60, func() error { return r.sh(r.active(p), p, p.populate) }))
	}
	require(t, r.reset())
	require(t, concurrently(r.programs, r.measureStart))
	return r
}

// steps returns the commands that the example lists for one place. The packages are already installed and disabled.
func (p *twinProgram) steps(on examples.Place) (script string) {
	for _, s := range (&examples.Example{Text: p.spec}).Steps() {
		if s.On == on && !strings.HasPrefix(s.Line, "apt ") && !strings.HasPrefix(s.Line, "systemctl disable") {
			script += strings.Replace(s.Line, "volume adopt", "volume adopt --yes", 1) + "\n"
		}
	}
	return script
}

func (r *twinRig) formCluster(t *testing.T) {
	const flags = " --name $host --advertise $self --start --timeout 2m"
	require(t, r.sh(r.a, nil, "/mnt/hanode init --cluster twin"+flags))
	if r.settings != "" {
		require(t, r.applyText(r.settings))
	}
	join := func(h *twinHost, program, role string) {
		out, err := r.a.try("hanode token create --role " + role)
		require(t, err)
		require(t, r.sh(h, nil, program+" join --token "+regexp.MustCompile(`hn1-[\w-]+`).FindString(out)+flags))
	}
	join(r.b, "/mnt/hanode", "node")
	for _, w := range r.witnesses {
		join(w, "/mnt/witness", "witness")
	}
}

// apply applies the examples, with an additional check for the given programs.
func (r *twinRig) apply(checked []*twinProgram, check string) error {
	text := r.settings
	for _, p := range r.programs {
		text += p.spec
		if slices.Contains(checked, p) {
			text = fmt.Sprintf("%s  check \"added\" { %s }\n}\n", text[:strings.LastIndex(text, "}")], strings.ReplaceAll(check, "$addr", p.vip))
		}
	}
	return r.applyText(text)
}

func (r *twinRig) applyText(text string) error {
	return r.retry(30, func() error { return r.sh(r.a, nil, writeScript("twin.hcl", text)+"hanode apply --yes twin.hcl") })
}

// measureStart kills the twin's program and waits for the next answer.
func (r *twinRig) measureStart(p *twinProgram) error {
	if err := r.sh(r.twin, p, "kill -KILL $(<$pidfile) $(pgrep -P $(<$pidfile)) || true"); err != nil { // a child may have exited
		return err
	}
	began := time.Now()
	err := r.awaitAnswer(r.twin, p)
	p.start = time.Since(began)
	return err
}

func (r *twinRig) awaitAnswer(h *twinHost, p *twinProgram) error {
	return r.retry(60, func() error { return p.ask(r.dial, r.address(h, p), nextNumber()) })
}

func (r *twinRig) dial(network, addr string) (conn net.Conn, err error) {
	err = r.clients.Do(func() error {
		conn, err = net.DialTimeout(network, addr, r.second/2)
		return err
	})
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(r.second))
	}
	return conn, err
}

// active returns the node that has the virtual IP of p.
func (r *twinRig) active(p *twinProgram) *twinHost {
	if r.sh(r.b, p, "has $addr") == nil {
		return r.b
	}
	return r.a
}

// reset does an operator's work between two mishaps. It clears all counters, and gathers the services on one node.
func (r *twinRig) reset() error {
	home, wait := r.active(r.programs[0]), "hanode wait $service --for in-sync --timeout 20s"
	if len(r.witnesses) == 0 {
		home = r.b // the harder case, because a created the cluster
	}
	return concurrently(r.programs, func(p *twinProgram) error {
		err := r.retry(60, func() error {
			return errors.Join(r.sh(r.twin, p, "systemctl reset-failed; systemctl start twin-$name"),
				r.sh(home, p, "hanode service clear $service --yes --timeout 20s; "+wait+
					"; has $addr || { hanode switchover $service --yes --skip-verify; "+wait+"; has $addr; }"))
		})
		if err != nil {
			return err
		}
		return errors.Join(r.awaitAnswer(r.twin, p), r.awaitAnswer(home, p))
	})
}
