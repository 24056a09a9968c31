package lab

import (
	"strings"
	"testing"
)

func TestDemoHelpHidesDeveloperCommandsThatStillHaveTheirOwn(t *testing.T) {
	run := func(args ...string) (int, string, string) {
		var stdout, stderr strings.Builder
		status := Main(t.Context(), args, &stdout, &stderr)
		return status, stdout.String(), stderr.String()
	}
	status, help, stderr := run("--help")
	if status != 0 || stderr != "" || !strings.Contains(help, "hanode demo faults") || !strings.Contains(help, "\n  --profile string ") {
		t.Errorf("demo --help: status %d, stderr %q, stdout:\n%s", status, stderr, help)
	}
	for name, flag := range map[string]string{"bench": "--runs", "idle": "--for", "scale": "--services", "soak": "--for", "storm": "--seed", "sites": "--rows"} {
		if strings.Contains(help, "demo "+name) {
			t.Errorf("demo --help lists %s", name)
		}
		if status, own, _ := run(name, "--help"); status != 0 || !strings.Contains(own, "hanode demo "+name) || !strings.Contains(own, "  "+flag+" ") {
			t.Errorf("demo %s --help: status %d, stdout:\n%s", name, status, own)
		}
	}
	for want, args := range map[string][]string{`unexpected argument "typo"`: {"typo"}, "hanode demo scale --help": {"scale", "--typo"}, "expected cpu, fsync or rest": {"soak"}} {
		if status, stdout, stderr := run(args...); status != 2 || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("demo %v: status %d, stdout %q, stderr %q", args, status, stdout, stderr)
		}
	}
}

func TestLogRecordsAreRecognizedByTheirAttributes(t *testing.T) {
	const log = `time=t level=INFO msg="any text" service=ledger process=ledger pid=41 code=1 signal="signal 0" why="any text"
time=t level=INFO msg="process restarting" service=ledger process=ledger pid=0 code=0 signal="signal 0" why="exited with status 1"
time=t level=INFO msg="process exited" service=shelf process=app pid=42 code=-1 signal=killed why="killed by SIGKILL"
time=t level=INFO msg="any text volume=data inodes=3 created=0 changed=1 compared_bytes=4096 written_bytes=0" service=echo process=volume-server
`
	if got := len(exitRecord.FindAllString(log, -1)); got != 1 {
		t.Errorf("found %d processes that exited with a status, want 1", got)
	}
	if got := countResyncScans(log); got != 1 {
		t.Errorf("found %d resync scans, want 1", got)
	}
}

func TestSiteMetricsKeepTheirKeysAndGetLabels(t *testing.T) {
	var out strings.Builder
	SiteRun{Row: "failback", Figures: map[string]float64{"on the line %": 107, "outage ms": 900}}.printShort(&out)
	if got := out.String(); !strings.Contains(got, "WAN traffic %: 107") || !strings.Contains(got, "outage ms: 900") {
		t.Error(got)
	}
}
