package ui

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// zoned writes a time with its zone, in a form that the rewind commands accept.
func (o Options) zoned(t api.Time) string {
	local := o.in(t.Time)
	if _, offset := local.Zone(); offset == 0 {
		return local.Format(time.DateTime) + " UTC"
	}
	return local.Format(time.DateTime + " -07:00")
}

// PointText names a restore point.
func PointText(p api.RestorePoint, o Options) string {
	details := "position " + clean(p.When)
	if p.Bookmark != "" {
		details = "bookmark " + clean(p.Bookmark) + ", " + details
	}
	if p.Diverged {
		details += ", diverged"
	}
	return fmt.Sprintf("%s (%s)", o.zoned(p.Time), details)
}

// ArchiveList draws the restore points of a service on each node.
func ArchiveList(w io.Writer, l *api.Archives, o Options) {
	fmt.Fprintf(w, "Restore points of %s, kept for %s\n", clean(l.Service), span(l.KeepMs.D()))
	for _, a := range l.Nodes {
		name, state := clean(a.Node), clean(a.State)
		if a.Site != "" {
			name += " (site " + clean(a.Site) + ")"
		}
		if a.State != api.ArchiveRecording {
			state = o.paint(amber, state) + ": " + clean(a.Why)
		} else if a.LagMs < 0 {
			state += ", lag unknown"
		} else {
			state += ", " + span(a.LagMs.D()) + " behind"
		}
		fmt.Fprintln(w)
		wrap(w, o, name+"  ", state)
		if a.State != api.ArchiveUnknown {
			archiveDetails(w, &a, o)
		}
	}
}

func archiveDetails(w io.Writer, a *api.Archive, o Options) {
	line := func(head, text string) { wrap(w, o, fmt.Sprintf("  %-10s", head), text) }
	if a.Damage != "" {
		line("damaged", clean(a.Damage))
	}
	gaps := a.Gaps
	for _, r := range a.Ranges {
		for ; len(gaps) > 0 && !r.Diverged && gaps[0].From.Before(r.From.Time); gaps = gaps[1:] {
			line("gap", fmt.Sprintf("%s to %s: %s", o.zoned(gaps[0].From), o.zoned(gaps[0].Until), clean(gaps[0].Why)))
		}
		if text := o.zoned(r.From) + " to " + o.zoned(r.Until); r.Diverged {
			line("diverged", fmt.Sprintf("%s, positions %s to %s", text, clean(r.First), clean(r.Last)))
		} else {
			line("range", text)
		}
	}
	if len(a.Ranges) == 0 {
		line("range", "none")
	}
	for _, p := range a.Bookmarks {
		name := clean(p.Bookmark)
		p.Bookmark = ""
		line("bookmark", name+" at "+PointText(p, o))
	}
	for _, s := range a.Snapshots {
		text := clean(s.ID) + " for " + clean(s.Purpose)
		if !s.Until.IsZero() {
			text += ", until " + o.zoned(s.Until)
		}
		if s.Expiring {
			text += "; its restore point expires after it closes"
		}
		line("snapshot", text)
	}
	line("space", fmt.Sprintf("mirror %s, history %s of %s, free %s (min_free %s)", human.Bytes(a.MirrorBytes), human.Bytes(a.HistoryBytes), human.Bytes(a.MaxBytes), human.Bytes(a.FreeBytes), human.Bytes(a.MinFreeBytes)))
}

// OpenedSnapshot draws where a restore point was mounted.
func OpenedSnapshot(w io.Writer, service string, s *api.OpenSnapshot, o Options) {
	fmt.Fprintf(w, "Mounted %s as of %s on %s:\n", clean(service), PointText(s.Point, o), clean(s.Point.Node))
	for _, volume := range slices.Sorted(maps.Keys(s.Paths)) {
		fmt.Fprintf(w, "  %s  %s\n", clean(volume), clean(s.Paths[volume]))
	}
	fmt.Fprintf(w, "The snapshot is read-only, and closes at %s.\n", o.zoned(s.Until))
}

// PathHistory draws the changes of a path.
func PathHistory(w io.Writer, h *api.PathHistory, o Options) {
	state := "does not exist now"
	if h.Exists {
		state = "exists"
	}
	if len(h.Changes) == 0 {
		fmt.Fprintf(w, "%s %s, and the archive on %s shows no change to it.\n", clean(h.Path), state, clean(h.Node))
		return
	}
	fmt.Fprintf(w, "%s %s. Each row shows the last restore point on %s before a change.\n\n", clean(h.Path), state, clean(h.Node))
	var rows [][]cell
	for _, ch := range h.Changes {
		then, bytes := clean(ch.Change), "-"
		switch {
		case ch.MovedTo != "":
			then += " to " + clean(ch.MovedTo)
		case ch.Change == "attributes":
			then = "attributes changed"
		}
		if ch.Before.Diverged {
			then += " (diverged)"
		}
		if ch.SizeBytes >= 0 {
			bytes = human.Bytes(ch.SizeBytes)
		}
		rows = append(rows, []cell{c(o.zoned(ch.Before.Time)), c(clean(ch.Before.When)), c(bytes), c(then)})
	}
	table(w, o, []column{{"RESTORE POINT", 23}, {"POSITION", 8}, {"SIZE", 6}, {"THEN", 0}}, rows)
	if h.More {
		fmt.Fprintln(w, "\nThere are earlier changes. Use --limit to see more.")
	}
}
