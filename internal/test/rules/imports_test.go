package rules

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/hanode/hanode/"

// lazyRegexp replaces a package of the standard library, so every package may import it.
const lazyRegexp = "internal/base/lazyregexp"

// sockets replaces the dialer and the listeners of package net, so every package may import it.
const sockets = "internal/base/sockets"

// humanUnits formats sizes and durations. It is pure, and every package may import it.
const humanUnits = "internal/base/human"

type pkg struct {
	ImportPath string
	Dir        string
	Imports    []string
	GoFiles    []string
}

var packageList = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,GoFiles", "./...")
	cmd.Dir = "../../.."
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

func packages(t *testing.T) []pkg {
	t.Helper()
	b, err := packageList()
	if err != nil {
		t.Fatal(err)
	}
	var out []pkg
	dec := json.NewDecoder(strings.NewReader(string(b)))
	for {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return out
		} else if err != nil {
			t.Fatal(err)
		}
		p.ImportPath = strings.TrimPrefix(p.ImportPath, module)
		for i := range p.Imports {
			p.Imports[i] = strings.TrimPrefix(p.Imports[i], module)
		}
		out = append(out, p)
	}
}

// within says whether a package is a room or lies in it.
func within(path, room string) bool { return path == room || strings.HasPrefix(path, room+"/") }

