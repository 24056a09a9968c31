package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/demoapp"
	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
	"github.com/hanode/hanode/internal/test/tier"
)

// lane is one service with a network of its own, so that what happens to it happens to nobody else.
type lane struct {
	name  string
	kind  string // what happens to one of a kind may happen to any of them
	keys  string // of its service block
	start string // keys of its process
	args  string // of its program
	alone string // its on_failure: restarts

	link, port int
	vip        string
}

const (
	networkLane = "net"   // nothing but an address and a program
	programLane = "app"   // its program has trouble
	startLane   = "job"   // runs as a user of its own, and its program starts badly
	checkLane   = "quiz"  // is asked by a program, and has a hook
	volumeLane  = "files" // writes each answer into a volume before it gives it
	diskLane    = "disk"  // the same, where the disks have trouble
)

// lanes are two of each kind, so that the table takes half the time.
func lanes() (all []lane) {
	for _, l := range kinds() {
		l.kind = l.name
		all = append(all, l)
		l.name += "2"
		all = append(all, l)
	}
	for i := range all {
		l := &all[i]
		l.keys, l.start, l.args = l.here(l.keys), l.here(l.start), l.here(l.args)
	}
	return all
}

func kinds() []lane {
	volume := func(backing string) string {
		return "  volume \"data\" {\n    path         = \"$srv/data\"\n    journal_size = \"16MiB\"\n" + backing + "  }\n"
	}
	const args = " --log $srv/data/answers"
	return []lane{
		{name: networkLane},
		{name: programLane, alone: "1"},
		{name: startLane, start: "    user = \"$user\"\n    dir = \"$srv/home\"\n"},
		{name: checkLane, keys: `  check "question" {
    exec    = ["$srv/question"]
    every   = "300ms"
    timeout = "700ms"
  }
  hook "before" {
    at      = "before-start"
    exec    = ["$srv/hook"]
    timeout = "1s"
  }
`},
		{name: volumeLane, keys: volume(""), args: args},
		{name: diskLane, keys: volume("    backing      = \"$disk/copy\"\n"), args: args},
	}
}

// concerns says that an alarm is about this service, its address or its network.
func (l *lane) concerns(a api.Alarm) bool {
	for _, word := range []string{l.vip, l.nicName(), l.here("$srv/"), l.here("$disk/")} {
		if strings.Contains(a.Object+" "+a.Text, word) {
			return true
		}
	}
	return a.Object == l.name || strings.HasPrefix(a.Object, l.name+"/")
}

// here puts what belongs to this service into a line.
func (l *lane) here(text string) string {
	return strings.NewReplacer("$srv", "/srv/"+l.name, "$nic", l.nicName(), "$port", strconv.Itoa(l.port), "$mac", mac(witnessHost, l.link), "$user", "of-"+l.name, "$disk", "/srv/small-"+l.name).Replace(text)
}

func (l *lane) nicName() string { return fmt.Sprintf("eth%d", l.link) }

// other is a second name for that interface.
func (l *lane) other() string { return fmt.Sprintf("lan%d", l.link) }

func (l *lane) nic(host string) world.Nic {
	return world.Nic{Link: l.link, Prefix: fmt.Sprintf("10.%d.0.%d/24", 77+l.link, hostNumbers[host]), MAC: mac(host, l.link)}
}

func (l *lane) spec() string {
	restarts := "0"
	if l.alone != "" {
		restarts = l.alone
	}
	return fmt.Sprintf(`
service %[1]q {
  nodes = ["a", "b"]

  vip "%[2]s/24" {}
%[3]s
  process "program" {
    start         = ["/srv/%[1]s/run"]
    start_timeout = "4s"
    stop_timeout  = "1500ms"
%[4]s  }

  check "port" {
    tcp     = "127.0.0.1:%[5]d"
    every   = "300ms"
    timeout = "500ms"
  }

  on_failure {
    restarts = %[6]s
    within   = "5s"
    backoff  = "200ms"
  }
}
`, l.name, l.vip, l.keys, l.start, l.port, restarts)
}

// field is the cluster on which mishaps happen.
type field struct {
	*session
	lanes []lane
	eyes  *eyes
	end   context.CancelFunc
	seen  chan struct{}
	crowd *storm // knows the processes of each host
	self  string
}

func (f *field) lane(name string) *lane {
	for i := range f.lanes {
		if f.lanes[i].name == name {
			return &f.lanes[i]
		}
	}
	panic("no service " + name)
}

