package residue

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/loopdev"
	"github.com/hanode/hanode/internal/test/nstest"
)

// diskBed has a service whose disk is named by a link to a device file.
type diskBed struct {
	*bed
	sv         *cluster.ServiceSpec
	link, path string
}

func newDiskBed(t *testing.T) *diskBed {
	nstest.NeedRoot(t)
	if err := loopdev.Available(); err != nil {
		t.Skip(err)
	}
	b := &diskBed{bed: newBed(t)}
	dev := t.TempDir()
	b.must(unix.Mount("tmpfs", dev, "tmpfs", 0, "")) // without nodev
	t.Cleanup(func() { _ = unix.Unmount(dev, unix.MNT_DETACH) })
	b.link, b.path = dev+"/lun", dev+"/mnt"
	b.sv = &cluster.ServiceSpec{Name: "db", Disks: []cluster.DiskSpec{{Name: "data", Device: b.link, Path: b.path, Type: "ext4", Timeout: time.Minute}}}
	b.linkTo("1")
	return b
}

// linkTo points the link to a new device.
func (b *diskBed) linkTo(suffix string) {
	node := b.link + suffix
	b.must(exec.Command("/sbin/mkfs.ext4", "-q", node+".image", "4M").Run())
	image, err := os.OpenFile(node+".image", os.O_RDWR, 0)
	b.must(err)
	defer image.Close()
	loop, err := loopdev.Attach(unix.LoopConfig{Fd: uint32(image.Fd())})
	b.must(err)
	b.Cleanup(func() { loop.Close() })
	d, err := findDevice(loop.Name())
	b.must(err)
	b.must(errors.Join(unix.Mknod(node, unix.S_IFBLK|0o600, int(d.Number)), os.RemoveAll(b.link), os.Symlink(node, b.link)))
}

