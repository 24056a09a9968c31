package postgres

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/replication/native"
)

func TestALateSampleStillReleasesWaitingCommits(t *testing.T) {
	primary := newPrimary(t)
	primary.sql(`create role "` + primary.user.Username + `" superuser login; create extension pg_walinspect`)
	messages := "select count(*) from pg_get_wal_records_info('" + primary.sql("select pg_current_wal_flush_lsn()") +
		"', pg_current_wal_flush_lsn()) where resource_manager = 'LogicalMessage'"
	d := primary.driver()
	defer d.Close()
	must(t, d.WaitFor(t.Context(), native.Waits{Tenure: 1, Members: cluster.MemberSet(0).With(2)}))
	time.Sleep(time.Until(d.nudgeUntil))
	for range 3 {
		_, err := d.Observe(t.Context())
		must(t, err)
	}
	primary.sql("checkpoint") // the range of WAL must not be empty
	if got := primary.sql(messages); got != "1" {
		t.Errorf("%s records were written for the standby to acknowledge, want 1", got)
	}
}
