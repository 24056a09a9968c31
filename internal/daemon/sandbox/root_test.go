package sandbox

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func configWithVolume(t *testing.T) Config {
	write(t, "/srv/snapshot/file", "snapshot")
	return Config{Program: "/srv/snapshot/file", Volumes: []Volume{{Path: "/db", Source: "/srv/snapshot"}},
		Services: []cluster.ServiceSpec{{Volumes: []cluster.VolumeSpec{{Path: "/db"}}}}}
}

func TestTheRootHasTheLocalDisksAndTheDirectoriesOfRun(t *testing.T) {
	onScratchMachine(t, func() {
		table := ""
		for _, m := range [][2]string{{"/nfs", "nfs"}, {"/san", "xfs"}, {"/srv/a", "xfs"}, {"/srv/a/b", "xfs"}} {
			mount(t, "tmpfs", m[0], "tmpfs", 0)
			write(t, m[0]+"/file", m[0])
			table = "1 1 0:1 / " + m[0] + " rw - " + m[1] + " disk rw\n" + table
		}
		replaceProc(t, "/proc/self/mountinfo", table)
		write(t, "/run/db/a/b/too-deep/file", "")
		write(t, "/run/db/pid", "")
		write(t, "/run/udev/file", "")
		must(t, os.Chmod("/run/db", 0o710))
		must(t, os.Symlink("san", "/link"))
		c := configWithVolume(t)
		c.Hide = []string{"/link"}
		unix.Umask(0o077)
		defer checkFiles(t)()
		onNewThread(func() {
			if err := enterRoot(c, new(plan)); err != nil {
				t.Error(err)
			}
			if got := read("/db/*", "/nfs/*", "/san/*", "/srv/a/file", "/srv/a/b/file", "/run/db/pid", "/run/db/a/b/*", "/run/udev", "/etc"); got != "snapshot /srv/a /srv/a/b" {
				t.Errorf("the sandbox sees %q", got)
			}
			for path, want := range map[string]os.FileMode{"/nfs": 0o755, "/run/db": 0o710, "/run/db/a/b": 0o755, binary: 0o755} {
				if st, err := os.Stat(path); err != nil || st.Mode().Perm() != want {
					t.Errorf("%s: %+v, %v", path, st, err)
				}
			}
			if got := read("/proc/thread-self/mounts"); strings.Contains(got, "/san overlay") || strings.Count(got, " / ") != 1 || strings.Count(got, " /srv ") != 1 {
				t.Errorf("the sandbox keeps too much mounted:\n%s", got)
			}
		})
	})
}

func TestTheBootOfSystemdIsReducedToTheJournal(t *testing.T) {
	onScratchMachine(t, func() {
		const etc, wants = "/etc/systemd/system/", "sysinit.target.wants/"
		write(t, etc+"hanode.service", "unit")
		write(t, "/lib/systemd/system/"+wants+"lvm.service", "")
		write(t, "/lib/systemd/system/"+wants+"systemd-journald.service", "")
		c := configWithVolume(t)
		onNewThread(func() {
			if err := enterRoot(c, &plan{Systemd: "/systemd"}); err != nil {
				t.Error(err)
			}
			for path, masked := range map[string]bool{"hanode.service": true, wants + "lvm.service": true,
				wants + "systemd-journald.service": false, "../system-generators/systemd-fstab-generator": true} {
				if target, _ := os.Readlink(etc + path); (target == os.DevNull) != masked {
					t.Errorf("%s leads to %q", path, target)
				}
			}
			wantText(t, read(etc+sandboxTarget, "/etc/systemd/journald.conf.d/*"), "Requires=basic.target", "Storage=volatile")
		})
		wantText(t, read(etc+"hanode.service"), "unit")
		for _, call := range []string{"unlink ", "symlink ", "write "} {
			wantText(t, sysfault.Fail(t, "^"+call, configureSystemd), sysfault.Err.Error())
		}
	})
}

func TestNoStepOfBuildingTheRootRunsAfterAFailure(t *testing.T) {
	onScratchMachine(t, func() {
		c := configWithVolume(t)
		defer checkFiles(t)()
		for _, call := range []string{"open " + c.Program, "open .*/mountinfo", "unshare", "mkdir /sys/root$", "readdir /$",
			"readlink /bin", "chown", "mount /sys/root/srv", "open /sys/root/dev/null", "symlink fd/0", "open .*" + binary,
			"close .*" + binary, "write .*" + planFile, "chdir /sys", "pivot_root", "umount", "move_mount"} {
			if err := sysfault.Fail(t, "^"+call, func() error { return enterRoot(c, &plan{Systemd: "/systemd"}) }); !sysfault.Is(err) {
				t.Errorf("%s: got %v", call, err)
			}
			if changed := append(glob("/etc"), glob("/db")...); changed != nil {
				t.Fatalf("%s: the machine now has %v", call, changed)
			}
		}
	})
}

func TestABackupHasALowPriorityAndSharesNoMounts(t *testing.T) {
	onScratchMachine(t, func() {
		// The priority is lowered after the start.
		script(t, "/backup", "until test $(nice) = 10; do sleep 0.01; done; grep ' /db ' /proc/self/mountinfo >/mounts")
		c := Backup{configWithVolume(t).Volumes, launch.Program{Argv: []string{"/backup"}, Env: launch.BaseEnv("", "")}}
		backup := func() error { _, err := runBackup(t.Context(), c); return err }
		wantText(t, sysfault.Fail(t, "^unshare", backup), "cannot mount the snapshot: unshare")
		wantText(t, sysfault.Fail(t, "^pipe", backup), "cannot start /backup")
		onNewThread(func() {
			err := backup()
			if priority, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, 1, 0, 0); err != nil || priority&7 != 7 {
				t.Errorf("got %v, with the I/O priority %#x", err, priority)
			}
		})
		if got := read("/mounts"); got == "" || strings.Contains(got, "master:") || read("/db/file") != "" {
			t.Errorf("the backup has the mount %q, and the machine sees %q", got, read("/db/file"))
		}
	})
}
