package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
)

func TestSiteStatusShowsWhatIsMeasuredAndWhatIsUnknown(t *testing.T) {
	unknown := api.Ms(-time.Millisecond)
	var screen strings.Builder
	Sites(&screen, &api.SiteStatus{Site: "paris", Node: "a",
		Services: []api.SiteService{{Name: "db", Holder: "paris", Other: "lyon", LossMs: unknown}},
		SetAside: []api.SiteAside{{Service: "db", Site: "lyon", Node: "c", Operations: 4, LostOperations: 73}},
		Links:    []api.SiteLink{{Site: "lyon", Guest: "c", State: "silent", Clock: &api.ClockOffset{OffsetMs: api.Ms(10 * time.Minute)}}},
		Copies: []api.SiteCopy{
			{Node: "c", State: "resync", Fed: true, AgeMs: unknown, Progress: &api.ResyncProgress{DoneBytes: 1 << 20, TotalBytes: 4 << 20, EtaMs: unknown}},
			{Node: "d", State: "resync", Fed: true, AgeMs: unknown, Unable: "it is not consistent"},
			{Node: "e", State: "behind", AgeMs: unknown},
		}}, Options{})
	got := strings.Join(strings.Fields(screen.String()), " ")
	for _, want := range []string{"4 operations, written", "LOST: 73 earlier operations", "the clock on c is 10 min ahead of the clock on a", "c: resync: 25 % of",
		"remaining time unknown; its previous state can still be promoted", "d: resync: progress and remaining time are unknown", "behind unknown unknown", "lyon c unreachable"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing:\n%s", want, &screen)
		}
	}
	if strings.Count(got, "can still be promoted") != 1 {
		t.Errorf("an inconsistent replica is offered for promotion:\n%s", &screen)
	}
}
