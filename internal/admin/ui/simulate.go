package ui

import (
	"fmt"
	"io"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// Simulation draws the events as they were understood, and every outcome for each service.
func Simulation(w io.Writer, s *api.Simulation, o Options) {
	wrap(w, o, "", fmt.Sprintf("Simulation of %s from its state at %s (profile %s, %s)", s.Cluster, o.clock(s.At.Time, toSecond), s.Profile, count(int64(s.Runs), "run")))
	for _, e := range s.Events {
		wrap(w, o, fmt.Sprintf("  %9s  ", "+"+e.AtMs.D().String()), e.Text)
	}
	if len(s.Services) == 0 {
		fmt.Fprintln(w, "\nThere are no services to simulate.")
	}
	for i := range s.Services {
		v := &s.Services[i]
		title := o.paint(bold, clean(v.Name))
		if v.Before != "" {
			title += " (active on " + clean(v.Before) + ")"
		}
		fmt.Fprintf(w, "\n%s\n", title)
		for j := range v.Outcomes {
			simulatedOutcome(w, v, &v.Outcomes[j], s.Runs, o)
		}
	}
	fmt.Fprintln(w)
	if s.Runs < s.RunsRequested {
		hang(w, o, o.paint(amber, "incomplete: "), 2, fmt.Sprintf("The timeout expired after %d of %d runs, so rare outcomes may be missing. To complete all runs, use a longer --timeout.", s.Runs, s.RunsRequested))
	}
	for _, text := range s.NotCovered {
		hang(w, o, o.paint(amber, "not covered: "), 2, text)
	}
	wrap(w, o, "", "The decisions come from hanode's real code. Raft, the network and disks are models, and applications are not run.")
}

func simulatedOutcome(w io.Writer, v *api.SimulatedService, x *api.SimulatedOutcome, runs int, o Options) {
	text, tone := "", green
	switch x.Result {
	case api.SimulatedUninterrupted:
		text = "keeps running on " + strings.Join(x.ServedBy, ", ")
	case api.SimulatedFailover:
		text = "fails over to " + x.Active
	case api.SimulatedRestarted:
		text, tone = "resumes on "+x.Active, amber
	case api.SimulatedStarted:
		text = "starts on " + x.Active
	case api.SimulatedStopped:
		text, tone = "is stopped", amber
	default:
		text, tone = "DOWN", red
	}
	if x.Unhealthy {
		tone = amber
	}
	if x.OtherSite != "" {
		text, tone = text+", depending on the other site", amber
	}
	fmt.Fprintf(w, "  %d of %s: %s\n", x.Runs, count(int64(runs), "run"), o.paint(tone, clean(text)))
	line := func(name, text string) { wrap(w, o, "  "+label(name), text) }
	if x.Unhealthy {
		line("warning", x.Active+" reports a problem with this service, so it may not run there. See hanode status.")
	}
	if x.OtherSite != "" {
		line("warning", x.OtherSite)
	}
	if t := x.Outage; t != nil {
		start := "which has not been measured"
		if v.StartMs >= 0 {
			start = "which last took " + span(v.StartMs.D())
		}
		line("outage", fmt.Sprintf("%s to %s (median %s), plus the application's start, %s", span(t.MinMs.D()), span(t.MaxMs.D()), span(t.MedianMs.D()), start))
	}
	if x.Outlook != api.OutlookOthersContinue && len(x.ServedBy) > 2 {
		line("moves", strings.Join(x.ServedBy, " to "))
	}
	if x.DataLoss != "" {
		line("lost", x.DataLoss)
	}
	name := "why"
	if x.Result == api.SimulatedUninterrupted { // the decisions are not the cause of that
		name = "note"
	}
	for _, why := range x.Why {
		line(name, why)
		name = ""
	}
	if x.Active != "" {
		line("then", "if "+x.Active+" fails: "+x.IfActiveFails)
	}
}
