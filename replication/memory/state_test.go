package memory_test

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/replication/memory"
)

// The standby's application is of another language: each reads what the others have saved.
func TestAStateIsSavedWholeOrNotAtAllInEveryLanguage(t *testing.T) {
	for language, other := range map[string]string{"go": "c", "c": "python", "python": "go"} {
		t.Run(language, func(t *testing.T) {
			_, a, b := pair(t, func(c *memory.Config) {
				c.Regions = append(slices.Clone(specs), memory.Spec{Name: "state", Size: 64 << 10, Checkpoint: "sync"})
			})
			act, hot := drive(t, language), drive(t, other)
			act.do("db", "dial %s", a.sock)
			hot.do("db", "dial %s", b.sock)
			for _, d := range []*driver{act, hot} {
				d.do("4096", "open state 4096 1 0 0")
				d.do("0", "load state")
			}
			act.do("*", "active")
			act.do("", "save state 100 a")
			act.do("", "save state 50000 b") // the region grows
			act.do("50000 b whole", "load state")
			act.refused("spec allows", "save state 65521 c")
			act.do("50000 b whole", "load state")
			hot.refused("only the active", "save state 10 d")
			within(t, "the standby has the state", func() bool { v, _ := hot.try("load state"); return v == "50000 b whole" })
			act.do("", "save state 65520 e")
			within(t, "the standby has one that fills the region", func() bool { v, _ := hot.try("load state"); return v == "65520 e whole" })
			act.do("", "save state 0 f")
			act.do("0", "load state")
			act.do("", "put state 0 1")
			act.refused("was not written by", "load state")
		})
	}
}
