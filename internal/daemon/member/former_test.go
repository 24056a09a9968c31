package member

import (
	"errors"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// The power of a and w returns after b has gone on alone.
func TestMembersThatAForkLeftBehindFormNoClusterOfTheirOwn(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		a.apply(t, webSpec)
		eventually(t, "b has the spec", func() bool { return b.m.group.Position().Applied >= a.m.group.Position().Applied })
		for _, h := range []*host{a, w, b} {
			h.stop()
		}
		d := &Dir{Path: b.dir}
		if _, err := d.OrderRecover([]string{"a", "w"}, "test", "a and w are lost"); err != nil {
			t.Fatal(err)
		}
		if _, err := FinishRecover(b.dir); err != nil {
			t.Fatal(err)
		}
		b.start()
		eventually(t, "b serves", func() bool { return b.active() != 0 })
		w.start()
		a.start()
		for _, h := range []*host{a, w} {
			select {
			case err := <-h.done:
				h.cancel = nil
				if !errors.Is(err, ErrRemoved) {
					t.Errorf("%s ends with %v", h.name, err)
				}
			case <-time.After(tier.Hang):
				t.Errorf("%s goes on", h.name)
			}
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, l := range a.log {
			if l != "open 1" && l[:5] != "close" { // before the fork
				t.Errorf("a served beside b: %v", a.log)
			}
		}
		if b.active() == 0 {
			t.Error("b does not serve any more")
		}
	})
}
