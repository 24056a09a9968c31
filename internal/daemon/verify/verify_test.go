package verify

import (
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
)

// The checks themselves are tested in package collect, with faults planted in the collectors' input.

var update = flag.Bool("update", false, "rewrite docs/reference/verify-checks.md")

func TestTheReferenceIsCurrent(t *testing.T) {
	const page = "../../../docs/reference/verify-checks.md"
	if *update {
		if err := os.WriteFile(page, []byte(Reference()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); string(have) != Reference() {
		t.Errorf("%s is outdated (%v); run make docs", page, err)
	}
}

func TestWhichFailuresHaveAnAlarm(t *testing.T) {
	raid := api.VerifyFinding{Check: "host.raid", Member: "b", State: fail}
	library := api.VerifyFinding{Check: "program.libraries", Member: "b", Service: "db", State: fail}
	as := func(state string, f api.VerifyFinding) api.VerifyFinding { f.State = state; return f }
	blocking := library
	blocking.BlocksMove = true
	type findings = []api.VerifyFinding
	for _, c := range []struct {
		name              string
		open, found, want findings
		report            api.VerifyReport
		ignore            []string
	}{
		{name: "a scheduled run adds a failure once", open: findings{raid}, found: findings{raid, library}, want: findings{raid, library}, report: api.VerifyReport{Scheduled: true}},
		{name: "a manual run adds only what blocks a move", found: findings{raid, blocking}, want: findings{blocking}},
		{name: "warnings and monitored conditions have none", found: findings{as(warn, raid), {Check: "member.reachable", State: fail}}, report: api.VerifyReport{Scheduled: true}},
		{name: "a manual run clears one", open: findings{raid, library}, found: findings{library, as(warn, raid)}, want: findings{library}},
		{name: "a skipped check clears none", open: findings{raid}, found: findings{as(api.VerifySkipped, raid)}, want: findings{raid}},
		{name: "an ignored check does", open: findings{raid}, found: findings{as(api.VerifySkipped, raid)}, ignore: []string{"host.raid@b"}},
		{name: "a run for one service clears only its own", open: findings{raid, library}, want: findings{raid}, report: api.VerifyReport{Service: "db"}},
	} {
		c.report.Checks = []api.VerifyCheck{{Findings: c.found}}
		if got := StillOpen(c.open, &c.report, c.ignore); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

func TestSeveralReplicasAreNamedInThePlural(t *testing.T) {
	check := volumeChecks[slices.IndexFunc(volumeChecks, func(c Check) bool { return c.ID == "volume.in-sync" })]
	for want, inSync := range map[string][]string{"c is not in sync and cannot take over": {"a", "b"}, "b, c are not in sync and cannot take over": {"a"}} {
		s := &Subject{Service: &cluster.ServiceSpec{Nodes: []string{"a", "b", "c"}}, State: &api.Service{InSync: inSync}}
		if got := check.run(s).Text; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