// The rooms from which each room may import, beside itself and the libraries. What is not listed may import nothing of the module.
// See the picture in docs/architecture.md; a new edge needs a reason there.
var mayImport = map[string][]string{
	"cluster":           {},
	"cluster/ticket":    {"cluster"},
	"cluster/lock":      {"cluster", "cluster/ticket"},
	"cluster/lease":     {"cluster", "cluster/lock"},
	"cluster/state":     {"cluster", "cluster/lock", "cluster/ticket", "internal/base/pbwire"},
	"cluster/spec":      {"cluster", "cluster/iproute", "cluster/schedule"},
	"cluster/iproute":   {},
	"cluster/link":      {"cluster", "internal/base/boottime"},
	"cluster/raft":      {"internal/base/smallfile"},
	"cluster/gossip":    {"cluster"},
	"cluster/placement": {"cluster"},

	"failover/alarm":     {},
	"failover/claim":     {"cluster", "failover/plan"},
	"failover/forecast":  {"cluster"},
	"failover/uptime":    {},
	"failover/plan":      {"cluster", "cluster/lock", "cluster/ticket"},
	"failover/decide":    {"cluster", "failover/remedy", "failover/claim", "cluster/lock", "cluster/lease", "cluster/state", "cluster/ticket", "failover/alarm", "failover/plan", "failover/uptime", "internal/base/pbwire"},
	"failover/supervise": {"cluster", "failover/remedy", "internal/base/cgroup", "internal/base/drain", "internal/base/page", "internal/base/rt"},
	"failover/remedy":    {"cluster", "failover/plan"},
	"failover/agent":     {"cluster", "failover/remedy", "failover/supervise", "internal/base/cgroup", "internal/base/meminfo", "internal/base/rt"},
	"failover/power":     {"cluster", "failover/supervise", "internal/base/cgroup"},
	"failover/residue":   {"cluster", "failover/supervise", "internal/base/boottime", "internal/base/cgroup", "internal/base/mounts", "internal/base/smallfile"},
	"failover/notify":    {"cluster", "failover/alarm"},
	"failover/service": {"cluster", "cluster/spec", "cluster/state", "cluster/ticket", "failover/agent", "failover/alarm", "failover/decide", "failover/supervise", "internal/base/cgroup",
		"internal/base/page", "internal/base/rt", "failover/plan", "failover/remedy"},

	"netid":              {"cluster", "cluster/iproute", "internal/base/boottime", "internal/base/smallfile"},
	"replication":        {"cluster", "cluster/lock", "cluster/ticket", "internal/base/boottime", "internal/base/loopdev", "internal/base/mounts", "internal/base/page", "internal/base/selinux", "internal/base/smallfile"},
	"replication/server": {"cluster", "cluster/link", "replication", "failover/supervise", "internal/base/cgroup", "internal/base/page", "internal/base/pki", "internal/base/rt"},

	humanUnits:                       {},
	lazyRegexp:                       {},
	"internal/base/pbwire":           {},
	"internal/base/smallfile":        {},
	"internal/base/mounts":           {},
	"internal/base/meminfo":          {},
	"internal/base/loopdev":          {},
	"internal/base/selinux":          {},
	"internal/base/drain":            {},
	"internal/base/logpipe":          {},
	"internal/base/cgroup":           {"internal/base/mounts"},
	"internal/base/boottime":         {"cluster"},
	"internal/base/pki":              {"cluster", "internal/base/smallfile"},
	"internal/base/page":             {"cluster", "internal/base/boottime"},
	"internal/base/rt":               {"cluster", "internal/base/boottime"},
	"internal/daemon/guard":          {"cluster", "internal/base/cgroup", "internal/base/page", "internal/base/rt"},
	"internal/api":                   {"internal/base/smallfile", "failover/claim"},
	"internal/daemon/disks":          {"cluster", "internal/base/smallfile", "replication"},
	"internal/api/incident":          {"failover/alarm", "internal/api"},
	"internal/daemon/platform":       {"cluster", "failover/supervise/unit", "netid/gate", "replication/image", "replication/memory/region", "replication/volume", "internal/api", "internal/base/cgroup"},
	"internal/daemon/verify":         {"cluster", "failover/alarm", "internal/api"},
	"internal/daemon/verify/collect": {"cluster", "netid/name", "replication/image", "internal/api", "internal/base/meminfo", "internal/base/mounts", "internal/daemon/verify"},
	"internal/admin/health":          {"internal/api"},
	"internal/admin/ui":              {"internal/api", "internal/admin/health"},
	"internal/admin/action":          {"internal/api"},
	"internal/admin/terminal":        {"internal/api", "internal/admin/action", "internal/admin/health", "internal/admin/ui"},
	"internal/admin/cli":             {"internal/api", "internal/admin/ui"},
	"internal/admin/web":             {"internal/api", "internal/admin/action", "internal/admin/health", "internal/admin/ui"},
	"internal/daemon/member": {"cluster", "failover/decide", "internal/base/boottime", "internal/base/pki", "internal/base/rt", "internal/base/smallfile", "failover/uptime",
		"internal/daemon/membership", "internal/daemon/snapshot"},
	"internal/daemon/witness": {"cluster", "failover/decide", "internal/api", "internal/daemon/arbiter", "internal/admin/cli", "internal/base/logpipe",
		"internal/daemon/member", "internal/base/pki", "internal/base/rt", "internal/admin/ui", "internal/daemon/membership"},

	"internal/daemon/membership": {"cluster", "internal/base/pki"},
	"internal/daemon/snapshot":   {"cluster", "failover/decide", "failover/plan", "internal/api", "internal/daemon/membership"},
	"internal/daemon/local": {"cluster", "failover/agent", "failover/decide", "internal/api", "internal/daemon/data", "replication/loss",
		"replication/server"},
	"internal/daemon/survey": {"cluster", "internal/api", "internal/daemon/snapshot", "internal/daemon/tickets", "failover/plan", "failover/claim"},
	"internal/daemon/moves": {"cluster", "failover/decide", "replication/loss", "internal/api", "internal/daemon/commit",
		"internal/daemon/site", "internal/daemon/snapshot", "internal/daemon/survey", "internal/daemon/tickets", "failover/claim", "internal/base/smallfile", "failover/alarm", "failover/agent", "failover/remedy", "failover/forecast", "failover/service", "failover/supervise", "failover/plan"},
	"internal/daemon/commit": {"failover/claim", "cluster", "failover/decide", "failover/plan", "internal/api", "internal/daemon/membership", "internal/daemon/peers",
		"internal/daemon/snapshot"},
	"internal/daemon/daemontest": {"cluster", "failover/decide", "internal/api", "internal/daemon/commit", "internal/daemon/peers",
		"internal/daemon/snapshot"},
	"internal/daemon/peers": {"cluster", "internal/api", "internal/daemon/snapshot"},
	"internal/daemon/inventory": {"cluster", "failover/claim", "internal/api", "internal/daemon/commit", "internal/daemon/disks", "internal/daemon/local", "internal/daemon/membership",
		"internal/daemon/peers", "internal/daemon/site", "internal/daemon/snapshot", "replication/loss"},
	"internal/daemon/restorepoints": {"cluster", "internal/api", "internal/daemon/snapshot", "replication/delta", "replication/recorder"},
	"internal/daemon/admit":         {"cluster", "internal/api", "internal/daemon/snapshot", "replication/loss"},
	"internal/daemon/status": {"cluster", "failover/remedy", "failover/claim", "failover/alarm", "failover/decide", "failover/notify", "failover/plan", "failover/service", "internal/api",
		"failover/supervise/launch", "internal/base/smallfile", "internal/daemon/local", "internal/daemon/membership", "internal/daemon/peers", "internal/daemon/restorepoints",
		"internal/daemon/site", "internal/daemon/snapshot", "internal/daemon/tickets", "replication", "internal/daemon/survey", "internal/daemon/admit"},
	"internal/daemon/preflight": {"cluster", "replication/tree", "replication/loss", "replication/server", "internal/base/boottime", "failover/agent", "failover/power", "failover/residue", "failover/supervise/launch",
		"failover/supervise/ocf", "failover/supervise/unit", "internal/api", "internal/base/cgroup", "internal/daemon/disks", "internal/daemon/local",
		"internal/daemon/platform", "internal/daemon/snapshot", "internal/daemon/status", "netid/name", "netid/vip"},
	"internal/daemon/verification": {"failover/plan", "failover/supervise/ocf", "failover/residue", "internal/base/cgroup", "cluster", "failover/supervise/launch", "internal/api", "internal/base/smallfile", "internal/daemon/commit",
		"internal/daemon/inventory", "internal/daemon/local", "internal/daemon/membership", "internal/daemon/peers", "internal/daemon/platform",
		"internal/daemon/preflight", "internal/daemon/site", "internal/daemon/snapshot", "internal/daemon/status", "internal/daemon/verify"},
	"internal/daemon/jobs": {"cluster", "failover/supervise", "internal/api", "internal/base/cgroup", "internal/base/smallfile", "internal/daemon/commit",
		"internal/daemon/peers", "internal/daemon/sandbox", "internal/daemon/snapshot", "internal/daemon/status", "replication/delta",
		"replication/recorder", "internal/daemon/local", "replication/server"},
	"internal/daemon/availability": {"failover/uptime", "internal/api", "internal/base/rt", "internal/base/smallfile", "internal/daemon/snapshot"},
	"internal/daemon/output":       {"cluster", "failover/supervise/launch", "internal/api", "internal/daemon/snapshot"},
	"internal/daemon/operate": {"cluster", "failover/decide", "netid/client", "internal/api", "internal/daemon/member", "internal/base/pki",
		"internal/daemon/operate", "failover/notify", "internal/base/cgroup", "internal/daemon/availability", "internal/daemon/commit",
		"internal/daemon/data", "internal/daemon/inventory", "internal/daemon/jobs", "internal/daemon/local", "internal/daemon/output",
		"internal/daemon/peers", "internal/daemon/preflight", "internal/daemon/restorepoints", "internal/daemon/site", "internal/daemon/snapshot",
		"internal/daemon/status", "internal/daemon/tickets", "internal/daemon/verification", "replication/recorder",
		"internal/daemon/moves", "internal/daemon/admit"},
	"internal/daemon/operate/services": {"cluster", "failover/claim", "failover", "replication", "internal/api", "internal/daemon/commit", "internal/daemon/inventory",
		"internal/daemon/local", "internal/daemon/restorepoints", "internal/daemon/snapshot", "internal/daemon/status",
		"internal/daemon/moves", "internal/daemon/admit"},
	"internal/daemon/operate/members": {"cluster", "failover", "replication/loss", "internal/api", "internal/base/pki",
		"internal/daemon/operate/services", "internal/daemon/commit", "internal/daemon/inventory", "internal/daemon/membership", "internal/daemon/preflight",
		"internal/daemon/snapshot", "internal/daemon/status", "internal/daemon/admit", "internal/daemon/moves", "internal/daemon/disks"},

	"internal/daemon/operate/upkeep": {"cluster", "failover", "replication/loss", "internal/api", "internal/base/pki", "internal/daemon/commit",
		"internal/daemon/inventory", "internal/daemon/local", "internal/daemon/membership", "internal/daemon/peers", "internal/daemon/snapshot",
		"internal/daemon/status", "internal/daemon/admit"},
	"internal/daemon/operate/volumes": {"cluster", "replication", "internal/api", "internal/base/boottime", "internal/base/selinux", "internal/daemon/disks",
		"internal/daemon/site", "internal/daemon/commit", "internal/daemon/inventory", "internal/daemon/local", "internal/daemon/peers",
		"internal/daemon/restorepoints", "internal/daemon/snapshot", "internal/daemon/status"},
	"internal/daemon/operate/specs": {"cluster", "failover", "replication/loss", "internal/api", "internal/daemon/site",
		"internal/daemon/operate/services", "internal/daemon/commit", "internal/daemon/inventory", "internal/daemon/membership", "internal/daemon/peers",
		"internal/daemon/preflight", "internal/daemon/snapshot", "internal/daemon/status", "internal/daemon/survey", "internal/daemon/moves", "internal/daemon/admit"},
	"internal/daemon/operate/sites": {"cluster", "failover/decide", "failover/forecast", "replication/loss", "replication/server", "internal/api",
		"internal/daemon/arbiter", "internal/base/pki", "internal/daemon/site", "internal/daemon/tickets", "internal/daemon/operate/services",
		"internal/daemon/operate/specs", "internal/daemon/commit", "internal/daemon/inventory", "internal/daemon/local", "internal/daemon/membership",
		"internal/daemon/peers", "internal/daemon/preflight", "internal/daemon/snapshot",
		"internal/daemon/moves", "internal/daemon/survey", "failover/plan", "internal/daemon/admit"},

	"internal/daemon/sandbox": {"cluster", "failover/alarm", "failover/supervise", "internal/api", "internal/base/meminfo", "internal/base/mounts"},
	"internal/daemon/site": {"cluster", "failover/decide", "internal/daemon/member", "internal/base/pki", "internal/base/smallfile",
		"internal/daemon/membership"},
	"internal/daemon/tickets":    {"cluster", "failover/decide", "internal/daemon/member", "internal/daemon/site", "internal/daemon/membership"},
	"internal/daemon/arbiter":    {"cluster", "internal/base/boottime", "internal/base/pki", "internal/base/smallfile"},
	"internal/daemon/data":       {"cluster", "failover/alarm", "failover/decide", "failover/service", "failover/supervise", "replication", "internal/api", "internal/base/boottime", "internal/base/cgroup", "internal/daemon/disks", "internal/daemon/member", "internal/base/mounts"},
	"internal/daemon/replicator": {"cluster", "failover/alarm", "failover/decide", "internal/api", "internal/base/rt", "internal/base/smallfile", "replication/loss", "replication/native"},
	"internal/daemon/dispatch":   {"cluster", "failover/decide", "failover/service", "internal/daemon/data"},
	"internal/daemon/node": {"internal/daemon/replicator", "failover/remedy", "cluster", "failover", "netid", "replication", "internal/api", "internal/base/cgroup", "internal/daemon/data",
		"internal/daemon/dispatch", "internal/daemon/guard", "internal/daemon/member", "internal/daemon/operate", "internal/daemon/platform",
		"internal/daemon/verify", "internal/base/rt", "internal/base/smallfile", "internal/daemon/site", "internal/daemon/tickets", "internal/daemon/arbiter",
		"internal/daemon/inventory", "internal/daemon/jobs", "internal/daemon/local", "internal/daemon/membership", "internal/daemon/preflight",
		"internal/daemon/status",
		"internal/daemon/disks", "internal/daemon/admit"},
	"internal/admin/examples": {},
	"internal/test/rules":     {},
	"internal/admin/ssh":      {},
	"internal/admin/import":   {"cluster"},

	"contrib/routes": {},

	"internal/test/beside":     {},
	"internal/test/browser":    {},
	"internal/sandbox/daemons": {"contrib/routes"},
	"internal/test/leaktest":   {"internal/test/tier"},
	"internal/test/nstest":     {"internal/test/tier"},
	"internal/test/seed":       {},
	"internal/test/stall":      {},
	"internal/test/tier":       {},
	"internal/test/faketime":   {},
	"internal/test/sysfault":   {},
	"internal/test/suites":     {"internal/test/tier"},
	"internal/test/machine":    {"internal/base/cgroup", "internal/test/nstest"},
	"internal/test/vm":         {"internal/test/nstest"},

	"internal/test/socketstest": {"cluster", "internal/base/boottime", "internal/test/faketime"},

	"internal/test/model":      {},
	"internal/test/mutation":   {"internal/base/cgroup", "internal/base/mounts", "internal/test/tier"},
	"internal/test/faultfs":    {"replication/journal/disk"},
	"internal/sandbox/sim":     {"cluster", "failover/claim", "failover/decide", "internal/api", "failover/plan"},
	"internal/sandbox/demoapp": {"internal/base/boottime", "internal/base/page", "replication"}, // as any application: the library for regions
	"internal/sandbox/lab":     {"cluster", "internal/api", "internal/base/boottime", "internal/base/drain", "internal/base/rt", "internal/sandbox/daemons", "internal/sandbox/demoapp", "replication/memory/examples"},
	"internal/test/operator":   {"internal/sandbox/lab/world"}, // its judge shares no code with the product
	"internal/test/volbench":   {"cluster", "internal/base/boottime", "internal/test/warm", "replication"},
	"internal/test/warm":       {},

	"cmd/hanode": {"cluster", "replication/recorder", "failover/power", "failover/supervise", "replication/server", "internal/api", "internal/admin/cli",
		"internal/admin/examples", "internal/daemon/guard", "internal/admin/import", "internal/daemon/member", "internal/daemon/node",
		"internal/daemon/operate/specs", "internal/base/cgroup", "internal/base/pki", "internal/base/smallfile", "internal/daemon/platform", "internal/admin/action",
		"internal/admin/ssh", "internal/admin/terminal", "internal/admin/ui", "internal/admin/web", "internal/daemon/witness", "internal/sandbox/sim",
		"internal/daemon/sandbox", "internal/sandbox/lab", "internal/daemon/membership", "internal/daemon/preflight"}, // the last for hanode demo
	"cmd/witness": {"internal/admin/cli", "internal/daemon/witness"},

	sockets:                    {},
	"internal/test/operations": {},
	"internal/test/bubble":     {"cluster", "failover", "netid", "replication", "internal/api", "internal/base", "internal/daemon", "internal/test/faketime"},

	"internal/test/handlertest": {"cluster", "failover/decide", "replication", "internal/api", "internal/daemon"},
}

