package lab

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestReplicationKeepsReadersOnACurrentStandby(t *testing.T) {
	b := newDBBed(t, "", "a", "b")
	address := jobVIP[:strings.LastIndex(jobVIP, ".")] + ".222"
	text := strings.Replace(b.serviceSpec("wan", "", ""), "max_failovers = 100", "max_failovers = 2", 1) // the moves for lag must not count
	b.applySpec(text + fmt.Sprintf(`service "read" {
  nodes = ["a", "b"]
  vip "%s/24" {}
  readers {
    database = "db"
    max_lag  = "1s"
  }
}
`, address))
	b.awaitInSync()
	w := b.startWriters(3*time.Second, 10*time.Millisecond, jobVIP)
	// readsFrom waits until a client of the address sees a new commit on that node, and returns how long that took.
	readsFrom := func(node, recovery string) time.Duration {
		t.Helper()
		began := time.Now()
		w.awaitCommits()
		acks := w.all()
		b.awaitDB("readers use "+node, func(*api.Service) bool {
			got, _ := b.sql(address, time.Second, fmt.Sprintf("select pg_is_in_recovery() from acks where id = %d", acks[len(acks)-1].id))
			return len(got) == 1 && got[0] == recovery && b.clusterStatus().Service("read").Active == node
		})
		return time.Since(began)
	}
	readsFrom("b", "t")
	b.awaitDB("the primary can take the readers", func(*api.Service) bool { return b.clusterStatus().Service("read").Protection == api.Protected })

	for _, process := range []string{"startup", "walreceiver"} { // the standby stops replaying, or receiving
		b.signalDB("b", "STOP", process)
		if took := readsFrom("a", "f"); took > 6*time.Second {
			t.Errorf("readers saw outdated data for %v after %s had stopped", took, process)
		}
		b.signalDB("b", "CONT", process)
		readsFrom("b", "t")
	}
	b.hanodeOK("switchover", "db", "--yes")
	readsFrom("a", "t")
	if reasons := b.clusterStatus().Service("read").ProtectionReasons; slices.Contains(reasons, api.ReasonReadersOutdated) {
		t.Errorf("the readers have just moved to a current standby, and are degraded for %v", reasons)
	}
	b.kill("a")
	t.Log("readers were back after", readsFrom("b", "f"))
	if plan := b.hanodeOK("service", "stop", "db", "--plan"); !strings.Contains(plan, "queries to read fail") {
		t.Errorf("the plan does not mention the readers:\n%s", plan)
	}
	b.hanodeOK("service", "stop", "db", "--yes")
	b.awaitAlarm("not-ready", "the readers of read get no current data on b")
	if impact := b.clusterStatus().Headline.Impact; impact != "read is running, but queries fail or return outdated data." {
		t.Errorf("the headline says %q", impact)
	}
	events := b.hanodeOK("events", "-n", "200", "--json")
	if moved, failed := strings.Count(events, "read moved from"), strings.Count(events, "read failed over automatically"); moved != 6 || failed != 1 {
		t.Errorf("the readers have moved %d times, and failed over %d times:\n%s", moved, failed, b.hanodeOK("events", "-n", "60"))
	}
}
