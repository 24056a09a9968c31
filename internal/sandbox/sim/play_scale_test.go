package sim

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// manyServices returns a spec of n independent services, or of n/5 stacks of five services that depend on each other.
func manyServices(n int, shape string) string {
	var b strings.Builder
	const onB = "nodes = [\"b\", \"a\"]\n"
	for i := range n / 5 {
		db, app := fmt.Sprintf("[\"s%d-db\"]", i), fmt.Sprintf("[\"s%d-app\"]", i)
		bodies := map[string][5]string{
			"plain":      {"", "", onB, "", onB},
			"stacks":     {"", "requires = " + db, onB + "after = " + db, "after = " + app, onB},
			"loads":      {dataBlock, "requires = " + db, onB + "load = 1", "load = 1", onB + "apart = " + db},
			"priorities": {"load = 1\npriority = 200", "requires = " + db, onB + "load = 1\npriority = 50", "failback = \"automatic\"", onB + "apart = " + db},
		}[shape]
		for j, name := range []string{"db", "pool", "app", "web", "x"} {
			b.WriteString(serviceBlock(fmt.Sprintf("s%d-%s", i, name), strings.ReplaceAll(bodies[j], "/srv/db", fmt.Sprint("/srv/db", i))))
		}
	}
	return b.String()
}

// An active service that has no reason to move must not collect the facts of all the others.
func TestTheWorkOfACalmClusterIsLinearInItsServices(t *testing.T) {
	for _, shape := range []string{"stacks", "loads", "priorities"} {
		allocated := func(n int) uint64 {
			s := newStandIn(t, "a b w", "a", manyServices(n, shape))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			s.runFor(time.Second)
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		if few, many := allocated(20), allocated(80); many > 7*few {
			t.Errorf("%s: one second allocates %d bytes with 20 services, and %d with 80", shape, few, many)
		}
	}
}

// BenchmarkPlay measures one run of "a dies". An optimization must not change the hash that it logs.
func BenchmarkPlay(b *testing.B) {
	for _, shape := range []string{"plain", "stacks", "loads", "priorities"} {
		for _, n := range []int{50, 200, 500} {
			b.Run(fmt.Sprint(shape, "/", n), func(b *testing.B) {
				in := newStandIn(b, "a b w", "a", manyServices(n, shape)).input()
				hash, began := fnv.New64(), cpuTime()
				for b.Loop() {
					hash.Reset()
					json.NewEncoder(hash).Encode(mustPlay(b, in, "a dies", 1))
				}
				b.ReportMetric((cpuTime()-began).Seconds()/float64(b.N), "cpu-s/op")
				b.Logf("hash of the result: %016x", hash.Sum64())
			})
		}
	}
}

// cpuTime includes the garbage collector, and depends little on other load on the machine.
func cpuTime() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
