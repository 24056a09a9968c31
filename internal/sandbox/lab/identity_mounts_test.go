package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/admin/examples"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

// The clients are Linux's own. They run in a small virtual machine, because a mount that waits for a dead server could block the test
// machine, whose kernel may not have them either.
const clientKernel = "linux-image-cloud-amd64"

// clientImage writes kernel and initrd into the current directory, from the packages in $1 and the files init and writer.c.
const clientImage = `set -e
dpkg-deb -x "$1"/linux-image-[0-9]*.deb files
cp files/boot/vmlinuz-* kernel
mkdir -p root/{bin,sbin,dev,proc,mnt/{nfs,smb,nolease}}
(cd files; cp -r --parents lib/modules/*/kernel/{crypto,lib,fs/{nfs,nfs_common,lockd,netfs,fscache,smb/client,smb/common,nls/nls_{utf8,cp437,ascii}.ko},net/{sunrpc,dns_resolver,core/failover.ko},drivers/{virtio,net/{virtio_net,net_failover}.ko}} ../root)
busybox depmod -b root "$(ls root/lib/modules)"
cp "$(command -v busybox)" root/bin; ln -s /bin/busybox root/sbin/modprobe
cc -static -o root/bin/writer writer.c
install init root/init
(cd root; find . | busybox cpio -o -H newc) > initrd
rm -r files root
`

// clientWriter opens and locks a file, once, and then writes numbered lines to it. It reports each line after its fsync.
const clientWriter = `#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>
int main(int argc, char **argv) {
	struct flock lock = {.l_type = F_WRLCK, .l_len = 1 << 20};
	int fd = open(argv[1], O_RDWR | O_CREAT, 0644);
	if (fd >= 0 && fcntl(fd, F_SETLKW, &lock) == 0)
		for (int i = 1; i < 3000 && dprintf(fd, "%d\n", i) > 0 && fsync(fd) == 0; i++, sleep(1))
			dprintf(1, "written %s %d\n", argv[1], i);
	perror(argv[1]);
	return 1;
}
`

// clientInit runs a writer on each mount. With a lease, the SMB client keeps its lock to itself, so a second mount has none.
const clientInit = `#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev; mount -t proc proc /proc
modprobe virtio_pci; modprobe virtio_net
ip link set lo up; ip link set eth0 up; ip addr add 10.0.0.21/24 dev eth0
smb=hard,ip=10.0.0.56,username=alice,password=secret,nosharesock
(mount -t nfs4 -o vers=4.2,hard,addr=10.0.0.57,clientaddr=10.0.0.21 10.0.0.57:/files /mnt/nfs && cd /mnt/nfs && writer nfs; echo "FAILED nfs") &
(mount -t cifs -o $smb //10.0.0.56/files /mnt/smb && cd /mnt/smb && writer smb; echo "FAILED smb") &
(mount -t cifs -o $smb,nolease //10.0.0.56/files /mnt/nolease && cd /mnt/nolease && writer nolease; echo "FAILED nolease") &
wait
`

// mountingClient is the host of the virtual machine.
type mountingClient struct {
	*office
	host *world.Host
}

// clientFiles are the files of the writers on the server, by mount.
var clientFiles = []struct {
	mount, file string
	locked      bool
}{{"smb", "/srv/files/smb", false}, {"nolease", "/srv/files/nolease", true}, {"nfs", "/srv/nfs/nfs", true}}

