package web

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/seed"
)

// overlaps looks for numbers that cover each other, and for what lies outside the drawing.
func overlaps(t rapid.TB, name string, k sketch) {
	t.Helper()
	bottom := 0.0
	for _, l := range k.Lanes {
		for i, p := range l.Points {
			if i > 0 && p.BY == l.Points[i-1].BY && p.BX-l.Points[i-1].BX < 2*badge {
				t.Errorf("%s, %s, lane %s: the numbers %d and %d cover each other", name, k.Name, l.Name, l.Points[i-1].No, p.No)
			}
			if p.BX < badge || p.BX > float64(k.W)-badge || p.X < k.X0-0.1 || p.X > float64(k.W) {
				t.Errorf("%s, %s: number %d is outside: %+v", name, k.Name, p.No, p)
			}
			if p.BY-badge < bottom-12 {
				t.Errorf("%s, %s: number %d is in the lane above", name, k.Name, p.No)
			}
		}
		for i, b := range l.Bars {
			if b.X < 0 || b.X+b.W > float64(k.W) || i > 0 && b.X+0.2 < l.Bars[i-1].X+l.Bars[i-1].W {
				t.Errorf("%s, %s, lane %s: the bar %q lies wrong: %+v", name, k.Name, l.Name, b.Title, b)
			}
		}
		bottom = l.Y
	}
	if bottom+20 > float64(k.H) {
		t.Errorf("%s, %s: the last lane is at %.0f of %d", name, k.Name, bottom, k.H)
	}
}

func TestEveryFaultOfTheManualIsDrawnWithoutOverlap(t *testing.T) {
	files, err := filepath.Glob("testdata/screens/*.json")
	if err != nil || len(files) < 10 {
		t.Fatalf("%d screens, %v", len(files), err)
	}
	for _, f := range files {
		name := strings.TrimSuffix(filepath.Base(f), ".json")
		r := readReplay(t, name)
		p := draw(r.explain.Decision, 0)
		if p == nil {
			t.Errorf("%s has no picture", name)
			continue
		}
		for _, k := range p.Sketches {
			overlaps(t, name, k)
		}
	}
}

func TestThePictureTellsHowLongClientsWaited(t *testing.T) {
	at := func(ms int, kind, who string) api.Moment {
		return api.Moment{OffsetMs: api.Ms(time.Duration(ms) * time.Millisecond), Kind: kind, What: kind, Who: []string{who}}
	}
	lease := []api.WhyNot{{Answer: "profile fast: 3 beats, lease 250 ms"}}
	for _, c := range []struct {
		name, summary string
		d             api.Decision
		lease, breaks bool
	}{
		{"a failover", "Moved from a to b, and served after an outage of 299 ms", api.Decision{From: "a", To: "b", WhyNot: lease, TimeLine: []api.Moment{at(0, api.MomentHeard, "w"), at(150, api.MomentMissed, "w"), at(272, api.MomentGrant, "w"), at(274, api.MomentAddress, "b"), at(299, api.MomentReady, "b")}}, true, false},
		{"a planned move", "Moved from a to b, and served after an outage of 4 ms", api.Decision{From: "a", To: "b", WhyNot: lease, TimeLine: []api.Moment{at(2, api.MomentShut, "a"), at(3, api.MomentGrant, "w"), at(5, api.MomentAddress, "b"), at(6, api.MomentReady, "b")}}, false, false},
		{"another lease then than now", "Moved from a to b, but not reported ready", api.Decision{From: "a", To: "b", WhyNot: []api.WhyNot{{Answer: "lease 800 ms"}}, TimeLine: []api.Moment{at(0, api.MomentHeard, "w"), at(900, api.MomentAddress, "b")}}, true, false},
		{"a database that starts for long", "Moved from a to b, and served after an outage of 41 s", api.Decision{From: "a", To: "b", WhyNot: lease, TimeLine: []api.Moment{at(0, api.MomentHeard, "w"), at(150, api.MomentMissed, "w"), at(272, api.MomentGrant, "w"), at(274, api.MomentAddress, "b"), at(41000, api.MomentReady, "b")}}, true, true},
		{"without an address", "Started on b, and served after an outage of 40 ms", api.Decision{From: "nobody", To: "b", TimeLine: []api.Moment{at(0, api.MomentQuorum, "w"), at(2, api.MomentGrant, "w"), at(40, api.MomentReady, "b")}}, false, false},
		{"from members that know no kinds", "Moved from a to b, but not reported ready", api.Decision{From: "a", To: "b", TimeLine: []api.Moment{at(0, "", "w"), at(300, "", "b")}}, false, false},
	} {
		p := draw(&c.d, 0)
		if !strings.HasPrefix(p.Summary, c.summary) {
			t.Errorf("%s: %s", c.name, p.Summary)
		}
		for _, k := range p.Sketches {
			overlaps(t, c.name, k)
			lease := false
			for _, l := range k.Lanes {
				lease = lease || l.Lease != nil
			}
			if lease != c.lease || (len(k.Breaks) > 0) != c.breaks {
				t.Errorf("%s, %s: lease %v, time left out %v", c.name, k.Name, lease, k.Breaks)
			}
		}
	}
	if draw(&api.Decision{Kind: "apply"}, 0) != nil {
		t.Error("a decision without a time line has a picture")
	}
}

