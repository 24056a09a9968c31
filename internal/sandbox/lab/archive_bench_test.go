package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// fsyncWriter overwrites random pages of 8 KiB with random data at up to 4 MB/s, and prints the microseconds of each fdatasync.
const fsyncWriter = `
import os, random, sys, time
fd = os.open(sys.argv[1], os.O_WRONLY)
pages, took, due = os.fstat(fd).st_size // 8192, [], time.monotonic()
end = due + float(sys.argv[2])
while time.monotonic() < end:
    for _ in range(4):
        os.pwrite(fd, os.urandom(8192), random.randrange(pages) * 8192)
    began = time.monotonic()
    os.fdatasync(fd)
    took.append(round((time.monotonic() - began) * 1e6))
    due += 4 * 8192 / 4e6
    time.sleep(max(due - time.monotonic(), 0))
print(*took)
`

// TestMeasureRewind compares the fsync latency of two services, of which one has an archive, in alternating turns.
// Both nodes and both archives share the disk of the temporary directory. It reports, and fails only if a step does.
func TestMeasureRewind(t *testing.T) {
	var turns, mib int
	if _, err := fmt.Sscan(os.Getenv("HANODE_BENCH_REWIND"), &turns, &mib); err != nil {
		t.Skip("run by: make bench-rewind")
	}
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip(err)
	}
	const turn, flushed, bytesPerSync = 30 * time.Second, 12 * time.Second, 4 * 8192
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(turns)*4*turn+15*time.Minute)
	t.Cleanup(cancel)
	dir, err := os.MkdirTemp("", fmt.Sprintf("hanode-lab-%d-", os.Getpid()))
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	o := openOfficeIn(t, ctx, programs(t), dir)
	o.types(nodeA, initParis)
	o.opens("Joining without ssh").rest()
	o.appliesArchiveSpec(archiveSpec("}\nservice \"plain\" {\n  nodes = [\"a\", \"b\"]\n  volume \"data\" { path = \"/srv/plain\" }"), nodeA, nodeB)
	o.types(nodeA, "cat > writer.py <<'EOF'"+fsyncWriter+"EOF")
	for _, service := range []string{"plain", "db"} {
		o.types(nodeA, "hanode wait "+service+" --for protected")
		for at := 0; at < mib; at += 64 {
			o.types(nodeA, fmt.Sprintf("dd if=/dev/urandom of=/srv/%s/file bs=1M seek=%d count=64 conv=notrunc,fsync", service, at))
		}
	}
	must(t, sleep(ctx, flushed))
	o.types(nodeA, "hanode rewind mark db start")
	ticks := func() float64 {
		n, err := strconv.ParseFloat(strings.TrimSpace(o.types(nodeA, "awk '{print $14 + $15}' /proc/"+recorderPID+"/stat")), 64)
		must(t, err)
		return n
	}
	began, ticksBefore, historyBefore := time.Now(), ticks(), o.archives(nodeA)[0].HistoryBytes
	all := map[string][]int{}
	p99 := func(us []int) float64 { return float64(slices.Sorted(slices.Values(us))[len(us)*99/100]) / 1000 }
	for i := range turns {
		for _, service := range []string{"plain", "db"} {
			var took []int
			for word := range strings.FieldsSeq(o.types(nodeA, fmt.Sprintf("python3 writer.py /srv/%s/file %g", service, turn.Seconds()))) {
				us, err := strconv.Atoi(word)
				must(t, err)
				took = append(took, us)
			}
			all[service] = append(all[service], took...)
			t.Logf("turn %d, %-5s: %d fsyncs, p99 %.2f ms", i+1, service, len(took), p99(took))
			must(t, sleep(ctx, flushed)) // the last flush must not fall into the other service's turn
		}
	}
	written := float64(len(all["db"]) * bytesPerSync)
	t.Logf("fsync p99: %.2f ms without the recorder, %.2f ms with it: %+.0f %% (target +10 %%)", p99(all["plain"]), p99(all["db"]), 100*(p99(all["db"])/p99(all["plain"])-1))
	t.Logf("recorder: %.1f %% of a core at %.1f MB/s (target 5 %% at 4 MB/s)", (ticks()-ticksBefore)/(float64(turns)*turn.Seconds()), written/1e6/(float64(turns)*turn.Seconds()))
	t.Logf("history per byte of random overwrites: %.2f (target 1.05)", float64(o.archives(nodeA)[0].HistoryBytes-historyBefore)/written)
	opening := time.Now()
	o.types(nodeA, "hanode rewind open db start")
	t.Logf("opening a snapshot %v and %.0f MB of writes back: %v (target 1 s for 1200 MB)", opening.Sub(began).Round(time.Second), written/1e6, time.Since(opening).Round(time.Millisecond))
}
