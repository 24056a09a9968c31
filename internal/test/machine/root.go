package machine

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// packages is what each machine has. The units of openssh-server and nginx-light are enabled, as Debian does it.
var packages = []string{"systemd", "systemd-sysv", "dbus", "iproute2", "nftables", "openssh-server", "procps", "nginx-light"}

// noCorosync keeps the daemons of Pacemaker's stack from starting at boot. As Debian sets them up,
// they take the highest real-time priority of the host.
const noCorosync = `rm -f "$1"/etc/systemd/system/*.wants/corosync* "$1"/etc/systemd/system/*.wants/pacemaker*`

// The Debian suites that the tests know.
const (
	Bookworm = "bookworm" // Debian 12, systemd 252
	Trixie   = "trixie"   // Debian 13, systemd 257
)

// Suite is the Debian suite of Start and StartWith: HANODE_SUITE, or Bookworm.
func Suite() string { return cmp.Or(os.Getenv("HANODE_SUITE"), Bookworm) }

// addPackages copies the root $1 to $2 and installs the remaining arguments there. That takes far less time than a new root.
const addPackages = `set -e
base=$1 root=$2; shift 2
cp -a --reflink=auto "$base" "$root"
mount -t proc proc "$root/proc"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"; chmod 755 "$root/usr/sbin/policy-rc.d"
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp
chroot "$root" apt-get -qq -o Acquire::Languages=none update
chroot "$root" apt-get -qq --no-install-recommends install "$@"
chroot "$root" apt-get clean
rm -rf "$root/usr/sbin/policy-rc.d" "$root"/var/lib/apt/lists/*_*
set -- "$root"
` + noCorosync

// root returns the directory with the machines' packages, which is made when it is not in the cache.
func root(t testing.TB, suite string, more []string) string {
	t.Helper()
	for _, program := range []string{"systemd-nspawn", "mmdebstrap", "unshare", "nsenter", "mkfs.ext4"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs %s (Debian: apt install systemd-container mmdebstrap util-linux e2fsprogs)", program)
		}
	}
	base := cached(t, suite, packages, func(dir string) []string {
		return []string{"mmdebstrap", "--quiet", "--variant=minbase", "--include=" + strings.Join(packages, ","), "--dpkgopt=force-unsafe-io",
			"--dpkgopt=path-exclude=/usr/share/doc/*", "--dpkgopt=path-exclude=/usr/share/man/*", "--dpkgopt=path-exclude=/usr/share/locale/*",
			`--customize-hook=rm -f "$1"/etc/ssh/ssh_host_*`, suite, dir}
	})
	return cached(t, suite, slices.Concat(packages, more), func(dir string) []string {
		return append([]string{"sh", "-c", addPackages, "sh", base, dir}, more...)
	})
}

// cached returns the root with these packages. If the cache lacks it, the command that build returns creates it.
func cached(t testing.TB, suite string, packages []string, build func(dir string) []string) string {
	t.Helper()
	list := strings.Join(slices.Compact(slices.Sorted(slices.Values(packages))), ",")
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "hanode-test", fmt.Sprintf("%s-%x", suite, sha256.Sum256([]byte(list)))[:24])
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	// Tests of other packages may want the same root now.
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	half := dir + ".half"
	if err := os.RemoveAll(half); err != nil {
		t.Fatal(err)
	}
	// The scripts of packages look for running daemons, and mmdebstrap mounts parts of /dev. In
	// namespaces they find no process of the host, and no mount is left for RemoveAll to enter.
	isolated := []string{"--mount", "--ipc", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command("unshare", append(isolated, build(half)...)...).CombinedOutput(); err != nil {
		os.RemoveAll(half)
		t.Fatalf("build a Debian %s root with %s: %v\n%s", suite, list, err, out)
	}
	if err := os.Rename(half, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// key is a pair of keys as OpenSSH reads them.
type key struct{ private, public string }

func newKey(t testing.TB) key {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	point, err := k.PublicKey.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	var wire []byte
	for _, part := range [][]byte{[]byte("ecdsa-sha2-nistp256"), []byte("nistp256"), point} {
		wire = append(binary.BigEndian.AppendUint32(wire, uint32(len(part))), part...)
	}
	return key{
		private: string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})),
		public:  "ecdsa-sha2-nistp256 " + base64.StdEncoding.EncodeToString(wire) + " test\n",
	}
}
