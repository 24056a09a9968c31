package vm

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// kernelSuites are the tests whose result depends on the kernel. The selection leaves out those that
// measure time, because an emulated machine cannot keep their bounds.
var kernelSuites = []struct{ pkg, run string }{
	{"netid/gate", "TestTheVIPIsShutUntil|TestNftablesCovers|TestTheGateGetsAhead|TestTheProgramOfTheOther|TestChangedTables|TestAnUndisturbed"},
	{"replication/volume", "TestDatabases|TestAFenced|TestAnOpenDuring|TestAWriteIntoADirty|TestAVolumeBehaves|TestRandomOperations|TestStoresThrough|TestNothingIsSeen|" +
		"TestWhoReadsBeside|TestWhoFollows|TestAbortEnds|TestWhatMakesThingsDurable"},
	{"replication/server", "TestSQLiteInWALMode/old_kernels"},
	{"internal/cgroup", "."},
}

// TestKernels runs those tests on each of Debian's kernels, in one machine at a time. HANODE_KERNELS lists the versions.
func TestKernels(t *testing.T) {
	versions := strings.Split(os.Getenv("HANODE_KERNELS"), ",")
	if versions[0] == "" {
		t.Skip("run make test-kernels")
	}
	files := withLibraries(t, "mdb_load", "mdb_stat", "tdbtool", "tdbdump")
	dir := t.TempDir()
	for _, s := range kernelSuites {
		files = append(files, filepath.Join(dir, filepath.Base(s.pkg)+".test"))
		run(t, exec.Command("go", "test", "-c", "-o", files[len(files)-1], "../../../"+s.pkg))
	}
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			kernel, ok := map[string]Kernel{"5.10": Linux510, "6.1": Linux61, "6.12": Linux612}[version]
			if !ok {
				t.Fatal("choose 5.10, 6.1 or 6.12")
			}
			m := One(t, Config{Kernel: kernel, Files: files})
			t.Logf("Linux %s", m.Run(t, "uname -r"))
			for _, s := range kernelSuites {
				name := filepath.Base(s.pkg)
				t.Run(name, func(t *testing.T) {
					out, err := m.Try(20*time.Minute, "PATH=$PATH:/mnt LD_LIBRARY_PATH=/mnt /mnt/"+name+".test -test.v -test.parallel 2 -test.run '"+s.run+"'")
					must(t, err)
					if !strings.Contains(out, "--- PASS") {
						t.Fatalf("no test has run:\n%s", out)
					}
					t.Logf("%d passed, skipped: %q", strings.Count(out, "--- PASS"), regexp.MustCompile(`--- SKIP: \S+`).FindAllString(out, -1))
				})
			}
		})
	}
}

// withLibraries returns the paths of programs of this machine and of their shared libraries, except the C library.
func withLibraries(t *testing.T, programs ...string) (files []string) {
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatalf("%v: apt install lmdb-utils tdb-tools", err)
		}
		out, err := exec.Command("ldd", path).Output()
		must(t, err)
		files = append(files, path)
		for _, library := range regexp.MustCompile(`=> (/\S+)`).FindAllStringSubmatch(string(out), -1) {
			if !strings.Contains(library[1], "/libc.so") && !slices.Contains(files, library[1]) {
				files = append(files, library[1])
			}
		}
	}
	return files
}
