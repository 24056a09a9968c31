package oldcode

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/leaktest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestOnlyReplacedCodeCounts(t *testing.T) {
	for mapping, want := range map[string]string{
		"r-xp /usr/lib/libssl.so.3 (deleted)":          "/usr/lib/libssl.so.3",
		"r-xp /usr/lib/libssl.so.3.dpkg-new (deleted)": "/usr/lib/libssl.so.3",
		"r-xp /opt/my app/run (deleted)":               "/opt/my app/run",
		"r-xp /usr/lib/libssl.so.3":                    "",
		"r--p /usr/lib/locale/archive (deleted)":       "",
		"rwxs /memfd:jit (deleted)":                    "",
		"rwxs /dev/zero (deleted)":                     "",
		"r-xp /var/tmp/jna123.so (deleted)":            "",
		"r-xs /var/lib/app/#4711 (deleted)":            "",
	} {
		permissions, path, _ := strings.Cut(mapping, " ")
		if got := replacedIn(strings.NewReader("7f00-7f10 " + permissions + " 00000000 fe:01 1234      " + path + "\n")); got != want {
			t.Errorf("%s: got %q, want %q", mapping, got, want)
		}
	}
}

func TestAReplacedExecutableIsFound(t *testing.T) {
	cache, err := os.MkdirTemp("/var/cache", "hanode-test") // a temporary directory would be ignored
	if err != nil {
		t.Skip("needs root: ", err)
	}
	defer os.RemoveAll(cache)
	program := filepath.Join(cache, "sleep")
	install := func() {
		if out, err := exec.Command("sh", "-ec", `cp /bin/sleep "$0.new"; mv "$0.new" "$0"`, program).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	install()
	cmd := exec.Command(program, "300")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cmd.Process.Kill(); cmd.Wait() }()
	pids := []int{1 << 30, cmd.Process.Pid} // the first has exited
	if f := Find(pids); f != (Finding{}) {
		t.Fatalf("before the upgrade: %+v", f)
	}
	install()
	for deadline := time.Now().Add(tier.Timeout(30 * time.Second)); Find(pids) != (Finding{cmd.Process.Pid, program}); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) { // Start returns before the program is mapped
			t.Fatalf("after the upgrade: %+v", Find(pids))
		}
	}
}

func BenchmarkFind(b *testing.B) {
	cmd := exec.Command("sleep", "300")
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	defer func() { cmd.Process.Kill(); cmd.Wait() }()
	for b.Loop() {
		Find([]int{cmd.Process.Pid})
	}
}

func TestFindLeavesNoFileOpen(t *testing.T) {
	leaktest.Check(t)
	Find([]int{os.Getpid()})
}

func TestTheStampChangesWhenSoftwareIsInstalled(t *testing.T) {
	defer func(paths []string) { upgraded = paths }(upgraded)
	upgraded = []string{t.TempDir() + "/status"}
	before := Stamp()
	if err := os.WriteFile(upgraded[0], nil, 0o600); err != nil || Stamp() == before {
		t.Errorf("the stamp is still %d: %v", before, err)
	}
}