func openField(t *testing.T, ctx context.Context) *field {
	t.Helper()
	dir := programs(t)
	f := &field{session: &session{cfg: Config{Self: testSelf(t), Profile: "normal"}}, lanes: lanes()}
	var err error
	f.bed, err = newBed(ctx, f.cfg.Self, "", false, nil)
	must(t, err)
	t.Cleanup(func() {
		if err := f.session.close(); err != nil {
			t.Errorf("close the lab: %v", err)
		}
	})
	f.crowd = &storm{session: f.session}
	f.prod = &product{bed: f.bed, hanode: filepath.Join(f.bed.world.Dir(), "hanode"), witness: filepath.Join(dir, "witness"), profile: "normal", slowDisks: true, maxFailovers: 3}
	f.prod.around = func(string) []string { return []string{"/bin/sh", "-c", `exec "$0" "$@" >/run/log 2>&1`} }
	f.self = filepath.Join(f.bed.world.Dir(), "program") // where every user reaches it
	must(t, errors.Join(copyProgram(f.cfg.Self[0], f.self), copyProgram(filepath.Join(dir, "hanode"), f.prod.hanode)))
	for i := range f.lanes {
		l := &f.lanes[i]
		l.link, err = f.bed.world.AddLink(ctx)
		must(t, err)
		l.port, l.vip = 9000+l.link, fmt.Sprintf("10.%d.0.100", 77+l.link)
		for _, host := range []string{nodeA, nodeB, client} {
			must(t, f.bed.world.Host(host).AddNic(ctx, l.nic(host)))
		}
		f.prod.more += l.spec()
	}
	for _, host := range members {
		must(t, f.furnish(ctx, host))
	}
	if err := f.prod.setup(ctx); err != nil {
		t.Fatalf("%v\n%s", err, f.bed.world.Host(nodeA).Tail("daemon", 8000))
	}
	for i := range f.lanes {
		l := &f.lanes[i]
		must(t, f.bed.startSelf(ctx, client, "probe-"+l.name, probe.Command, "-name", l.name, "-target", fmt.Sprintf("%s:%d", l.vip, l.port), "-sink", f.bed.sink, "-every", "100ms"))
	}
	f.eyes = openEyes(f)
	looking, end := context.WithCancel(context.WithoutCancel(ctx))
	f.end, f.seen = end, make(chan struct{})
	go func() { defer close(f.seen); f.eyes.run(looking) }()
	return f
}

func (f *field) close(t *testing.T) {
	f.end()
	<-f.seen
	if t.Failed() {
		for _, host := range members {
			t.Logf("the log of %s ends with:\n%s", host, f.bed.world.Host(host).Tail("daemon", 4000))
		}
	}
	f.keepLogs(t)
}

// logsVariable names a directory for the logs of all members as they are when something is wrong.
const logsVariable = "HANODE_MISHAPS_LOGS"

