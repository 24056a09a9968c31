package ui

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/human"
)

// Sites draws the other sites and the copies between them.
func Sites(w io.Writer, s *api.SiteStatus, o Options) {
	if len(s.Links)+len(s.Services) == 0 {
		fmt.Fprintf(w, "site %s is not linked to another site\n", clean(s.Site))
		return
	}
	fmt.Fprintf(w, "site %s, as seen by %s\n", o.paint(bold, clean(s.Site)), clean(s.Node))
	siteServices(w, s, o)
	siteCopies(w, s, o)
	siteLinks(w, s, o)
}

func siteServices(w io.Writer, s *api.SiteStatus, o Options) {
	if len(s.Services) == 0 {
		return
	}
	var rows [][]cell
	for _, v := range s.Services {
		state, loss := cell{clean(v.State), amber}, SiteLoss(&v)
		if v.State == api.SiteHere || v.State == api.SiteAway {
			state.style = green
		}
		rows = append(rows, []cell{c(clean(v.Name)), state, c(clean(v.Holder)), c(orDash(clean(v.Active))), c(clean(v.Failover)), c(loss)})
	}
	fmt.Fprintln(w)
	table(w, o, []column{{"SERVICE", 12}, {"STATE", 8}, {"OWNER", 8}, {"ACTIVE", 8}, {"FAILOVER", 9}, {"POTENTIAL DATA LOSS", 0}}, rows)
	for _, v := range s.Services {
		if len(v.GroupMembers) > 0 && v.Name == v.GroupMembers[0] {
			wrap(w, o, "  ", SiteGroupText(&v))
		}
	}
	for _, v := range s.Services {
		for _, note := range slices.Concat(v.Notes, SiteFindings(&v), []string{"if " + v.Holder + " fails: " + v.IfLost}) {
			wrap(w, o, "  "+clean(v.Name)+"  ", clean(note))
		}
		remedy(w, v.Remedy, o)
	}
	for _, a := range s.SetAside {
		text := fmt.Sprintf("divergent writes on %s (%s): %s, written within %s", a.Node, a.Site, count(a.Operations, "operation"), span(a.SpanMs.D()))
		if a.LostOperations > 0 {
			text += fmt.Sprintf(". LOST: %s that the journal no longer contained", count(a.LostOperations, "earlier operation"))
		}
		wrap(w, o, "  "+clean(a.Service)+"  ", clean(text))
	}
}

// SiteFindings are the sentences about a service that is down or may not start at its other site.
func SiteFindings(v *api.SiteService) (found []string) {
	if s := v.Serving; s != nil && s.Protection == api.Down && !slices.Contains(v.Notes, s.Note) {
		verdict := "DOWN at "
		if s.Inconclusive() {
			verdict = "possibly DOWN at "
		}
		found = append(found, verdict+v.Holder+": "+cmp.Or(s.Note, s.State))
	}
	for _, d := range v.Differences {
		found = append(found, "the service might fail to start at "+v.Other+": "+d)
	}
	return found
}

// ResyncText describes the first copy or resync of a replica; "": none is in progress.
func ResyncText(k *api.SiteCopy) string {
	if k.State != "resync" || !k.Fed || k.Held {
		return ""
	}
	text := "progress and remaining time are unknown"
	if p := k.Progress; p != nil {
		left := "remaining time unknown"
		if p.EtaMs >= 0 {
			left = "about " + span(p.EtaMs.D()) + " left"
		}
		text = fmt.Sprintf("%d %% of %s at %s/s%s, %s", p.Percent(), human.Bytes(p.TotalBytes), human.Bytes(p.RateBytes), LaterVolumes(p.LaterVolumes), left)
	}
	if k.Unable == "" {
		text += "; its previous state can still be promoted"
	}
	return "resync: " + text
}

func siteLinks(w io.Writer, s *api.SiteStatus, o Options) {
	if len(s.Links) == 0 {
		return
	}
	fmt.Fprintln(w)
	cols := []column{{"SITE", 12}, {"NODE", 8}, {"LINK", 9}, {"LAST SEEN", 0}}
	var rows [][]cell
	for _, l := range s.Links {
		state := cell{clean(MemberState(l.State)), green}
		if l.State != "connected" {
			state.style = amber
		}
		heard := "-"
		if l.HeardMs >= 0 {
			heard = span(OneUnit(l.HeardMs.D())) + " ago"
		}
		rows = append(rows, []cell{c(clean(l.Site)), c(clean(l.Guest)), state, c(heard)})
	}
	table(w, o, cols, rows)
	for _, l := range s.Links {
		if l.Why != "" {
			wrap(w, o, "  "+clean(l.Site)+"  ", clean(l.Why))
		}
		if l.Clock != nil && l.Clock.Significant() {
			wrap(w, o, "  "+clean(l.Site)+"  ", clean(fmt.Sprintf("the clock on %s is %s the clock on %s", l.Guest, l.Clock.Text(), s.Node)))
		}
	}
}

func siteCopies(w io.Writer, s *api.SiteStatus, o Options) {
	if len(s.Copies) == 0 {
		return
	}
	fmt.Fprintln(w)
	cols := []column{{"REPLICA", 12}, {"SOURCE", 8}, {"NODE", 14}, {"STATE", 8}, {"LAG", 8}, {"BEHIND BY", 0}}
	var rows [][]cell
	for _, k := range s.Copies {
		state := cell{clean(k.State), green}
		if k.Held {
			state = cell{ReplicaHeld, red}
		} else if k.State != "follows" {
			state.style = amber
		}
		lacks := fmt.Sprintf("%s in %s", human.Bytes(k.LagBytes), count(k.LagOps, "operation"))
		switch {
		case k.LagKnown || k.State == "follows" && k.AgeMs >= 0:
		case k.LagOps == 0:
			lacks = "unknown"
		default:
			lacks = "at least " + lacks
		}
		old := c("unknown")
		if k.AgeMs >= 0 {
			old = c(span(k.AgeMs.D()))
			if k.MaxLagMs > 0 && k.AgeMs > k.MaxLagMs {
				old.style = red
			}
		}
		if k.NoVolumes && k.AgeMs >= 0 {
			state.text, old, lacks = "-", c("-"), "no volumes"
		}
		rows = append(rows, []cell{c(clean(k.Service)), c(clean(k.From)), c(clean(k.Node) + " (" + clean(k.Site) + ")"), state, old, c(lacks)})
	}
	table(w, o, cols, rows)
	for _, k := range s.Copies {
		if text := ResyncText(&k); text != "" {
			wrap(w, o, "  "+clean(k.Service)+"  ", clean(k.Node+": "+text))
		}
		if why := cmp.Or(k.Unable, k.Why); why != "" {
			wrap(w, o, "  "+clean(k.Service)+"  ", clean(k.Node+": "+why))
		}
	}
}
