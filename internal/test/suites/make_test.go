package main

import (
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

func TestMain(m *testing.M) {
	if os.Getenv("RUN_AS_SUITES") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// recorder replaces the programs that suites start. It prints its variables and arguments, and reports a passed test.
const recorder = `#!/bin/sh
[ "$1" != env ] || exit 0
echo "called" $(env | grep ^HANODE_) "$@" "" >&2
echo '{"Action":"pass","Test":"TestX"}'
`

// fakeMake returns a function that runs the real Makefile and this program in a tree of recorders.
func fakeMake(t *testing.T) func(args ...string) (string, error) {
	dir := t.TempDir()
	files := fstest.MapFS{"Makefile": {Data: must(os.ReadFile(root + "/Makefile"))}}
	for _, name := range []string{"go", "hanode", "volbench", "submake", "git"} {
		files["bin/"+name] = &fstest.MapFile{Data: []byte(recorder), Mode: 0o755}
	}
	files["bin/tar"] = &fstest.MapFile{Data: []byte("#!/bin/sh\n"), Mode: 0o755}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return func(args ...string) (string, error) {
		cmd := exec.Command("make", append(args, "MAKE=submake", "RUNNER="+must(os.Executable()))...)
		cmd.Dir, cmd.Env = dir, []string{"RUN_AS_SUITES=1", "HOME=/home", "PATH=" + dir + "/bin:" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		return strings.ReplaceAll(string(out), dir, "TREE"), err
	}
}

func TestReleasedTargetsAndVariablesKeepWorking(t *testing.T) {
	run := fakeMake(t)
	for line := range strings.Lines(string(must(os.ReadFile("testdata/targets.txt")))) {
		if line[0] == '#' {
			continue
		}
		fields := strings.Split(strings.TrimSpace(line), " | ")
		out, err := run(strings.Fields(fields[0])...)
		if err != nil {
			t.Errorf("make %s: %v\n%s", fields[0], err, out)
			continue
		}
		calls := strings.Join(regexp.MustCompile(`(?m)^called .*`).FindAllString(out, -1), "\n")
		for _, want := range fields[1:] {
			if !strings.Contains(calls, " "+want+" ") {
				t.Errorf("make %s does not pass %q:\n%s", fields[0], want, calls)
			}
		}
	}
}

func TestHelpFitsOnOneScreen(t *testing.T) {
	out := must(fakeMake(t)("help"))
	if strings.Count(out, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(out) || !strings.Contains(out, "test-cluster") {
		t.Errorf("the help must list the targets within 80 columns and 23 lines:\n%s", out)
	}
}

func TestAWrongNameIsExplained(t *testing.T) {
	run := fakeMake(t)
	for args, want := range map[string]string{
		"suite NAME=nothing":    "timing, long",
		"suite NAME=test-fence": "make suite NAME=fence",
		"suite NAME=drbd":       "make bench NAME=drbd",
		"bench-nothing":         "failover, ultrafast",
		"test-cibs":             "CIBS: set it to a directory",
	} {
		if out, err := run(strings.Fields(args)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("make %s must fail with %q: %v\n%s", args, want, err, out)
		}
	}
}

func TestASuitePassesOnlyIfItsTestsRan(t *testing.T) {
	for pattern, want := range map[string]string{
		"Passes|NotSelected": "",
		"Passes|Skips":       "TestSkips/inner had to skip: .*needs a program",
		"Passes|Fails":       "TestFails failed",
		"NotSelected":        "no test ran",
	} {
		err := entry{steps: []step{{packages: "./testdata/outcomes", run: pattern}}}.run(t.Context(), io.Discard)
		if (err == nil) != (want == "") || err != nil && !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("%s: got %v, want %q", pattern, err, want)
		}
	}
}

func TestEverySuiteInTheManualExists(t *testing.T) {
	command := regexp.MustCompile(`make (suite|bench)\s+NAME=([a-z-]+)`)
	seen := 0
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return nil // other tests create and remove files
		}
		for _, m := range command.FindAllStringSubmatch(string(must(os.ReadFile(path))), -1) {
			seen++
			if _, err := find(m[1], m[2]); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		return nil
	})
	if err != nil || seen == 0 {
		t.Errorf("found %d commands: %v", seen, err)
	}
}