func (f *field) keepLogs(t *testing.T) {
	dir := os.Getenv(logsVariable)
	if dir == "" {
		return
	}
	for _, host := range members {
		if err := copyFiles(filepath.Join(f.bed.world.Host(host).Dir(), "log"), filepath.Join(dir, host)); err != nil {
			t.Log(err)
		}
	}
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// furnish puts on a node what a machine has after its boot: users, disks, programs.
func (f *field) furnish(ctx context.Context, host string) error {
	h := f.bed.world.Host(host)
	if err := f.reader(ctx, host); err != nil || host == witnessHost {
		return err
	}
	if err := f.orderly(host); err != nil {
		return err
	}
	var users, groups string
	for i := range f.lanes {
		users += f.lanes[i].here(fmt.Sprintf("$user:x:%[1]d:%[1]d::/:/bin/sh\n", 4242+i))
		groups += f.lanes[i].here(fmt.Sprintf("$user:x:%d:\n", 4242+i))
	}
	_, err := f.shell(ctx, host, `
{ cat /etc/passwd; printf '%s'; } > /run/passwd; { cat /etc/group; printf '%s'; } > /run/group
mount --bind /run/passwd /etc/passwd; mount --bind /run/group /etc/group`, users, groups)
	for i := range f.lanes {
		if l := &f.lanes[i]; err == nil && l.kind == diskLane {
			_, err = f.shell(ctx, host, "img=%s\n%s", l.image(h), l.here(`n=0
while losetup -n -O BACK-FILE | grep -qF $img; do n=$((n+1)); [ $n -lt 200 ]; sleep 0.1; done
[ -e $img ] || { truncate -s 120M $img; mkfs.ext4 -q -m 0 -N 400 -F $img; }
mkdir -p $disk; mount -o loop $img $disk`))
		}
	}
	return err
}

// image is the file that is the small disk of a service on a host.
func (l *lane) image(h *world.Host) string { return filepath.Join(h.Dir(), "small-"+l.name+".img") }

// reader starts who reads what the daemon of a host logs, as journald does.
func (f *field) reader(ctx context.Context, host string) error {
	if _, err := f.shell(ctx, host, "[ -p /run/log ] || mkfifo /run/log"); err != nil {
		return err
	}
	h := f.bed.world.Host(host)
	_, err := h.Spawn(ctx, world.Cmd{Argv: []string{"/bin/sh", "-c", "while :; do cat /run/log; done", readerName}, Log: h.Log("daemon")})
	return err
}

const readerName = "log-reader"

// orderly writes the programs of services as they are to be; none named: of all.
func (f *field) orderly(host string, services ...string) error {
	srv := filepath.Join(f.bed.world.Host(host).Dir(), "srv")
	var errs []error
	for i := range f.lanes {
		l := &f.lanes[i]
		if len(services) > 0 && !slices.Contains(services, l.name) {
			continue
		}
		dir := filepath.Join(srv, l.name)
		errs = append(errs, os.MkdirAll(filepath.Join(dir, "home"), 0o755))
		for name, text := range map[string]string{
			"run":             fmt.Sprintf("#!/bin/sh\n. /srv/%s/manner\nexec %s demo %s --listen :%d%s\n", l.name, f.self, demoapp.Command, l.port, l.args),
			"question":        fmt.Sprintf("#!/bin/sh\n. /srv/%s/question.manner\n", l.name),
			"hook":            fmt.Sprintf("#!/bin/sh\n. /srv/%s/hook.manner\n", l.name),
			"manner":          ":\n",
			"question.manner": ":\n",
			"hook.manner":     ":\n",
		} {
			path := filepath.Join(dir, name)
			if old, err := os.ReadFile(path); err == nil && string(old) == text {
				errs = append(errs, os.Chmod(path, 0o755))
				continue
			}
			errs = append(errs, os.WriteFile(path+".new", []byte(text), 0o755), os.Rename(path+".new", path))
		}
	}
	return errors.Join(errs...)
}

func (f *field) shell(ctx context.Context, host, format string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	line := fmt.Sprintf(format, args...)
	res, err := f.bed.world.Host(host).Exec(ctx, world.Cmd{Argv: []string{"/bin/sh", "-ec", line}, Env: f.prod.env(host)})
	if err == nil && res.Exit != 0 {
		err = fmt.Errorf("on %s: %s: status %d: %s", host, line, res.Exit, firstLines(string(res.Stderr), 3))
	}
	return string(res.Stdout), err
}

// boot starts a host again that is off, and its daemon.
func (f *field) boot(ctx context.Context, host string) error {
	if err := f.bed.world.Host(host).Start(ctx); err != nil {
		return err
	}
	if err := f.furnish(ctx, host); err != nil {
		return err
	}
	return f.prod.startDaemon(ctx, host)
}

// repair brings all back to order by the means that no mishap may need: the daemons are started anew.
func (f *field) repair(ctx context.Context) error {
	errs := []error{f.bed.world.Heal(ctx)}
	for _, host := range members {
		h := f.bed.world.Host(host)
		if !h.Alive() {
			errs = append(errs, f.boot(ctx, host))
			continue
		}
		_ = os.Remove(f.prod.slowDisk(host))
		errs = append(errs, h.Thaw(ctx))
		if host != witnessHost {
			errs = append(errs, f.orderly(host))
			for i := range f.lanes {
				errs = append(errs, h.AddNic(ctx, f.lanes[i].nic(host)))
			}
		}
		_ = f.prod.signalDaemon(ctx, host, syscall.SIGKILL) // it may have ended
		waiting, cancel := context.WithTimeout(ctx, tier.Timeout(5*time.Second))
		_, _ = h.Wait(waiting, f.prod.daemons[host])
		cancel()
		errs = append(errs, f.prod.startDaemon(ctx, host))
	}
	for _, name := range append(names(f.lanes), serviceName) {
		_, _ = f.prod.command(ctx, nodeA, "service", "clear", name, "--yes") // refused where nothing is held
		if err := f.prod.await(ctx, name, "protected", 30*time.Second); err != nil {
			fmt.Fprintln(os.Stderr, "after the repair:", firstLines(err.Error(), 3)) // its next row says so
		}
	}
	return errors.Join(errs...)
}
