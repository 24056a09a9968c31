package cli

import (
	"debug/elf"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// Run by make test-packages.
func TestPackagesOfBothArchitectures(t *testing.T) {
	if os.Getenv("HANODE_PACKAGES") == "" {
		t.Skip("make test-packages")
	}
	for _, arch := range []struct {
		name, uname, variable string
		machine               elf.Machine
	}{{"amd64", "x86_64", "ARCH", elf.EM_X86_64}, {"arm64", "aarch64", "GOARCH", elf.EM_AARCH64}} {
		t.Run(arch.name, func(t *testing.T) {
			sh := func(line string, args ...string) string {
				t.Helper()
				out, err := exec.Command("sh", append([]string{"-ec", line, "sh"}, args...)...).CombinedOutput()
				if err != nil {
					t.Fatalf("%s %q: %v\n%s", line, args, err, out)
				}
				return string(out)
			}
			dist := t.TempDir()
			sh(`make -C ../../.. packages "$1" DIST="$2"`, arch.variable+"="+arch.name, dist)
			for _, p := range []struct{ file, program, describe, want, unpack, library string }{
				{"hanode_*.deb", "hanode", debFields, arch.name + "|passwd|libc6 (>= 2.", debUnpack, "usr/lib"},
				{"hanode-witness_*.deb", "hanode-witness", debFields, arch.name + "|passwd|", debUnpack, ""},
				{"hanode-[0-9]*.rpm", "hanode", rpmFields, arch.uname + "|shadow-utils|glibc >= 2.", rpmUnpack, "usr/lib64"},
				{"hanode-witness-*.rpm", "hanode-witness", rpmFields, arch.uname + "|shadow-utils|", rpmUnpack, ""},
			} {
				files, _ := filepath.Glob(filepath.Join(dist, p.file))
				if len(files) != 1 {
					t.Fatalf("%s: %q", p.file, files)
				}
				described := sh(p.describe, files[0])
				for want := range strings.SplitSeq(p.want, "|") {
					if !strings.Contains(described, want) {
						t.Errorf("%s does not declare %q:\n%s", p.file, want, described)
					}
				}
				root := t.TempDir()
				sh(p.unpack, files[0], root)
				for file, machine := range machinesBelow(t, root) {
					if machine != arch.machine {
						t.Errorf("%s: %s is for %v", p.file, file, machine)
					}
				}
				emulator := "qemu-" + arch.uname
				if arch.name == runtime.GOARCH {
					emulator = ""
				}
				if out := sh(`HANODE_SOCKET=/dev/null $1 "$2" version --json`, emulator, filepath.Join(root, "usr/bin", p.program)); !strings.Contains(out, `"version"`) {
					t.Errorf("%s: version: %s", p.file, out)
				}
				if p.library != "" { // /usr/lib is where the released packages have it
					sh(`test -e "$1/$2/libhanode_memory.so"; test -e "$1/usr/lib/libhanode_memory.so"; test -e "$1/usr/lib/libhanode_memory.a"`, root, p.library)
				}
			}
		})
	}
}

const (
	debFields = `dpkg-deb -f "$1" Architecture Depends Recommends`
	debUnpack = `dpkg-deb -x "$1" "$2"`
	rpmFields = `rpm -qp --qf '%{ARCH}\n' "$1"; rpm -qp --requires "$1"; rpm -qp --recommends "$1"`
	rpmUnpack = `rpm2archive - <"$1" | tar -xz -C "$2"`
)

// machinesBelow returns the architecture of each program and shared library below root.
func machinesBelow(t *testing.T, root string) map[string]elf.Machine {
	t.Helper()
	out := map[string]elf.Machine{}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if f, err := elf.Open(path); err == nil {
				out[path] = f.Machine
				f.Close()
			}
		}
		return err
	})
	if err != nil || len(out) == 0 {
		t.Fatalf("no program below %s: %v", root, err)
	}
	return out
}