func (o *office) bootsClient() mountingClient {
	dir := o.TempDir()
	packagesOf(o.T, clientKernel)
	must(o.T, os.WriteFile(filepath.Join(dir, "init"), []byte(clientInit), 0o755))
	must(o.T, os.WriteFile(filepath.Join(dir, "writer.c"), []byte(clientWriter), 0o644))
	build := exec.CommandContext(o.ctx, "bash", "-c", clientImage, "image", filepath.Join(os.Getenv("HANODE_DEBS"), clientKernel))
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		o.Fatalf("cannot build the client's image: %v\n%s", err, out)
	}
	host, err := o.world.Add(o.ctx, world.Spec{Name: "vm", Client: true, Nics: []world.Nic{{Link: 0, Prefix: "10.0.0.20/24", MAC: "02:00:00:00:00:20"}}})
	must(o.T, err)
	o.must("vm", "ip link add br0 up type bridge && ip tuntap add tap0 mode tap && ip link set tap0 up master br0 && ip link set eth0 master br0")
	_, err = host.Spawn(o.ctx, world.Cmd{Dir: dir, Log: host.Log("console"), Argv: []string{"/usr/bin/qemu-system-x86_64", "-nodefaults", "-display", "none", "-no-reboot", "-m", "384", "-accel", "tcg",
		"-kernel", "kernel", "-initrd", "initrd", "-append", "console=ttyS0 loglevel=5 panic=-1 mitigations=off cryptomgr.notests tsc=reliable no_timer_check", "-serial", "file:/dev/stdout",
		"-netdev", "tap,id=n,ifname=tap0,script=no,downscript=no", "-device", "virtio-net-pci,netdev=n,mac=02:00:00:00:00:21,romfile="}})
	must(o.T, err)
	o.Cleanup(func() {
		if o.Failed() {
			o.Logf("console of the client:\n%s", host.Tail("console", 3000))
		}
	})
	return mountingClient{o, host}
}

// written is the number of lines whose fsync has returned. Any error of the client ends the test.
func (c mountingClient) written(mount string) int {
	console := c.host.Tail("console", 1<<20)
	if strings.Contains(console, "FAILED") || strings.Contains(console, "lost") {
		c.Fatal("the client reported an error or lost a lock")
	}
	return strings.Count(console, "written "+mount+" ")
}

// continuesOn waits until the client writes again, and checks that a node has every confirmed line and the client's lock.
func (c mountingClient) continuesOn(node, after string) {
	c.Helper()
	began := time.Now()
	for _, f := range clientFiles {
		mount, file := f.mount, f.file
		before := c.written(mount)
		c.waits(mount+" is written after "+after, func() bool { return c.written(mount) > before+1 })
		c.Logf("after %s: two more writes to %s within %v", after, mount, time.Since(began).Round(time.Second))
		lines := c.written(mount)
		c.must(node, fmt.Sprintf("head -n %d %s | cmp - <(seq %[1]d)", lines, file))
		if f.locked {
			c.tells(node, fmt.Sprintf(`/usr/bin/python3 -c 'import fcntl; fcntl.lockf(open("%s", "r+"), fcntl.LOCK_EX | fcntl.LOCK_NB)'`, file), 1, "BlockingIOError")
		}
	}
}

func (c mountingClient) movesAllTo(node string) {
	c.Helper()
	for _, service := range []string{"nfs", "samba"} {
		if active, _ := c.protectedOn(service); active != node {
			c.types(nodeA, "hanode switchover "+service+" --to "+node)
		}
	}
}

// The servers are set up as the examples nfs and samba say.
func TestIdentityOfFileServersKeepsMountsOpenFilesAndLocks(t *testing.T) {
	o := identityOffice(t, "mounts")
	for _, program := range []string{"qemu-system-x86_64", "busybox", "cc"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	nfs, samba := examples.Find("nfs"), examples.Find("samba")
	o.setsUp(nfs, "nfs-ganesha-vfs")
	o.setsUp(samba, "samba")
	o.applies(nfs.Text + samba.Text)
	mountingClient{office: o}.movesAllTo(nodeA)
	c := o.bootsClient()
	c.continuesOn(nodeA, "the start")
	// A file handle that depends on the device number must not work by coincidence.
	if a, b := o.must(nodeA, "stat -c %d /srv/nfs"), o.must(nodeB, "stat -c %d /srv/nfs"); a == b {
		t.Fatalf("the volume has the device number %s on both nodes", a)
	}
	c.movesAllTo(nodeB)
	c.continuesOn(nodeB, "a switchover")
	c.movesAllTo(nodeB) // waits until a is in sync again
	must(t, o.world.Host(nodeB).Die(o.ctx))
	c.continuesOn(nodeA, "the failure of the active node")
}
