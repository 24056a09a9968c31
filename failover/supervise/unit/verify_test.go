package unit

import (
	"errors"
	"os"
	"strings"
	"testing"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func TestAFailedReloadIsRepeatedAlthoughNoFileChanges(t *testing.T) {
	p := newPeer(t)
	for name, claims := range map[string][]Claim{"taken": {claim}, "released": nil} {
		if claims == nil {
			must(t, tell(t))
		} else {
			must(t, Tell(t.Context(), nodeSlice, nil))
		}
		p.do(func() { p.refusesReload = true })
		wantError(t, Tell(t.Context(), nodeSlice, claims), "not enough space")
		wantError(t, Tell(t.Context(), nodeSlice, claims), "not enough space")
		p.do(func() { p.refusesReload, p.reloads = false, 0 })
		must(t, Tell(t.Context(), nodeSlice, claims))
		must(t, Tell(t.Context(), nodeSlice, claims))
		p.do(func() {
			if (p.loaded != "") != (claims != nil) || p.reloads != 1 {
				t.Errorf("%s: after %d reloads systemd has %q", name, p.reloads, p.loaded)
			}
		})
	}
}

func TestAUnitIsNotStartedUnlessItsFenceIsInForce(t *testing.T) {
	for why, damage := range map[string]func(*peer){
		"not enough space":                 func(p *peer) { p.revert(); p.refusesReload = true },
		"moves db.service to system.slice": func(p *peer) { p.laterSlice = "system.slice" },
		"clears ExecCondition=":            func(p *peer) { p.laterCondition = true },
		"by another process of service other": func(p *peer) {
			p.loaded = Claim{Unit: "alias.service", Service: "other", Slice: "hanode-a-other-db.slice", Self: claim.Self}.text(false)
		},
	} {
		t.Run(why, func(t *testing.T) {
			p, u := ready(t)
			p.do(func() { damage(p) })
			wantError(t, u.Start(), why)
			wantError(t, u.Fault(), why)
			if fresh := p.take(generous); fresh.Fault() == (Fault{}) {
				t.Error("Take finds no fault")
			}
			p.do(func() {
				if p.starts != 0 {
					t.Error("the unit was started")
				}
			})
		})
	}
}

func TestStartRestoresARevertedDropIn(t *testing.T) {
	p, u := ready(t)
	p.do(p.revert)
	must(t, u.Start())
	if inSlice, _ := u.Group.Lives(); !inSlice || u.Main() == 0 {
		t.Error("the unit runs outside its slice")
	}
}

func TestAUnitThatStartsOutsideItsSliceIsStopped(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.beforeStart = p.revert })
	wantError(t, u.Start(), "/system.slice/db.service")
	p.do(func() {
		if p.main != nil {
			t.Error("it still runs")
		}
	})
}

func TestKeepRepairsARevertAndKillsWhatRunsOutside(t *testing.T) {
	p, u := ready(t)
	p.do(func() { p.revert(); p.start(); p.finish(); p.ignoresStop, p.refusesReload = true, true })
	keep(t, u)
	p.until("the stray process is gone", func() bool { return p.main == nil })
	wantError(t, u.Fault(), "not enough space")
	p.do(func() { p.refusesReload = false })
	eventually(t, "the fault is gone", func() bool { return u.Fault() == Fault{} })
	p.do(func() {
		if p.slice() != claim.Slice {
			t.Errorf("the slice is %s", p.slice())
		}
	})
}

// An earlier version may have written the file and lost the reload.
func TestKeepReloadsForADropInThatIsOnlyOnDisk(t *testing.T) {
	p := newPeer(t)
	must(t, errors.Join(claim.write(false), os.Remove(owedFile())))
	must(t, tell(t))
	u := p.take(generous)
	wantError(t, u.Fault(), "has not loaded")
	keep(t, u)
	eventually(t, "the fault is gone", func() bool { return u.Fault() == Fault{} })
}

func TestKeepReportsAnOverrideAndNeitherReloadsNorStops(t *testing.T) {
	p, u := ready(t)
	must(t, u.Start())
	keep(t, u)
	p.do(func() { p.laterSlice, p.reloads = "system.slice", 0 })
	eventually(t, "the override is reported", func() bool { return strings.Contains(u.Fault().Remedy, "remove Slice=") })
	p.awaitLooks(3)
	p.do(func() {
		if p.reloads != 0 || p.main == nil {
			t.Errorf("%d reloads, main process %v", p.reloads, p.main)
		}
		p.laterSlice = ""
	})
	eventually(t, "the fault is gone", func() bool { return u.Fault() == Fault{} })
}

func TestKeepStopsAUnitThatRunsOnAStandby(t *testing.T) {
	p, u := ready(t)
	must(t, u.Forbid())
	p.do(func() { p.laterCondition = true; p.start(); p.finish() })
	keep(t, u)
	p.until("it is stopped", func() bool { return p.main == nil })
}

func TestAUnitIsNotStartedInASliceThatTheGuardHasLost(t *testing.T) {
	_, u := ready(t)
	slice := t.TempDir()
	u.guarded = directoryAt(slice)
	must(t, errors.Join(os.Rename(slice, slice+".old"), os.Mkdir(slice, 0o755)))
	wantError(t, u.Start(), "systemctl restart hanode")
}

func TestTheDropInClosesNoOrderingCycle(t *testing.T) {
	for name, c := range map[string]struct {
		after  map[string][]string
		before string
	}{
		"an ordinary unit":     {map[string][]string{claim.Unit: {"basic.target", "x.service"}, "x.service": {claim.Unit}}, daemonUnit},
		"after the target":     {map[string][]string{claim.Unit: {"multi-user.target"}}, ""},
		"after the daemon":     {map[string][]string{claim.Unit: {daemonUnit}}, ""},
		"through another unit": {map[string][]string{claim.Unit: {"x.service"}, "x.service": {"multi-user.target"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPeer(t)
			p.do(func() { p.after = c.after })
			must(t, tell(t))
			p.do(func() {
				if got := p.setting("Before"); got != c.before {
					t.Errorf("Before=%s, want %q", got, c.before)
				}
			})
		})
	}
	t.Run("after an edit", func(t *testing.T) {
		p, u := ready(t)
		keep(t, u)
		p.do(func() { p.after[claim.Unit] = []string{"multi-user.target"} })
		p.until("Before= is gone", func() bool { return p.setting("Before") == "" })
	})
}
