package operator

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestMain(m *testing.M) {
	if status, ok := Child(os.Args[1:]); ok {
		os.Exit(status)
	}
	os.Exit(m.Run())
}

// setting reads HANODE_OPERATOR_<name>.
func setting(name, otherwise string) string {
	return cmp.Or(os.Getenv("HANODE_OPERATOR_"+name), otherwise)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestRandomOperator is "make test-operator". Its settings are in the environment, each after HANODE_OPERATOR_:
//
//	SEED      the first seed, or a list with commas; seeds from 100000 are lifecycle scenarios
//	DURATION  how long further seeds are started; by default only SEED is run
//	EPISODES  rounds of faults and repair in each scenario (2)
//	PARALLEL  scenarios at a time (3)
//	ARCHIVE   always or never: whether scenarios use rewind, drill, backup and simulate; by default the seed decides
//	PROGRAMS  a directory with hanode and witness; by default they are built from this tree
//	OUT       a directory in which transcripts and logs are kept
func TestRandomOperator(t *testing.T) {
	if os.Getenv("HANODE_OPERATOR_SEED") == "" {
		t.Skip("set HANODE_OPERATOR_SEED, or run make test-operator")
	}
	cfg := Config{
		Duration: must(time.ParseDuration(setting("DURATION", "0s"))),
		Episodes: must(strconv.Atoi(setting("EPISODES", "2"))),
		Parallel: must(strconv.Atoi(setting("PARALLEL", "3"))),
		Archive:  setting("ARCHIVE", ""),
	}
	for seed := range strings.SplitSeq(setting("SEED", ""), ",") {
		cfg.Seeds = append(cfg.Seeds, must(strconv.ParseUint(seed, 10, 64)))
	}
	runAndJudge(t, cfg)
}

// TestFixedSeeds is the short version. Most of its seeds begin with a situation that has once destroyed or stranded data.
// The last two begin with healthy sites, so that status announces a failover and a site failover.
func TestFixedSeeds(t *testing.T) {
	tier.Cluster(t)
	totals := runAndJudge(t, Config{Seeds: []uint64{60, 6, 2, 3, 1, 7, 8, 37, 3626, 2464}, Episodes: 1, Parallel: 4})
	for _, claim := range []string{claimTakeover, claimSiteFailover, claimResync, claimRemedy, claimStatedLoss, claimNothingAtRisk, claimNotLast, claimCompleteStart, claimOnDisk} {
		if totals[claim] == 0 {
			t.Errorf("no scenario checked %s. The judge may no longer understand the product's output", claim)
		}
	}
}

func TestRevertedVolumeCanBeAddedAgain(t *testing.T) {
	tier.Cluster(t)
	if totals := runAndJudge(t, Config{Seeds: []uint64{revertedVolumeSeed}}); totals[remedyRelease] == 0 {
		t.Error("apply did not advise releasing the files of the reverted volume")
	}
}

// TestFixedLifecycleSeeds begins with the seeds that find faults in release b047245f. The others add further kinds of steps.
func TestFixedLifecycleSeeds(t *testing.T) {
	tier.Cluster(t)
	totals := runAndJudge(t, Config{Seeds: []uint64{102938, 100001, 100010, 101167, 100058, 100790, 100316, 100113, 100116, 100114}, Episodes: 1, Parallel: 5})
	for _, claim := range []string{claimAccounted, claimUpToDate, claimLabel, claimRewind, claimBackup, claimShutdown, "command: force: done"} {
		if totals[claim] == 0 {
			t.Errorf("no scenario checked %s. The judge may no longer understand the product's output", claim)
		}
	}
}

func programs(t *testing.T) string {
	if dir := setting("PROGRAMS", ""); dir != "" {
		return must(filepath.Abs(dir))
	}
	dir := t.TempDir()
	build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", dir, "../../../cmd/hanode", "../../../cmd/witness")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the programs: %v\n%s", err, out)
	}
	return dir
}

// visibleInDrills copies the test binary, which is also the service's program, out of /tmp. The sandbox of a drill has its own /tmp.
func visibleInDrills(t *testing.T) string {
	dir := must(os.MkdirTemp("/var/tmp", "hanode-operator-"))
	t.Cleanup(func() { os.RemoveAll(dir) })
	self := filepath.Join(dir, "operator.test")
	if err := os.WriteFile(self, must(os.ReadFile(must(os.Executable()))), 0o755); err != nil {
		t.Fatal(err)
	}
	return self
}

func runAndJudge(t *testing.T, cfg Config) (totals map[string]int) {
	nstest.NeedRoot(t)
	if slices.Max(cfg.Seeds) >= firstLifeSeed {
		needDisks(t)
	}
	for _, device := range []string{"/dev/fuse", "/dev/net/tun"} {
		if _, err := os.Stat(device); err != nil {
			t.Skipf("needs %s: %v", device, err)
		}
	}
	cfg.Self, cfg.Programs, cfg.Out = visibleInDrills(t), programs(t), must(filepath.Abs(setting("OUT", t.TempDir())))
	if err := os.MkdirAll(cfg.Out, 0o755); err != nil {
		t.Fatal(err)
	}
	results := Run(t.Context(), cfg, os.Stdout)
	for _, r := range results {
		if r.Violation == "" && r.LabError == "" {
			continue
		}
		steps := "The steps are in " + TranscriptPath(cfg.Out, r.Seed)
		if setting("OUT", "") == "" {
			text, _ := os.ReadFile(TranscriptPath(cfg.Out, r.Seed)) // absent if the scenario did not start
			steps = string(text)
		}
		t.Errorf("%v\nTo replay it: make test-operator SEED=%d EPISODES=%d\n%s", r, r.Seed, cfg.Episodes, steps)
	}
	totals = Totals(results)
	fmt.Printf("%7d  scenarios\n", len(results))
	PrintTotals(os.Stdout, totals)
	for _, kind := range []string{"claim: ", "command: ", "writes acknowledged"} {
		n := 0
		for what, count := range totals {
			if strings.HasPrefix(what, kind) {
				n += count
			}
		}
		if n == 0 {
			t.Errorf("the run checked nothing: no count begins with %q", kind)
		}
	}
	return totals
}
