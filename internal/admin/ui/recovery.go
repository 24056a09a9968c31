package ui

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/api"
)

// recovery shows how far back a service can be restored, and the results of its drill and backups.
func recovery(w io.Writer, s *api.Status, v *api.Service, o Options) {
	restorePoints(w, s.At.Time, v.Archives, o)
	for i := range v.Jobs {
		j := &v.Jobs[i]
		text := JobText(j, s.At.Time, o)
		if j.Name != "" && j.Kind == api.JobBackup {
			text = j.Name + ": " + text
		}
		wrap(w, o, label(clean(j.Kind)), text)
	}
}

func restorePoints(w io.Writer, now time.Time, archives []api.Archive, o Options) {
	if len(archives) == 0 {
		return
	}
	var earliest time.Time
	var nodes []string
	text := "no restore points yet"
	for _, a := range archives {
		switch {
		case a.State == api.ArchiveUnknown:
			text = "restore points are unknown"
		case a.Earliest.IsZero():
		case earliest.IsZero() || a.Earliest.Before(earliest):
			earliest, nodes = a.Earliest.Time, []string{a.Node}
		case a.Earliest.Equal(earliest):
			nodes = append(nodes, a.Node)
		}
	}
	if len(nodes) > 0 {
		text = fmt.Sprintf("earliest restore point %s (%s), on %s", o.clock(earliest, toSecond+" MST"), since(now.Sub(earliest)), strings.Join(nodes, ", "))
	}
	wrap(w, o, label("rewind"), text)
	for i := range archives {
		if a := &archives[i]; a.State != api.ArchiveRecording {
			state := "the archive on " + a.Node + " is not recording (" + a.State + ")"
			if a.State == api.ArchiveUnknown {
				state = "the state of the archive on " + a.Node + " is unknown"
			}
			wrap(w, o, label(""), strings.TrimSuffix(state+": "+a.Why, ": "))
		}
	}
}

// JobText describes the last run of a drill or backup, and what comes next.
func JobText(j *api.Job, now time.Time, o Options) string {
	if j.Elsewhere {
		return "runs at the other site, which has its results"
	}
	var parts []string
	if j.Overdue {
		parts = append(parts, "OVERDUE")
	}
	switch last := j.Last; {
	case last != nil:
		result := map[string]string{api.JobFailed: "FAILED", api.JobInterrupted: "was interrupted", api.JobSucceeded: "succeeded"}[last.Result]
		text := fmt.Sprintf("%s %s on %s", orDash(result), since(now.Sub(last.Ended.Time)), last.Node)
		if last.Result != api.JobSucceeded && last.Reason != "" {
			text += " (" + short(last.Reason, 200) + ")"
		}
		parts = append(parts, text)
		if j.Failing && last.Result != api.JobFailed {
			parts = append(parts, "an earlier run FAILED")
		}
		if j.LastSuccess == nil {
			parts = append(parts, "it has never succeeded")
		} else if last.Result != api.JobSucceeded {
			parts = append(parts, "last success "+since(now.Sub(j.LastSuccess.Ended.Time)))
		}
	case j.Running == nil:
		parts = append(parts, "has not run yet")
	}
	switch {
	case j.Running != nil:
		parts = append(parts, fmt.Sprintf("running on %s since %s", j.Running.Node, o.clock(j.Running.Started.Time, toSecond)))
	case j.Next.After(now):
		parts = append(parts, "next run "+o.clock(j.Next.Time, "15:04"))
	case !j.Next.IsZero():
		parts = append(parts, "due now")
	}
	return clean(strings.Join(parts, "; "))
}