// copyMount keeps the file system in use outside the mount table, as a container does.
func (b *diskBed) copyMount() *os.File {
	fd, err := unix.OpenTree(unix.AT_FDCWD, b.path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	b.must(err)
	f := os.NewFile(uintptr(fd), b.path)
	b.Cleanup(func() { f.Close() })
	return f
}

// recordOnlyNames writes the file as feature level 5 did.
func (b *diskBed) recordOnlyNames() {
	text, err := json.Marshal(map[string]any{"disks": b.sv.Disks})
	b.must(errors.Join(err, os.WriteFile(fileOf(b.dir, "db"), text, 0o600)))
}

func TestADiskIsReleasedOnlyWhenTheMountedDeviceIsFree(t *testing.T) {
	for name, fault := range map[string]func(*diskBed, *Ledger){
		"no link":         func(b *diskBed, _ *Ledger) { b.must(os.Remove(b.link)) },
		"no device file":  func(b *diskBed, _ *Ledger) { b.must(os.Remove(b.link + "1")) },
		"retargeted link": func(b *diskBed, _ *Ledger) { b.linkTo("2") },
		"retargeted link and a restart of the processes": func(b *diskBed, l *Ledger) {
			b.linkTo("2")
			b.must(l.Acquire(b.Context(), b.sv, nil))
			if found, _ := mountsOf(nil, b.path); len(found) != 1 {
				b.Errorf("mounted: %v", found)
			}
		},
		"another device in the spec": func(b *diskBed, l *Ledger) {
			b.linkTo("2")
			if b.sv.Disks[0].Device += "2"; !errors.Is(l.Acquire(b.Context(), b.sv, nil), errInUse) {
				b.Error("the ledger has dropped a disk that is in use")
			}
		},
		"no record": func(b *diskBed, _ *Ledger) {
			b.must(errors.Join(os.Remove(fileOf(b.dir, "db")), unix.Unmount(b.path, unix.MNT_DETACH)))
		},
		"record without a device": func(b *diskBed, _ *Ledger) { b.recordOnlyNames(); b.linkTo("2") },
	} {
		for suffix, restart := range map[string]bool{"": false, ", new daemon": true} {
			t.Run(name+suffix, func(t *testing.T) {
				b := newDiskBed(t)
				l := b.open()
				b.must(l.Acquire(t.Context(), b.sv, nil))
				container := b.copyMount()
				if fault(b, l); restart {
					l = b.open()
				}
				l.Release("db")
				b.refuses(l, b.sv, "still in use")
				l.stop() // instead of waiting for its next attempt
				l.workers.Wait()
				container.Close()
				b.must(b.open().Confirm(t.Context(), b.sv))
			})
		}
	}
}

func TestADiskThatCannotBeIdentifiedIsNotReleased(t *testing.T) {
	b := newDiskBed(t)
	b.must(b.open().Acquire(t.Context(), b.sv, nil))
	b.recordOnlyNames()
	b.must(errors.Join(os.Remove(b.link), unix.Unmount(b.path, unix.MNT_DETACH)))
	b.refuses(b.open(), b.sv, "cannot identify")
}

func TestADeviceNumberThatWasReusedIsNotWaitedFor(t *testing.T) {
	b := newDiskBed(t)
	b.must(b.open().Acquire(t.Context(), b.sv, nil))
	d, err := findDevice(b.link)
	b.must(err)
	rebooted, recreated := *d, *d
	rebooted.Boot, recreated.Sysfs = "earlier", d.Sysfs+1
	b.must(errors.Join(rebooted.confirmReleased(), recreated.confirmReleased()))
}

func TestTheDeviceOfAFilesystemAgentMustBeFree(t *testing.T) {
	b, sv := newDiskBed(t), withAgents("mount")
	b.must(errors.Join(os.Symlink("test", b.dir+"/resource.d/heartbeat"), os.Symlink("file", b.dir+"/resource.d/test/Filesystem")))
	sv.Processes[0].OCF, sv.Processes[0].Params["device"] = "heartbeat:Filesystem", b.link
	l := b.open()
	b.must(l.Acquire(t.Context(), sv, nil))
	b.must(errors.Join(os.Mkdir(b.path, 0o755), unix.Mount(b.link, b.path, "ext4", 0, ""), os.Remove(b.link)))
	l.Release("db") // the agent reports that it has stopped
	b.refuses(l, sv, "still in use")
}

func TestTheDeviceOfAFilesystemAgentIsFoundAtAnyPath(t *testing.T) {
	b, sv := newDiskBed(t), withAgents("mount")
	sv.Processes[0].OCF, sv.Processes[0].Params["device"] = "heartbeat:Filesystem", b.link
	b.must(FindActive(t.Context(), sv, nil, nil))
	b.must(errors.Join(os.Mkdir(b.path, 0o755), unix.Mount(b.link, b.path, "ext4", unix.MS_RDONLY, "")))
	if err := FindActive(t.Context(), sv, nil, nil); !errors.Is(err, ErrForeign) {
		t.Errorf("the probe returns %v", err)
	}
	for _, name := range []string{"-U 1-2", "-U1-2", "--uuid=1-2", `UUID="1-2"`} {
		if got := devicePath(name); got != "/dev/disk/by-uuid/1-2" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestASymbolicLinkIsNoMountPoint(t *testing.T) {
	b := newDiskBed(t)
	b.must(os.Symlink(b.dir, b.path))
	if err := CheckDisk(b.dir, "db", &b.sv.Disks[0]); err != (pathError{b.path, true}) {
		t.Errorf("the check returns %v", err)
	}
}

func TestAMountThatOnlyAContainerKeepsIsFound(t *testing.T) {
	b, agent := newDiskBed(t), withAgents("mount")
	agent.Processes[0].OCF, agent.Processes[0].Params = "heartbeat:Filesystem", map[string]string{"device": b.link, "fstype": "ext4"}
	b.must(errors.Join(FindHiddenMounts(b.sv), os.Mkdir(b.path, 0o755), unix.Mount(b.link, b.path, "ext4", 0, "")))
	b.copyMount()
	b.must(unix.Unmount(b.path, unix.MNT_DETACH))
	for _, sv := range []*cluster.ServiceSpec{b.sv, agent} {
		if err := FindHiddenMounts(sv); !errors.Is(err, ErrForeign) {
			t.Errorf("the probe returns %v", err)
		}
	}
}

func TestAStandbyNamesTheProcessThatKeepsAHiddenMount(t *testing.T) {
	b := newDiskBed(t)
	b.must(errors.Join(os.Mkdir(b.path, 0o755), unix.Mount(b.link, b.path, "ext4", 0, ""), FindHiddenMountsHere(b.sv)))
	container := exec.Command("sleep", "600")
	container.SysProcAttr = &unix.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	b.must(container.Start())
	defer container.Wait()
	defer container.Process.Kill()
	b.must(unix.Unmount(b.path, 0))
	if err := FindHiddenMountsHere(b.sv); !errors.Is(err, ErrForeign) || errors.Is(err, errInUse) {
		t.Errorf("the probe returns %v", err)
	}
}