// room is the longest listed prefix of a package.
func room(path string) string {
	best := ""
	for r := range mayImport {
		if within(path, r) && len(r) > len(best) {
			best = r
		}
	}
	return best
}

func TestImportsPointDownOnly(t *testing.T) {
	needed := map[string]bool{}
	for _, p := range packages(t) {
		r := room(p.ImportPath)
		if r == "" {
			t.Errorf("%s is in no room of the house: see docs/architecture.md", p.ImportPath)
			continue
		}
		for _, i := range p.Imports {
			if room(i) == "" || room(i) == r || i == lazyRegexp || i == sockets || i == humanUnits {
				continue
			}
			at := slices.IndexFunc(mayImport[r], func(ok string) bool {
				return i == ok || (ok != "cluster" || strings.HasPrefix(r, "internal/") || strings.HasPrefix(r, "cmd/")) && within(i, ok)
			})
			if at < 0 {
				t.Errorf("%s imports %s: the room %s may import only %v", p.ImportPath, i, r, mayImport[r])
				continue
			}
			needed[r+" "+mayImport[r][at]] = true
		}
	}
	for r, rooms := range mayImport {
		for _, ok := range rooms {
			if !needed[r+" "+ok] {
				t.Errorf("the room %s may import %s and does not: take that edge out of the list", r, ok)
			}
		}
	}
}

