package residue

import (
	"log/slog"
	"os"
	"testing"

	"github.com/hanode/hanode/internal/test/nstest"
)

func TestAStandbyTakesOverOnAFullDisk(t *testing.T) {
	disk, fill := nstest.SmallDisk(t)
	b, sv := newBed(t), withAgents("mount")
	l, err := Open(Config{StateDir: disk, Log: slog.New(slog.DiscardHandler), Report: func(string, int, error) {}})
	b.must(err)
	defer l.Close(t.Context())
	b.must(Reserve(disk, sv))
	for range 3 {
		for range 2 { // a restart in place acquires again
			fill()
			b.must(l.Acquire(t.Context(), sv, nil))
		}
		_, err := os.Stat(fileOf(disk, "db"))
		b.must(err)
		l.Release("db")
		b.must(l.Confirm(t.Context(), sv))
	}
}
