package lab

import (
	"io"
	"strings"
	"testing"
)

func TestALostWriteMustBeSetAsideAndWithinTheStatedLoss(t *testing.T) {
	const second = 1e9
	acked := []entry{{text: "<1>", acked: 1 * second}, {text: "<2>", acked: 2 * second}, {text: "<3>", acked: 3 * second}}
	for _, c := range []struct {
		have, aside string
		stated      SiteLoss
		problem     string
	}{
		{"<1> <2> <3>", "", SiteLoss{}, ""},
		{"<1>", "..<2>..<3>", SiteLoss{StatedMS: 1000}, ""},
		{"<1>", "..<2>..<3>", SiteLoss{StatedMS: 999}, "does not cover"},
		{"<1>", "..<2>..<3>", SiteLoss{StatedMS: 1000, safeUntil: 2.5 * second}, "does not cover"},
		{"<1> <2>", "<3>", SiteLoss{}, "does not cover"},
		{"<1>", "..<2>..", SiteLoss{StatedMS: 1000}, "1 of 2 lost writes were not saved in any divergent set"},
	} {
		got := strings.Join(c.stated.judge(acked, strings.Fields(c.have), []byte(c.aside), 3*second), "; ")
		if (got == "") != (c.problem == "") || !strings.Contains(got, c.problem) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestTheVerdictOnSitesNeedsEveryRunAndEveryTarget(t *testing.T) {
	rows, err := chooseRows(siteRows(), []string{"planned"})
	must(t, err)
	took := func(ms float64, problems ...string) SiteRun {
		return SiteRun{Row: "planned", Figures: map[string]float64{outageFigure: ms}, Problems: problems}
	}
	for name, runs := range map[string][]SiteRun{
		"good":         {took(400), took(1300)},
		"one is slow":  {took(400), took(1301)},
		"one is wrong": {took(400), took(400, "two actives")},
		"cut short":    {took(400)},
		"no figure":    {{Row: "planned"}, {Row: "planned"}},
	} {
		if passed := printSiteTable(io.Discard, rows, runs, 2); passed != (name == "good") {
			t.Errorf("%s: passed %v", name, passed)
		}
	}
}
