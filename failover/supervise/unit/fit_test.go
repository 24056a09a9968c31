package unit

import (
	"regexp"
	"strings"
	"testing"
)

func TestUnitThatOutlivesItsProcessGetsTheRemedyForItsType(t *testing.T) {
	for _, c := range []struct {
		state        State
		what, remedy string
	}{
		{State{Kind: "forking", Remains: true}, "RemainAfterExit=yes", "RemainAfterExit=no in [Service], with PIDFile="},
		{State{Kind: "simple", Remains: true}, "RemainAfterExit=yes", "RemainAfterExit=no"},
		{State{Kind: "oneshot", Remains: true}, "Type=oneshot", "specify the unit that runs the program"},
	} {
		got := c.state.outlivesProcess("app.service")
		if len(got) != 1 || !strings.Contains(got[0].What, c.what) || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("Type=%s: %v", c.state.Kind, got)
		}
	}
	if got := (State{Kind: "forking"}).outlivesProcess("app.service"); got != nil {
		t.Errorf("a forking unit is refused: %v", got)
	}
}

func TestAUnitThatCanStartOrEscapeOnItsOwnIsRefused(t *testing.T) {
	p := newPeer(t)
	p.set("db.socket", props{"UnitFileState": "enabled"})
	for remedy, values := range map[string]props{
		"^systemctl disable db$":              {"UnitFileState": "generated", "WantedBy": []string{"multi-user.target"}},
		`disable pg, and set .*"pg.service"`:  {"UnitFileState": "enabled", "Id": "pg.service"},
		"^systemctl disable --now db.socket$": {"TriggeredBy": []string{"db.timer", "db.socket"}},
		"set PAMName= to an empty value":      {"PAMName": "login"},
	} {
		p.set(claim.Unit, values)
		if got := Obstacles(claim.Unit); len(got) != 1 || !regexp.MustCompile(remedy).MatchString(got[0].Remedy) {
			t.Errorf("%v: got %v, want %s", values, got, remedy)
		}
	}
	p.set(claim.Unit, props{"LoadState": "not-found"})
	wantError(t, Exists(claim.Unit), "not-found")
}
