package preflight

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantText checks that a value contains a text. For "", the value must be nil or an empty list.
func wantText(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) || want == "" && text != "<nil>" && text != "[]" {
		t.Errorf("got %s, want %q", text, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestTheEnvironmentSaysWhyAFileCannotBeUsed(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("OCF_ROOT", dir)
	env, plain, program, missing := Environment("a", dir), dir+"/plain", dir+"/program", dir+"/missing"
	must(t, os.WriteFile(plain, []byte("abc"), 0o644))
	must(t, os.WriteFile(program, nil, 0o755))
	wantText(t, env.Executable(program, ""), "")
	wantText(t, env.Executable(plain, ""), "is not executable")
	wantText(t, env.Executable(dir, ""), "is a directory")
	wantText(t, env.Executable(missing, ""), "no such file")
	wantText(t, env.Directory(dir, ""), "")
	wantText(t, env.Directory(plain, ""), "is not a directory")
	wantText(t, env.Directory(missing, ""), "no such file")
	wantText(t, env.Agent("test", "absent"), "absent")
	wantText(t, env.Timezone("Mars/Olympus"), "Mars/Olympus")
	wantText(t, WithDiskTypes(env).Disk("db", &cluster.DiskSpec{Device: plain}), "not a block device")
	wantText(t, errorOf(env.File(dir)), "not a regular file")
	must(t, unix.Mkfifo(dir+"/fifo", 0o600))
	wantText(t, errorOf(env.File(dir+"/fifo")), "not a regular file")
	wantText(t, fmt.Sprint(env.File(plain)), "ba7816bf8f01cfea414140de5dae2223")
}

func TestASharedDiskMustHaveItsFileSystem(t *testing.T) {
	d := &cluster.DiskSpec{Device: t.TempDir() + "/disk", Type: "xfs"}
	env := WithDiskTypes(spec.NodeEnv{Disk: func(string, *cluster.DiskSpec) error { return nil }})
	must(t, env.Disk("db", d)) // a device that cannot be read proves nothing
	must(t, os.WriteFile(d.Device, make([]byte, 128<<10), 0o600))
	if f, err := os.OpenFile(d.Device, unix.O_DIRECT, 0); err == nil {
		defer f.Close()
		wantText(t, env.Disk("db", d), d.Device)
	}
}

func TestAFileThatCannotBeReadIsAnError(t *testing.T) {
	path := t.TempDir() + "/script"
	must(t, os.WriteFile(path, []byte("#!/bin/sh\n"), 0o755))
	for _, read := range []func() error{
		func() error { return errorOf(digest(path)) },
		func() error { return errorOf(readLimited(path, 100)) },
		func() error { _, _, err := scriptReader(nil)(path, true); return err },
	} {
		sysfault.Sweep{Skip: "^readlink"}.Run(t, func(attempt sysfault.Attempt) { attempt(read) })
	}
	wantText(t, sysfault.Fail(t, "^stat", func() error { return errorOf(readLimited(path, 100)) }), sysfault.Err.Error())
}

func TestABrokenAccountDatabaseNeverYieldsRoot(t *testing.T) {
	if uid, gid, err := lookupUser("root"); uid+gid != 0 || err != nil || thisHost.PrimaryGroup("root") != "root" {
		t.Errorf("root is %d:%d, %v", uid, gid, err)
	}
	nstest.HideDevices(t) // for its mount namespace
	must(t, unix.Mount("tmpfs", "/etc", "tmpfs", 0, ""))
	for range 2 { // first without the files
		for _, name := range []string{"bad-uid", "bad-gid"} {
			if uid, gid, err := lookupUser(name); err == nil && (uid == 0 || gid == 0) {
				t.Errorf("%s is %d:%d", name, uid, gid)
			}
		}
		if gid, err := lookupGroup("bad"); err == nil && gid == 0 {
			t.Error("the group is root")
		}
		must(t, os.WriteFile("/etc/passwd", []byte("bad-uid:x:-2:5::/:\nbad-gid:x:5:-2::/:\n"), 0o644))
		must(t, os.WriteFile("/etc/group", []byte("bad:x:-2:\n"), 0o644))
	}
}

func TestTheInterfacesOfVirtualMACsAreNotListed(t *testing.T) {
	ns := nstest.New(t)
	nstest.Link(t, ns, "eth0", "", ns, "hv-020000000001", "")
	ns.Addr("eth0", "192.0.2.1/24")
	namespace, err := os.Open(ns.Path())
	must(t, err)
	defer namespace.Close()
	sysfault.Sweep{Skip: "^setns"}.Run(t, func(attempt sysfault.Attempt) {
		attempt(func() error {
			must(t, unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET))
			all, err := interfaces()
			if got := fmt.Sprint(all); err == nil && (!strings.Contains(got, "eth0 [192.0.2.1/24") || strings.Contains(got, "hv-")) {
				t.Errorf("got %s", got)
			}
			return err
		})
	})
}

func TestTheSetupOfANodeListsWhatIsMissingOutsideTheVolumes(t *testing.T) {
	dir := t.TempDir()
	sv := &cluster.ServiceSpec{Name: "db", Nodes: []string{"a"}, SameFiles: []string{dir + "/conf"},
		Volumes:   []cluster.VolumeSpec{{Path: dir + "/vol", Backing: dir + "/backing"}},
		Processes: []cluster.ProcessSpec{{Start: []string{dir + "/vol/inner"}, Dir: "/"}, {Start: []string{dir + "/outer"}, Dir: "/"}}}
	quick := SetupOf("a", dir+"/state", sv, false)
	wantText(t, quick.Missing, "")
	wantText(t, quick.Files, "no such file")
	if got := fmt.Sprint(SetupOf("a", dir+"/state", sv, true).Missing); !strings.Contains(got, "/outer") || strings.Contains(got, "/inner") {
		t.Errorf("missing: %s", got)
	}
}
