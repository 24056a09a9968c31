package sandbox

import (
	"bufio"
	byteorder "encoding/binary"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/godbus/dbus/v5"

	"github.com/hanode/hanode/internal/test/sysfault"
)

// fakeCgroups replaces the cgroups of the scratch machine with plain directories in /cg. own is the content of
// /proc/self/cgroup, and each new cgroup gets the files.
func fakeCgroups(t *testing.T, own string, files ...string) {
	must(t, os.RemoveAll("/cg"))
	table := ""
	for _, m := range [][2]string{{"v2", "cgroup2"}, {"memory", "cgroup"}, {"cpu,cpuacct", "cgroup"}} {
		must(t, os.MkdirAll("/cg/"+m[0], 0o755))
		table += "1 1 0:1 / /cg/" + m[0] + " rw - " + m[1] + " none rw\n"
	}
	replaceProc(t, "/proc/self/mountinfo", table)
	replaceProc(t, "/proc/self/cgroup", own)
	mkdirCgroup = func(dir string, mode os.FileMode) error {
		err := os.Mkdir(dir, mode)
		for _, name := range append(files, "cgroup.procs") {
			if err == nil {
				err = os.WriteFile(dir+"/"+name, nil, 0o644)
			}
		}
		return err
	}
}

func applyLimits(t *testing.T) error {
	l := new(limits)
	defer l.remove()
	return l.apply(t.Context(), os.Getpid(), 5000, drillWeight)
}

func TestLimitsAreSetWhereTheControllersAre(t *testing.T) {
	onScratchMachine(t, func() {
		defer checkFiles(t)()
		fakeCgroups(t, "0::/a/b", "memory.max", "pids.max", "cgroup.subtree_control")
		write(t, "/cg/v2/a/cgroup.subtree_control", "cpu memory")
		write(t, "/cg/v2/a/b/cgroup.subtree_control", "cpu")
		must(t, applyLimits(t))
		wantText(t, read("/cg/v2/a/hanode*/*.max", "/cg/v2/a/hanode*/payload/*.procs", "/cg/v2/a/hanode*/*control"), "5000 4096 1 +pids")

		fakeCgroups(t, "2:memory:/\n1:cpu,cpuacct:/\n0::/", "memory.limit_in_bytes", "cpu.shares")
		must(t, applyLimits(t))
		wantText(t, read("/cg/memory/*/memory.*", "/cg/cpu*/*/cpu.shares", "/cg/[cm]*/*/cgroup.procs"), "5000 102 1 1")
		fakeCgroups(t, "2:memory:/\n0::/")
		wantText(t, applyLimits(t), errNoMemoryLimit.Error())
		fakeCgroups(t, "2:memory:/")
		wantText(t, applyLimits(t), "requires cgroup v2")
	})
}

func TestAProcessThatCannotBeConfinedIsAnError(t *testing.T) {
	onScratchMachine(t, func() {
		defer checkFiles(t)()
		for _, call := range []string{"open /proc/self/cgroup", "open .*/mountinfo", "open " + cgroupRoot + "$", "flock",
			"mkdir .*" + groupPrefix + "[^/]*$", "open .*/cgroup.procs", "write .*/cgroup.procs"} {
			if err := sysfault.Fail(t, "^"+call, func() error { return applyLimits(t) }); !sysfault.Is(err) {
				t.Errorf("%s: got %v", call, err)
			}
		}
	})
}

func TestSweepRemovesOnlyAbandonedSandboxes(t *testing.T) {
	onScratchMachine(t, func() {
		must(t, os.Chdir(cgroupRoot))
		must(t, new(limits).create(groupPrefix+"running"))
		for _, name := range []string{groupPrefix + "old/payload", groupPrefix + "x.scope", "hanode-a"} {
			must(t, os.MkdirAll(name, 0o755))
		}
		defer checkFiles(t)()
		Sweep()
		wantText(t, glob("hanode*"), "[hanode-a "+groupPrefix+"running "+groupPrefix+"x.scope]")
	})
}

// fakeSystemd serves the scratch machine's socket of systemd. start reports whether it has created a unit.
func fakeSystemd(t *testing.T, start func(unit, properties string) bool) (stop func()) {
	must(t, os.MkdirAll("/run/systemd", 0o755))
	l, err := net.Listen("unix", "/run/systemd/private")
	must(t, err)
	var mu sync.Mutex
	var subscriber net.Conn
	type headers = map[dbus.HeaderField]dbus.Variant
	send := func(to net.Conn, kind dbus.Type, h headers, body ...any) {
		h[dbus.FieldSignature] = dbus.MakeVariant(dbus.SignatureOf(body...))
		(&dbus.Message{Type: kind, Headers: h, Body: body}).EncodeTo(to, byteorder.LittleEndian)
	}
	answer := func(c net.Conn, m *dbus.Message) {
		mu.Lock()
		defer mu.Unlock()
		reply, job := headers{dbus.FieldReplySerial: dbus.MakeVariant(m.Serial())}, dbus.ObjectPath("/job/1")
		switch {
		case m.Headers[dbus.FieldMember].Value() == "AddMatch":
			subscriber = c
			send(c, dbus.TypeMethodReply, reply)
		case start(m.Body[0].(string), fmt.Sprint(m.Body[2])):
			send(c, dbus.TypeMethodReply, reply, job)
			send(subscriber, dbus.TypeSignal, headers{dbus.FieldPath: dbus.MakeVariant(job), dbus.FieldMember: dbus.MakeVariant("JobRemoved"),
				dbus.FieldInterface: dbus.MakeVariant("org.freedesktop.systemd1.Manager")}, uint32(1), job, m.Body[0], "done")
		default:
			reply[dbus.FieldErrorName] = dbus.MakeVariant("org.example.Failed")
			send(c, dbus.TypeError, reply, "refused")
		}
	}
	serve := func(c net.Conn) {
		defer c.Close()
		in := bufio.NewReader(c)
		for _, line := range []string{"REJECTED EXTERNAL\r\n", "OK " + strings.Repeat("0", 32) + "\r\n", "ERROR\r\n", ""} {
			in.ReadString('\n') // AUTH, AUTH EXTERNAL, NEGOTIATE_UNIX_FD and BEGIN
			fmt.Fprint(c, line)
		}
		for m, err := dbus.DecodeMessage(in); err == nil; m, err = dbus.DecodeMessage(in) {
			answer(c, m)
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go serve(c)
		}
	}()
	return func() { l.Close() }
}

func TestUnderSystemdTheSandboxGetsAScope(t *testing.T) {
	onScratchMachine(t, func() {
		fakeCgroups(t, "0::/")
		apply := func(start func(unit, properties string) bool) error {
			defer fakeSystemd(t, start)()
			return applyLimits(t)
		}
		wantText(t, apply(func(string, string) bool { return false }), "systemd cannot create", "refused")
		wantText(t, apply(func(string, string) bool { return true }), "did not move the sandbox")
		must(t, apply(func(unit, properties string) bool {
			wantText(t, properties, "MemoryMax @t 5000", "Delegate true", "PIDs @au [1]")
			write(t, "/cg/v2/"+unit+"/memory.max", "5000")
			write(t, "/proc/self/cgroup", "0::/"+unit)
			return true
		}))
		wantText(t, read("/cg/v2/*.scope/payload/cgroup.procs"), "1")
		write(t, "/run/systemd/private", "")
		wantText(t, applyLimits(t), "cannot connect to systemd")
	})
}