func TestShippedProgramsLinkNoTestCode(t *testing.T) {
	cmd := exec.Command("go", "list", "-deps", "./cmd/hanode", "./cmd/witness")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	linked := strings.Fields(string(out))
	if !slices.Contains(linked, module+"failover/decide") {
		t.Fatalf("go list returned only %v", linked)
	}
	for _, p := range linked {
		if within(p, module+"internal/test") || strings.HasPrefix(p, module) && strings.HasSuffix(p, "test") {
			t.Errorf("a shipped program links %s", p)
		}
	}
}

// The folders of internal/ are layers. base is below everything, and the daemon does not depend on the administrator's tools.
func TestInternalFoldersAreLayers(t *testing.T) {
	allowed := map[string][]string{
		"base":    {"base"},
		"api":     {"base", "api"},
		"admin":   {"base", "api", "admin"},
		"daemon":  {"base", "api", "daemon"},
		"sandbox": {"base", "api", "sandbox"},
		"test":    {"base", "api", "admin", "daemon", "sandbox", "test"},
		"":        {"base"}, // cluster, failover, netid, replication
	}
	layer := func(path string) string {
		rest, _ := strings.CutPrefix(path, "internal/")
		if rest == path {
			return ""
		}
		name, _, _ := strings.Cut(rest, "/")
		return name
	}
	for _, p := range packages(t) {
		may, known := allowed[layer(p.ImportPath)]
		if !known {
			t.Errorf("%s is in no layer of internal/: see docs/architecture.md", p.ImportPath)
		}
		// The witness package also contains the commands that both programs share.
		if !known || within(p.ImportPath, "cmd") || p.ImportPath == "internal/daemon/witness" {
			continue
		}
		for _, i := range p.Imports {
			if room(i) != "" && layer(i) != "" && !slices.Contains(may, layer(i)) {
				t.Errorf("%s imports %s, which is in a higher layer", p.ImportPath, i)
			}
		}
	}
}

