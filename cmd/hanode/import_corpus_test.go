package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/spec"
)

// TestCorpusOfKeepalivedFilesHasNoSilentDifference imports the samples of Debian's keepalived package, which it downloads,
// and every DIR/*/*.conf if HANODE_KEEPALIVED_CORPUS names a directory. No script is run.
//
// The judge does not use the importer's parser. It goes through each file line by line, and accepts a line if the
// report names a difference or a reason for it, or if changing the line changes the spec. If keepalived is installed,
// each line that keepalived --config-test rejects must also be reported as a problem or as not carried.
func TestCorpusOfKeepalivedFilesHasNoSilentDifference(t *testing.T) {
	if os.Getenv("HANODE_CONVERTERS") == "" {
		t.Skip("set HANODE_CONVERTERS=1, or run make test-converters")
	}
	dir := t.TempDir()
	get := exec.Command("sh", "-ec", "apt-get download keepalived; dpkg-deb -x keepalived_*.deb .")
	if get.Dir = dir; get.Run() != nil {
		t.Fatal("apt-get download keepalived failed: run apt-get update first")
	}
	files, _ := filepath.Glob(dir + "/usr/share/doc/keepalived/samples/keepalived.conf.*")
	if len(files) < 20 {
		t.Fatalf("the package has only %d samples", len(files))
	}
	if corpus := os.Getenv("HANODE_KEEPALIVED_CORPUS"); corpus != "" {
		more, _ := filepath.Glob(corpus + "/*/*.conf")
		if len(more) == 0 {
			t.Fatalf("there is no %s/*/*.conf", corpus)
		}
		files = append(files, more...)
	}
	count := map[string]int{}
	for _, file := range files {
		t.Run(filepath.Base(filepath.Dir(file))+"/"+filepath.Base(file), func(t *testing.T) { judgeImport(t, file, count, true) })
	}
	t.Logf("%d files: %v", len(files), count)
}

// The same judge on the files in the repository, so that make test runs it.
func TestNoLineOfTheTestSetUpsIsDroppedSilently(t *testing.T) {
	files, _ := filepath.Glob(shapesDir + "*/*.conf")
	count := map[string]int{}
	for _, file := range files {
		t.Run(strings.TrimPrefix(file, shapesDir), func(t *testing.T) { judgeImport(t, file, count, false) })
	}
	if count["changes the spec"] < 100 {
		t.Errorf("too few lines were judged: %v", count)
	}
}

type importResult struct {
	Text     string
	Told     []toldLine
	Problems []struct {
		File string
		Line int
	}
	status int
}

var (
	confComment = regexp.MustCompile(`(^|\s)[#!].*`)
	specComment = regexp.MustCompile(`(?m)^\s*#.*`)
	quotedText  = regexp.MustCompile(`"[^"]*"`)
	// containers only open a block, or produce other lines; those lines are judged.
	containers = regexp.MustCompile(`^(global_defs|notification_email|group|virtual_ipaddress(_excluded)?|virtual_routes|virtual_rules|track_(script|process|interface))?[\s{}]*$|^(include\s|\$\w+=)`)
	// descended are the blocks for which a reported difference does not cover their lines.
	descended = regexp.MustCompile(`^(@\S+\s+)?vrrp_(instance|script|sync_group|track_process)`)
)

