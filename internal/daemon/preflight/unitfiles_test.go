package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hanode/hanode/cluster/spec"
)

// unitTree creates files below a temporary directory. A text that begins with "-> " is a symbolic link.
func unitTree(t *testing.T, files map[string]string) machine {
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, link := strings.CutPrefix(text, "-> "); err == nil && link {
			err = os.Symlink(target, path)
		} else if err == nil {
			err = os.WriteFile(path, []byte(text), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return machine{units: []string{filepath.Join(dir, "etc"), filepath.Join(dir, "lib")}}
}

func TestAllDropInsOfAUnitAreFoundInSystemdsOrder(t *testing.T) {
	m := unitTree(t, map[string]string{
		"lib/db-main@.service":               "unit",
		"etc/sql@.service":                   "-> ../lib/db-main@.service",
		"lib/db-main@one.service.d/1.conf":   "instance",
		"lib/db-main@.service.d/1.conf":      "hidden by the instance",
		"lib/db-main@.service.d/2.conf":      "hidden by etc",
		"etc/db-main@.service.d/2.conf":      "template",
		"etc/db-.service.d/3.conf":           "prefix",
		"etc/sql@one.service.d/4.conf":       "alias",
		"lib/service.d/5.conf":               "all",
		"etc/service.d/1.conf":               "hidden by a more specific one",
		"lib/db-main@.service.d/6.conf":      "masked",
		"etc/db-main@.service.d/6.conf":      "-> /dev/null",
		"etc/db-main@.service.d/7.conf.orig": "not a drop-in",
		"etc/db-main@two.service.d/8.conf":   "another instance",
	})
	for _, name := range []string{"db-main@one.service", "sql@one.service"} {
		texts, err := m.text(name)
		if got := strings.Join(texts, ","); err != nil || got != "unit,instance,template,prefix,alias,all," {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestUnitFilesThatCannotBeUsedAreRefused(t *testing.T) {
	const unit = "[Service]\nExecStart=/bin/true\n"
	m := unitTree(t, map[string]string{"lib/masked.service": unit, "etc/masked.service": "-> /dev/null", "lib/big.service": unit, "lib/endless.service": "-> /dev/zero",
		"lib/lost.service": unit, "lib/lost.service.d/user.conf": "-> /no/such/file", "lib/loop.service": "-> pool.service", "lib/pool.service": "-> loop.service"})
	lib := m.units[1]
	if err := os.Truncate(lib+"/big.service", 1<<40); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(lib+"/fifo.service", 0o644); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"masked": "is masked", "big": "too large", "endless": "not a regular file", "fifo": "not a regular file", "lost": "user.conf",
		"loop": "symbolic links", "../lib/lost": "not a path", "none": "there is no unit"} {
		if _, err := m.convert(name, spec.UnitHost{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

// useUnits replaces the units of this machine until the end of the test.
func useUnits(t *testing.T, files map[string]string) {
	real := thisMachine
	t.Cleanup(func() { thisMachine = real })
	thisMachine = unitTree(t, files)
	thisMachine.run = filepath.Join(thisMachine.units[0], "../run")
}

func TestAUnitRunsWithoutSystemdOnlyIfItsCommandIsKnown(t *testing.T) {
	useUnits(t, map[string]string{"lib/app.service": daemonUnit, "lib/odd.service": "[Service]\nExecStart=bin/relative\n",
		"lib/loop.service": daemonUnit, "lib/loop.service.d": "-> loop.service.d",
		"lib/db-main@.service": daemonUnit, "lib/db-@.service.d/a.conf": "[Service]\nExecStart=\nExecStart=/bin/other\n"})
	wantText(t, fmt.Sprint(FromUnit("app")), `["/bin/daemon"]`)
	wantText(t, errorOf(FromUnit("odd")), "cannot run without systemd")
	wantText(t, errorOf(FromUnit("none")), "there is no unit")
	wantText(t, errorOf(thisMachine.text("loop.service")), "cannot read the drop-ins")
	wantText(t, UnitCommand("db-main@1.service"), "[/bin/other]")
	wantText(t, UnitCommand("none.service"), "")
}
