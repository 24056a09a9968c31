package data

import (
	"testing"
	"time"

	"github.com/hanode/hanode/replication/server"
)

func TestThroughputIsThatOfTheLastSeconds(t *testing.T) {
	var p pace
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	one := func(ops, bytes uint64) []server.Volume { return []server.Volume{{Ops: ops, WriteBytes: bytes}} }
	check := func(what string, bytes, ops int64) {
		t.Helper()
		if b, o := p.of(0); b != bytes || o != ops {
			t.Errorf("%s: %d bytes/s and %d operations/s, want %d and %d", what, b, o, bytes, ops)
		}
	}
	check("nothing is known", 0, 0)
	for s := range 60 {
		p.note(at(s), one(uint64(3*s), uint64(1000*s)))
	}
	check("steady", 1000, 3)
	for s := range 5 {
		p.note(at(60+s), one(3*59, 1000*59))
	}
	check("half of the time nothing", 500, 2)
	for s := range 10 {
		p.note(at(65+s), one(3*59, 1000*59))
	}
	check("at rest", 0, 0)
	p.note(at(75), one(7, 70))
	check("a server that has just begun", 0, 0)
	p.note(at(76), one(9, 90))
	check("and goes on", 20, 2)
	if len(p) > 12 {
		t.Errorf("%d looks are kept", len(p))
	}
}