// The deciding cores import nothing by which they could act or tell the time.
func TestTheDecidingCoresHaveNoClockAndNoIO(t *testing.T) {
	allowed := []string{"fmt", "errors", "time", "sort", "slices", "strconv", "strings", "bytes", "math/bits", "encoding/json", "encoding/hex", "encoding/binary", "hash/crc32", "crypto/sha256", "net/netip", "maps", "cmp", "math"}
	for _, p := range packages(t) {
		switch p.ImportPath {
		case "cluster", "cluster/schedule", "cluster/ticket", "replication/merge", "cluster/lock", "cluster/lease", "cluster/state", "failover/alarm", "failover/claim", "failover/plan", "failover/decide", "failover/uptime", "replication", "replication/delta", "replication/insync", "replication/loss", "replication/native", "replication/memory/image":
		case humanUnits, "internal/admin/health", "failover/remedy":
		default:
			continue
		}
		for _, i := range p.Imports {
			if room(i) == "" && !slices.Contains(allowed, i) {
				t.Errorf("%s imports %s", p.ImportPath, i)
			}
		}
		for _, f := range p.GoFiles {
			b, err := os.ReadFile(filepath.Join(p.Dir, f))
			if err != nil {
				t.Fatal(err)
			}
			for _, word := range []string{"time.Now(", "time.Since(", "time.After", "time.Sleep(", "time.Until(", "time.Tick", "time.NewT", "\tgo ", "rand."} {
				if strings.Contains(string(b), word) {
					t.Errorf("%s/%s uses %s", p.ImportPath, f, word)
				}
			}
		}
	}
}

