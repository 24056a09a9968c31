package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// maxDamaged limits the blocks that wait for a repair. Another scrub finds the rest.
	maxDamaged = 1 << 16
	// recheckAfter is when a scrub confirms a repair, which ends the report.
	recheckAfter = time.Hour
	// outcomeSeparator is between the report and the outcome of its repair, in the saved file.
	outcomeSeparator = "\n\n"
)

// damage is what reads have found. It has its own lock, because reads hold any of the archive's.
type damage struct {
	log *slog.Logger

	mu       sync.Mutex
	report   string // the first finding; it stays until a scrub finds nothing
	outcome  string // of the last attempt to repair
	found    uint64 // counts the findings
	latest   time.Time
	blocks   map[summedBlock]bool
	overflow bool
	meta     error
	index    uint64 // the newest delta file whose index the disk failed to read, or 0
	scrub    bool   // a scrub is due, to find the extent of the damage
}

// noteLocked records a finding. mu is held.
func (d *damage) noteLocked(what string) {
	if d.report == "" || d.outcome != "" && len(d.blocks) == 0 && d.index == 0 {
		d.log.Error("the archive is damaged", "err", what)
		d.report, d.outcome, d.scrub = what, "", true
	}
	d.found, d.latest = d.found+1, time.Now()
}

func (d *damage) with(use func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	use()
}

func (d *damage) add(what string) { d.with(func() { d.report = ""; d.noteLocked(what) }) }

func (d *damage) addBlock(b summedBlock, cause error) {
	d.with(func() {
		if len(d.blocks) >= maxDamaged {
			d.overflow = true
		} else if !d.blocks[b] {
			d.noteLocked(cause.Error())
			d.blocks[b] = true
		}
	})
}

// check notes err if it is damage in the file meta at path, and returns it.
func (d *damage) check(path string, err error) error {
	if !errors.Is(err, errMeta) {
		return err
	}
	err = fmt.Errorf("%s: %w", path, err)
	d.with(func() {
		if d.meta == nil {
			d.meta, d.report = err, ""
			d.noteLocked(err.Error())
		}
	})
	return err
}

// frozen returns a pause while meta is damaged. Writing could spread the damage, and reads still get what is intact.
func (d *damage) frozen() (err error) {
	d.with(func() {
		if d.meta != nil {
			err = pause{d.meta}
		}
	})
	return err
}

func (d *damage) list() (out []summedBlock) {
	d.with(func() { out = slices.Collect(maps.Keys(d.blocks)) })
	return out
}

// forget is for a block that was repaired, or that is no longer in that place.
func (d *damage) forget(b summedBlock) { d.with(func() { delete(d.blocks, b) }) }

// replaced is for an archive whose files are all new.
func (d *damage) replaced() {
	d.with(func() { clear(d.blocks); d.meta, d.index, d.overflow = nil, 0, false })
}

func (d *damage) unreadableIndex() (no uint64) {
	d.with(func() { no = d.index })
	return no
}

// forgetIndex is for a delta file that is readable again, or has expired.
func (d *damage) forgetIndex(no uint64) {
	d.with(func() {
		if d.index == no {
			d.index, d.outcome = 0, ""
		}
	})
}

// describe adds the damage to a status.
func (d *damage) describe(s *Status) {
	d.with(func() {
		s.Findings, s.NeedsRepair = d.found, s.NeedsRepair || len(d.blocks) > 0 || d.meta != nil || d.index != 0
		if s.Suspect { // that report has priority, because no read will fail
			return
		}
		if s.Damaged = d.report; d.report != "" && d.outcome != "" {
			s.Damaged += ". " + d.outcome
		}
	})
}

// awaitRepair reports whether the damaged blocks were repaired soon after the latest was found.
func (a *Archive) awaitRepair() (repaired bool) {
	d := &a.damage
	var deadline time.Time
	d.with(func() { deadline = d.latest.Add(a.cfg.RepairWait) })
	for {
		if d.with(func() { repaired = len(d.blocks) == 0 }); repaired || !time.Now().Before(deadline) {
			return repaired
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// maintainDamage forgets damage that has expired or was overwritten. It saves the report in a file of its own, because meta
// may be what is damaged. The next start then begins with a scrub. mu is held.
func (a *Archive) maintainDamage() {
	for _, b := range a.damage.list() {
		if !a.stores(b) {
			a.damage.forget(b)
		}
	}
	if no := a.damage.unreadableIndex(); no != 0 && !a.hasFile(no) {
		a.damage.forgetIndex(no)
	}
	var report string
	a.damage.with(func() {
		if report = a.damage.report; report != "" && a.damage.outcome != "" {
			report += outcomeSeparator + a.damage.outcome
		}
	})
	if report == a.savedReport || a.claim() != nil { // the whole directory may have been deleted
		return
	}
	if report == "" && os.RemoveAll(a.path(damagedName)) == nil || report != "" && os.WriteFile(a.path(damagedName), []byte(report), 0o600) == nil {
		a.savedReport = report
	}
}

// stores reports whether a block still belongs in its place. mu is held.
func (a *Archive) stores(b summedBlock) bool {
	if b.File != 0 {
		return a.hasFile(b.File)
	}
	sums, err := a.mirror.sums(b.Block, 1)
	return err == nil && sums[0] == b.Sum && !a.expired[b.Content]
}

func (a *Archive) hasFile(no uint64) bool {
	return len(a.files) > 0 && no >= a.files[0].No && no < a.st.NextFile
}

// index reads the index of a delta file. No restore point can be reached past a damaged one, so those are lost.
// An I/O error may be temporary, so it is reported and deletes nothing.
// The error is errExpired if the file is no longer part of the archive.
func (a *Archive) index(no uint64) (*index, error) {
	read := func() (x *index, err error) {
		if err = a.step("index"); err == nil {
			x, err = readIndex(a.deltaPath(no), no)
		}
		if err == nil {
			a.damage.forgetIndex(no)
		}
		return x, err
	}
	if x, err := read(); !isDamage(err) {
		return x, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.publish()
	if !a.hasFile(no) {
		return nil, errExpired
	}
	x, err := read()
	switch d := &a.damage; {
	case !isDamage(err):
	case !errors.Is(err, errDamaged) && !errors.Is(err, fs.ErrNotExist):
		d.with(func() { d.noteLocked(err.Error()); d.index = max(d.index, no) })
	case !a.written || no != a.st.NextFile-1:
		a.loseThrough(no, err)
		a.flush() // saves the loss; otherwise the next flush does
	}
	return x, err
}

var errExpired = errors.New("the restore point has expired")

// loseThrough gives up the restore points that need a damaged delta file. Their files stay until the repair or their
// expiry, because another archive may need blocks from them. mu is held.
func (a *Archive) loseThrough(no uint64, cause error) {
	if a.unreachable(no) {
		return
	}
	a.damage.add(cause.Error() + ", which made the restore points before it unreadable")
	a.st.LostUntil = a.files[no-a.files[0].No].Ended + a.cfg.Limits.Keep
	a.closeSnapshots(cause, func(s *Snapshot) bool { return s.Point.File <= no })
	a.dropPointsThrough(no)
}

// unreachable reports whether a delta file is kept only for repairs. mu is held.
func (a *Archive) unreachable(no uint64) bool {
	return a.st.LostUntil != 0 && (len(a.points) == 0 || no < a.points[0].File)
}
