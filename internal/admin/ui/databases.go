package ui

import (
	"fmt"
	"io"
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// databases shows the position and lag of each replica of a database, and its divergent data.
func databases(w io.Writer, v *api.Service, o Options) {
	if v.Replication == nil {
		return
	}
	head := label("replica")
	for _, r := range v.Replication.Replicas {
		wrap(w, o, head, r.Member+": "+databaseText(r, slices.Contains(v.InSync, r.Member)))
		head = label("")
	}
	head = label("divergent")
	for _, d := range v.Replication.Divergent {
		what := "WAL with an unknown number of commits"
		if d.Whole {
			what = "a whole data directory"
		} else if d.Commits >= 0 {
			what = "WAL with " + count(d.Commits, "commit")
		}
		wrap(w, o, head, fmt.Sprintf("%s: %s in %s", d.Member, what, d.Path))
		head = label("")
	}
}

func databaseText(r api.DatabaseReplica, inSync bool) string {
	text := r.State
	if r.Position != "" {
		text += " at " + r.Position
	}
	if r.State == api.DatabaseStreaming && !inSync {
		text += ", not in sync"
	}
	if c := r.Clone; c != nil && c.TotalBytes > 0 {
		text += fmt.Sprintf(", %s of %s", human.Bytes(c.DoneBytes), human.Bytes(c.TotalBytes))
	}
	if lag := r.Lag; lag != nil && lag.Bytes < 0 {
		if text += ", lag " + human.Duration(lag.Ms.D()); lag.ReplayEntries > 0 {
			text += ", " + count(lag.ReplayEntries, "transaction") + " to replay"
		}
	} else if lag != nil {
		if text += ", lag " + human.Bytes(lag.Bytes); lag.Ms > 0 {
			text += " (" + human.Duration(lag.Ms.D()) + ")"
		}
		if lag.ReplayBytes > 0 {
			text += ", " + human.Bytes(lag.ReplayBytes) + " to replay"
		}
	}
	if r.Why != "" {
		text += ": " + r.Why
	}
	return text
}