func judgeImport(t *testing.T, original string, count map[string]int, configTest bool) {
	w := newWorld(t)
	if err := os.CopyFS(w.dir+"/conf", os.DirFS(filepath.Dir(original))); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(w.dir, "conf", filepath.Base(original))
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	with := func(n int, line string) (r importResult) {
		changed := slices.Clone(lines)
		changed[n] = line
		w.keepalivedFiles("conf/"+filepath.Base(file), strings.Join(changed, "\n"))
		out := w.run("import", "keepalived", "--json", file)
		json.Unmarshal([]byte(out.out), &r) // a refusal has no spec
		r.Text, r.status = specComment.ReplaceAllString(r.Text, ""), out.status
		return r
	}
	base := with(0, lines[0])
	if base.status == 2 {
		if regexp.MustCompile(`(?m)^\s*(vrrp_instance|virtual_server)\s`).Match(text) {
			t.Error("the file was refused")
		}
		count["files refused"]++
		return
	}
	count[fmt.Sprint("files with exit status ", base.status)]++
	if _, wrong := spec.Parse("", []byte(base.Text)); len(wrong) > 0 {
		t.Errorf("the spec is not valid: %v", wrong)
	}
	kinds := map[int][]string{}
	for _, x := range base.Told {
		if x.File == file {
			kinds[x.Line] = append(kinds[x.Line], x.Kind)
		}
	}
	if lost := slices.ContainsFunc(base.Told, func(x toldLine) bool { return x.Kind == "not-carried" }); lost != (base.status == 1) {
		t.Errorf("exit status %d", base.status)
	}
	var rejected map[int]string
	if configTest {
		rejected = rejectedByKeepalived(file)
	}
	for _, p := range base.Problems {
		if _, ok := rejected[p.Line]; ok {
			count["rejected by both"]++
		}
		delete(rejected, p.Line)
	}
	var covered []bool // for each open block: the report speaks for all of it
	last := false
	for n, raw := range lines {
		line := strings.TrimSpace(confComment.ReplaceAllString(strings.TrimPrefix(raw, "\ufeff"), ""))
		k := kinds[n+1]
		reported := slices.ContainsFunc(k, func(k string) bool { return k != "carried" })
		if why, ok := rejected[n+1]; ok && line != "}" && !slices.Contains(covered, true) && !slices.Contains(k, "not-carried") {
			t.Errorf("keepalived rejects line %d, and the import does not say so: %s", n+1, why)
		}
		switch {
		case containers.MatchString(line):
		case reported:
			count["reported"]++
		case slices.Contains(covered, true):
			count["in a reported block"]++
		case len(k) == 0:
			t.Errorf("line %d is not in the report: %s", n+1, line)
		case slices.ContainsFunc(mutations(line), func(m string) bool { r := with(n, m); return r.Text != "" && r.Text != base.Text }):
			count["changes the spec"]++
		default:
			t.Errorf("line %d is reported as carried, but has no effect on the spec: %s", n+1, line)
		}
		if line != "" && line != "{" {
			last = slices.Contains(k, "not-carried") || reported && !descended.MatchString(line)
		}
		for _, c := range quotedText.ReplaceAllString(line, "") {
			if c == '{' {
				covered = append(covered, last)
			} else if c == '}' && len(covered) > 0 {
				covered = covered[:len(covered)-1]
			}
		}
	}
}

// mutations are the line with another value, and no line unless it opens a block.
func mutations(line string) (out []string) {
	for _, at := range regexp.MustCompile(`\d+`).FindAllStringIndex(line, -1) {
		n, _ := strconv.Atoi(line[at[0]:at[1]])
		out = append(out, line[:at[0]]+strconv.Itoa(n+1)+line[at[1]:])
	}
	if words := strings.Fields(line); len(words) > 1 {
		out = append(out, words[0]+" x"+strings.Join(words[1:], " "))
	}
	if !strings.ContainsAny(line, "{}") {
		out = append(out, "")
	}
	return out
}

var (
	rejectedLine = regexp.MustCompile(`Line (\d+)\) (.*)`)
	// notComparable are complaints that depend on the machine or on keepalived's version, and warnings about lines that work.
	notComparable = regexp.MustCompile(`doesn't exist|does not exist|[Uu]nable to set|deprecated|Please use|no kernel support|Invalid smtp server|track script .* not found|_interval '0'|'0' outside range \[0\.0`)
)

// rejectedByKeepalived runs keepalived --config-test in a network namespace of its own, and returns its complaints by line.
// It stops at a misplaced brace, after which keepalived complains about correct lines too.
func rejectedByKeepalived(file string) map[int]string {
	out, _ := exec.Command("unshare", "--map-root-user", "--net", "keepalived", "--vrrp", "--config-test", "--use-file", file).CombinedOutput()
	rejected := map[int]string{}
	for _, m := range rejectedLine.FindAllStringSubmatch(string(out), -1) {
		if n, _ := strconv.Atoi(m[1]); !notComparable.MatchString(m[2]) {
			rejected[n] = m[2]
		}
		if strings.ContainsAny(m[2], "{}") {
			break
		}
	}
	return rejected
}
