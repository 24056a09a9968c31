package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/admin/import/convert"
	"github.com/hanode/hanode/internal/test/tier"
)

const (
	shopConf = `vrrp_instance SHOP {
    state MASTER
    interface eth0
    virtual_router_id 7
    priority 150
    virtual_ipaddress {
        192.0.2.7/24
    }
}
`
	shapesDir = "../../internal/admin/import/convert/testdata/"
)

// keepalivedFiles writes files into the directory of the test and returns their paths.
func (w *world) keepalivedFiles(files ...string) (out []string) {
	w.t.Helper()
	for i := 0; i < len(files); i += 2 {
		path := filepath.Join(w.dir, files[i])
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			w.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(files[i+1]), 0o644); err != nil {
			w.t.Fatal(err)
		}
		out = append(out, path)
	}
	return out
}

func TestTheFilesOfBothNodesBecomeASpec(t *testing.T) {
	w := newWorld(t)
	f := w.keepalivedFiles("lb1.conf", shopConf, "lb2.conf", strings.NewReplacer("MASTER", "BACKUP", "150", "100").Replace(shopConf))
	r := w.want(0, `nodes    = ["lb1", "lb2"]`, "lb2.conf:7  192.0.2.7/24\n      vip \"192.0.2.7/24\"", "import", "keepalived", f[0], f[1])
	if _, wrong := spec.Parse("", []byte(r.out)); len(wrong) > 0 {
		t.Errorf("%v\n%s", wrong, r.out)
	}
	w.want(0, `nodes    = ["east", "west"]`, "", "import", "keepalived", "--nodes", "east,west", f[0], f[1])
	w.want(0, "no problems found", "", "import", "keepalived", "--diagnose", f[0], f[1])
	w.want(0, `nodes    = ["a", "b"]`, "its settings are unknown", "import", "keepalived", f[0])
	if len(w.Orders) != 0 {
		t.Errorf("ordered %q", w.Orders)
	}
}

func TestWhatIsWrongOrNotCarriedIsExitStatus1(t *testing.T) {
	w := newWorld(t)
	w.want(1, "the check proxy_lives cannot trigger a failover of front", "", "import", "keepalived", "--diagnose", shapesDir+"proxy-on-three-nodes/n1.conf", shapesDir+"proxy-on-three-nodes/n2.conf")
	w.want(1, "nopreempt does not work with state MASTER", "", "import", "keepalived", "--diagnose", shapesDir+"secrets-that-return-at-once/v1.conf", shapesDir+"secrets-that-return-at-once/v2.conf")
	w.want(1, `service "uplink"`, `"nexthop" is not supported`, "import", "keepalived", shapesDir+"policy-routing/fw1.conf", shapesDir+"policy-routing/fw2.conf")
	r := w.run("import", "keepalived", "--json", shapesDir+"broken-pair/p.conf", shapesDir+"broken-pair/q.conf")
	var got struct {
		Nodes    []string
		Text     string
		Told     []toldLine
		Problems []struct {
			File, Severity, Text string
			Line                 int
		}
	}
	if err := json.Unmarshal([]byte(r.out), &got); err != nil || r.status != 1 || r.errOut != "" {
		t.Fatalf("exit %d, %v\n%s%s", r.status, err, r.out, r.errOut)
	}
	if strings.Join(got.Nodes, " ") != "p q" || !strings.Contains(got.Text, `service "vi-1"`) || len(got.Told) < 10 || len(got.Problems) < 8 || got.Problems[0].Line == 0 || got.Problems[0].File == "" {
		t.Errorf("%+v", got)
	}
}

func TestOneFileWithConditionsIsReadForEachNode(t *testing.T) {
	w := newWorld(t)
	file := shapesDir + "one-file-for-both/keepalived.conf"
	w.want(0, `nodes    = ["east", "west"]`, "", "import", "keepalived", file)
	w.want(0, `nodes    = ["n2", "n1"]`, "", "import", "keepalived", "--nodes", "n1=west,n2=east", file)
	w.want(2, "", "are for east, west, but no node has such a name", "import", "keepalived", "--nodes", "n1,n2", file)
}

// A file from another machine may name anything: what it includes is looked for beside it alone.
func TestIncludesAreReadFromBesideTheFileOnly(t *testing.T) {
	w := newWorld(t)
	f := w.keepalivedFiles("in/keepalived.conf", "include conf.d/*.conf\ninclude /etc/keepalived/more.conf\n", "in/conf.d/shop.conf", shopConf, "in/more.conf", strings.ReplaceAll(strings.ReplaceAll(shopConf, "SHOP", "MORE"), "2.7", "2.8"),
		"secret", "password 1234\n")
	w.want(0, `service "more"`, "", "import", "keepalived", f[0])
	for _, name := range []string{"../secret", filepath.Join(w.dir, "secret"), "link", "/etc/passwd", "/dev/zero"} {
		w.keepalivedFiles("in/keepalived.conf", shopConf+"include "+name+"\n")
		if name == "link" {
			if err := os.Symlink("../secret", filepath.Join(w.dir, "in/link")); err != nil {
				t.Fatal(err)
			}
		}
		if r := w.want(1, `service "shop"`, "error: cannot read ", "import", "keepalived", f[0]); strings.Contains(r.errOut, "password") || strings.Contains(r.errOut, "root") {
			t.Errorf("%s was read:\n%s", name, r.errOut)
		}
	}
}