func TestAServiceThatNeverBecameReadyIsNotDrawnAsServed(t *testing.T) {
	const from, to = "fra-prod-database-01", "fra-prod-database-02"
	d := api.Decision{From: from, To: to, OrderedBy: "policy", TimeLine: []api.Moment{
		{Kind: api.MomentGrant, OffsetMs: api.Ms(3 * time.Millisecond), Who: []string{"w"}},
		{Kind: api.MomentAddress, OffsetMs: api.Ms(4 * time.Millisecond), Who: []string{to}},
	}}
	for i := range 120 {
		d.TimeLine = append(d.TimeLine, api.Moment{OffsetMs: api.Ms(time.Duration(i+1) * time.Second), What: fmt.Sprint("restart ", i+1), Who: []string{to}})
	}
	p := draw(&d, 0)
	if last := p.Rows[len(p.Rows)-1]; len(p.Rows) != 3 || last.What != "restart 120" || len(last.Folded) != 119 || len(p.Sketches) != 3 {
		t.Fatalf("%d rows and %d sketches; the last row is %q", len(p.Rows), len(p.Sketches), last.What)
	}
	for _, k := range p.Sketches {
		overlaps(t, "never ready", k)
		if k.Lanes[1].Name != from || k.Lanes[2].Name != to {
			t.Errorf("%s: the lanes are called %q and %q", k.Name, k.Lanes[1].Name, k.Lanes[2].Name)
		}
		for _, l := range k.Lanes {
			if i := slices.IndexFunc(l.Bars, func(b bar) bool { return b.Class == "served" }); i >= 0 {
				t.Errorf("%s, lane %s: %q is green", k.Name, l.Name, l.Bars[i].Title)
			}
		}
		if end := k.Lanes[0].Bars[len(k.Lanes[0].Bars)-1]; end.Class != "gap" || end.X+end.W < k.X1 {
			t.Errorf("%s: the clients' lane does not end in red: %+v", k.Name, end)
		}
	}
}

func TestAnyTimeLineFindsRoom(t *testing.T) {
	kinds := []string{"", api.MomentHeard, api.MomentShut, api.MomentGrant, api.MomentAddress, api.MomentReady}
	seed.Check(t, func(t *rapid.T) {
		d := api.Decision{From: "a", To: "b", WhyNot: []api.WhyNot{{Answer: "lease 250 ms"}}}
		var at time.Duration
		for range rapid.IntRange(1, 60).Draw(t, "moments") {
			at += rapid.SampledFrom([]time.Duration{0, time.Microsecond, time.Millisecond, time.Second, time.Hour}).Draw(t, "after")
			d.TimeLine = append(d.TimeLine, api.Moment{OffsetMs: api.Ms(at), Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), Who: []string{rapid.SampledFrom([]string{"a", "b", "w"}).Draw(t, "who")}})
		}
		for _, k := range draw(&d, 0).Sketches {
			overlaps(t, "any", k)
		}
	})
}
