package sim

import (
	"testing"
	"time"
)

// The simulator checks meanwhile that only one node serves, and that no acknowledged write is lost.
func TestAPairNeedsNoOperatorWhereOneServerNeedsNone(t *testing.T) {
	const onB = "nodes = [\"b\", \"a\"]\n"
	db := serviceBlock("db", onB+dataBlock)
	for _, c := range []struct{ spec, events, want string }{
		{db, "a dies", "db: uninterrupted b"},
		{db, "cut a b 3s heal 3s cut a b", "db: uninterrupted b"},
		{db, "a dies 3s db fails", "db: restarted b"},
		{db, "b dies", "db: down"},
		{db, "b dies 3s b returns", "db: failover b a"},
		{db, "cut a b 3s b dies 1s heal b returns", "db: restarted b"},
		{db, "cut a b 3s heal 5s b dies 1s b returns", "db: failover b a"},
		{db, "all die 1s all return", "db: restarted b"},
		{db + serviceBlock("web", ""), "cut a b", "db: uninterrupted b; web: uninterrupted a"},
		{db + serviceBlock("web", onB+`requires = ["db"]`), "b dies 3s b returns", "db: failover b a; web: failover b a"},
		{serviceBlock("db", onB), "b dies 3s b returns", "db: restarted b"},
		{serviceBlock("db", onB+`witness_lost = "hold"`), "b dies", "db: failover b a"},
		{serviceBlock("db", onB+`witness_lost = "hold"`), "a dies", "db: down"},
	} {
		s := newStandIn(t, "a b", "a", c.spec)
		s.runFor(time.Second)
		if got := results(mustPlay(t, s.input(), c.events, 5)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.events, got, c.want)
		}
	}
}