func TestWhatIsNoConfigurationOfKeepalivedIsExitStatus2(t *testing.T) {
	w := newWorld(t)
	f := w.keepalivedFiles("haproxy.cfg", "frontend web\n  bind :80\n", "empty", "", "shop.conf", shopConf)
	w.want(2, "", "no vrrp_instance found", "import", "keepalived", f[0])
	w.want(2, "", "no vrrp_instance found", "import", "keepalived", f[1])
	w.want(2, "", "specify an existing file", "import", "keepalived", filepath.Join(w.dir, "nothing"))
	w.want(2, "", "2 files but 1 name in", "import", "keepalived", "--nodes", "a", f[2], f[2])
	w.want(2, "", "expected the keepalived.conf of each node", "import", "keepalived")
}

func TestWhoCanChangeAProgramIsSeen(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("the files of the test belong to a user: root is needed")
	}
	w := newWorld(t)
	f := w.keepalivedFiles("check.sh", "#!/bin/sh\n", "d/check.sh", "#!/bin/sh\n")
	if who := changeable(f[0]); who != "" {
		t.Errorf("a file of root's: %s", who)
	}
	for path, mode := range map[string]os.FileMode{f[0]: 0o777, filepath.Dir(f[1]): 0o777} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	for i, want := range []string{f[0] + " is world-writable on this machine", filepath.Dir(f[1]) + " is world-writable on this machine"} {
		if who := changeable(f[i]); who != want {
			t.Errorf("%q, want %q", who, want)
		}
	}
	if err := os.Chown(f[0], 12345, 0); err != nil {
		t.Fatal(err)
	}
	if who := changeable(f[0]); !strings.Contains(who, "is owned by user 12345") {
		t.Errorf("%q", who)
	}
	if who := changeable("/no/such/program"); who != "" {
		t.Errorf("a program that is not here: %s", who)
	}
}

// allocated is the number of bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestImportLimitsApplyBeforeTheInputIsRead(t *testing.T) {
	w := newWorld(t)
	f := w.keepalivedFiles("many/keepalived.conf", shopConf+"include *.inc\n", "huge/keepalived.conf", shopConf+"include *.inc\n")
	sparse := func(name string, size int64) {
		if err := os.Truncate(w.keepalivedFiles(name, "")[0], size); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 200 {
		sparse(fmt.Sprintf("many/%d.inc", n), 1<<20)
	}
	sparse("huge/1.inc", 1<<30)
	var conditions strings.Builder
	for n := range 1000 {
		fmt.Fprintf(&conditions, "@n%d instance x\n", n)
	}
	f = append(f, w.keepalivedFiles("conditions.conf", shopConf+conditions.String())...)
	for k, c := range []struct {
		status    int
		out, said string
	}{{1, "shop", "bytes in total"}, {1, "shop", "1.inc is larger than"}, {2, "", "1000 nodes are named"}} {
		if n := allocated(func() { w.want(c.status, c.out, c.said, "import", "keepalived", f[k]) }); n > 100<<20 {
			t.Errorf("%s: %d MiB were allocated", f[k], n>>20)
		}
	}
}

// A quadratic report takes about 200 times as long.
func TestTheReportOfAnImportTakesLinearTime(t *testing.T) {
	tier.Timing(t)
	w := newWorld(t)
	used := func() time.Duration {
		var u syscall.Rusage
		syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	cost := func(lines int) time.Duration {
		f := w.keepalivedFiles("k.conf", fmt.Sprintf("%s~SEQ(N, %d) unknown$N\n", shopConf, lines))
		runtime.GC()
		before := used()
		if r := w.run("import", "keepalived", f[0]); !strings.Contains(r.errOut, fmt.Sprint("unknown", lines)) {
			t.Fatalf("exit %d, and line %d is not reported", r.status, lines)
		}
		return used() - before
	}
	if small, large := cost(2000), cost(32000); large > 50*small {
		t.Errorf("16 times the lines took %v instead of %v", large, small)
	}
}

func TestImportFindsScriptsAndReadsThemWithinLimits(t *testing.T) {
	w := newWorld(t)
	const stops = "#!/bin/sh\nmysql -psecret -e 'select 1' || killall keepalived\n"
	f := w.keepalivedFiles("node/scripts/a.sh", stops, "node/b.sh", stops, "installed.sh", stops, "large.sh", stops+strings.Repeat("#", convert.MaxScript), "plain.sh", stops)
	for _, name := range f[2:4] {
		if err := os.Chmod(name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	pipe := filepath.Join(w.dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path   string
		status int
		said   string
	}{
		{"/etc/keepalived/scripts/a.sh", 1, "killall at " + f[0] + ":2"}, {"/opt/no-such-directory/b.sh", 1, "killall at " + f[1] + ":2"}, {f[2], 1, "killall at " + f[2] + ":2"},
		{f[3], 0, "was not examined: it is larger than"}, {f[4], 1, "is not executable"}, {pipe, 0, "was not examined"}, {"/bin/true", 0, `check "c"`},
	} {
		conf := w.keepalivedFiles("node/keepalived.conf", "vrrp_script c {\nscript "+c.path+"\n}\n"+strings.Replace(shopConf, "state MASTER", "track_script { c }", 1))[0]
		if r := w.want(c.status, "shop", c.said, "import", "keepalived", "--script-user", "nobody", conf); strings.Contains(r.errOut, "secret") || strings.Contains(r.out, `"root"`) {
			t.Errorf("%s: the report quotes the script, or it runs as root:\n%s%s", c.path, r.out, r.errOut)
		}
		if c.status == 1 {
			w.want(1, c.said, "", "import", "keepalived", "--diagnose", conf)
		}
	}
}