func TestEveryPackageSaysWhatItIsFor(t *testing.T) {
	for _, p := range packages(t) {
		found := false
		for _, f := range p.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, f), nil, parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			found = found || (file.Doc != nil && len(file.Doc.Text()) > 60)
		}
		if !found && len(p.GoFiles) > 0 {
			t.Errorf("%s has no package comment of more than 60 characters", p.ImportPath)
		}
	}
}

func TestTheVersionsThatMustNotMoveAreThePinnedOnes(t *testing.T) {
	cmd := exec.Command("go", "list", "-m", "-f", "{{.Path}} {{.Version}}", "all")
	cmd.Dir = "../../.."
	b, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	have := map[string]string{}
	for _, l := range strings.Split(string(b), "\n") {
		path, v, _ := strings.Cut(l, " ")
		have[path] = v
	}
	for path, want := range map[string]string{
		"github.com/hashicorp/raft":           "v1.8.0",
		"github.com/hashicorp/raft-boltdb/v2": "v2.4.2",
		"go.etcd.io/bbolt":                    "v1.5.1",
		"github.com/hashicorp/memberlist":     "v0.7.0",
		"github.com/hashicorp/go-metrics":     "v0.7.0",
		"github.com/mdlayher/arp":             "v0.0.0-20260528070854-93566ba168e9",
		"github.com/mdlayher/ndp":             "v1.2.0",
		"github.com/hanwen/go-fuse/v2":        "v2.12.1",
	} {
		if have[path] != want {
			t.Errorf("%s is %q, want %q: see docs/decisions", path, have[path], want)
		}
	}
}

func TestNoFileIsTooLongToBeOneIdea(t *testing.T) {
	const most = 600
	for _, p := range packages(t) {
		for _, f := range p.GoFiles {
			b, err := os.ReadFile(filepath.Join(p.Dir, f))
			if err != nil {
				t.Fatal(err)
			}
			if n := strings.Count(string(b), "\n"); n > most {
				t.Errorf("%s/%s has %d lines, more than %d", p.ImportPath, f, n, most)
			}
		}
	}
}
