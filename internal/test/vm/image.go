package vm

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var (
	//go:embed base.sh
	baseScript string
	//go:embed kernel.sh
	kernelScript string
	//go:embed image.sh
	imageScript string
)

// Kernel names a kernel metapackage of a Debian release.
type Kernel struct{ Suite, Package string }

// Debian's stock kernels. Each runs under Debian 12's user space.
var (
	Linux510 = Kernel{"bullseye", "linux-image-amd64"}
	Linux61  = Kernel{"bookworm", "linux-image-amd64"}
	Linux612 = Kernel{"bookworm", "linux-image-6.12-amd64"}
)

var packages = []string{"systemd", "systemd-sysv", "dbus", "kmod", "busybox-static", "iproute2", "procps", "e2fsprogs", "dmsetup",
	"openssh-server", "python3", "postgresql", "sqlite3", "nftables", "ufw"}

// image returns the directories that image.sh and kernel.sh have filled.
func image(t testing.TB, k Kernel, more []string) (disks, kernel string) {
	t.Helper()
	base := cached(t, "base", baseScript, strings.Join(packages, ","))
	kernel = cached(t, "kernel", kernelScript, base, k.Suite, k.Package)
	if len(more) > 0 {
		base = cached(t, "base", baseScript, strings.Join(slices.Concat(packages, more), ","))
	}
	return cached(t, "image", imageScript, base), kernel
}

// cached returns the directory that a script has filled. It runs the script unless the user's cache directory has
// the result of the same script with the same arguments.
func cached(t testing.TB, name, script string, args ...string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	sum := sha256.Sum256(fmt.Append(nil, script, args))
	dir := filepath.Join(cache, "hanode-test", fmt.Sprintf("vm-%s-%x", name, sum[:6]))
	must(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	lock, err := os.Create(dir + ".lock")
	must(t, err)
	defer lock.Close()
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	t.Logf("building %s", dir)
	partial := dir + ".partial"
	must(t, os.RemoveAll(partial))
	must(t, os.Mkdir(partial, 0o755))
	// The namespaces hide the host's processes from package scripts, and leave no mount behind for RemoveAll to enter.
	run(t, exec.Command("unshare", append([]string{"--mount", "--ipc", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", "-euo", "pipefail", "-c", script, name + ".sh", partial}, args...)...))
	must(t, os.Rename(partial, dir))
	return dir
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func run(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd.Args[0], err, out)
	}
}
