package bubble_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// The log refuses a site switchover until a rewind has ended, which takes another promotion if its node is lost.
func TestTheRemedyWorksAfterANodeIsLostDuringARewind(t *testing.T) {
	for _, c := range []struct {
		group, standbyOutdated bool
		runsOn                 string
	}{{false, false, "d"}, {true, true, "a"}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				s := startTwoSites(w, "c d w")
				db, web, moved := "volume \"data\" { path = \"$DIR/db\" }\nrewind {}\ndrill { every = \"0s\" }\n", "", "db"
				if c.group {
					db, web, moved = db+`group = "shop"`, "group = \"shop\"\nafter = [\"db\"]\nvolume \"data\" { path = \"$DIR/web\" }", "web"
				}
				applyAndSettle(s.on["a"], twoSiteSpec(w, db, web))
				bubble.Do(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
				time.Sleep(5 * time.Second)
				bubble.Do(s.on["c"], api.OpRewindMark, api.MarkRequest{Service: "db", Name: "good"})
				if c.standbyOutdated {
					w.Partition([]*bubble.Machine{s.on["d"]}, []*bubble.Machine{s.on["c"]})
				}
				w.Must(s.on["c"].WriteFile("$DIR/db/last", "newest"))
				time.Sleep(5 * time.Second)

				// c loses power as soon as it has been promoted for the rewind.
				go bubble.Try(s.on["c"], api.OpRewindTo, api.RewindToRequest{Service: "db", When: "good"})
				for began := time.Now(); s.on["c"].State().ServiceByName("db").Rewind.Pending().Attempt == 0; time.Sleep(500 * time.Microsecond) {
					if time.Since(began) > 5*time.Second {
						w.Fatal("the rewind has not begun")
					}
				}
				s.on["c"].PowerOff()
				w.Heal()
				time.Sleep(20 * time.Second)

				for _, plan := range []bool{true, false} {
					_, err := bubble.Try(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{Order: api.Order{Plan: plan}, Service: moved, To: "paris", AcceptLoss: true})
					wantRefusal(w.T, err, api.CodeRefused, "db is being rewound")
				}
				wantNoSwitchoverHint(s, moved, c.standbyOutdated)
				remedy, other := s.on["d"].Service("db").Remedy, s.on["a"].Service("db").Remedy
				if remedy == nil || other == nil || remedy.Line() != other.Line() {
					w.Fatalf("the remedy is %+v at lyon and %+v at paris", remedy, other)
				}
				if web := s.on["d"].Service("web").Remedy; web.Is(api.OpSiteSwitchover.Operation) || !strings.HasPrefix(remedy.Text, "First try to start c") {
					w.Errorf("the remedy is %+v for db and %+v for web", remedy, web)
				}
				if strings.Contains(remedy.Line(), "off=lyon") {
					_, err := bubble.Try(s.on["a"], api.OpSiteFailover, api.SiteMoveRequest{Service: "shop", VerifiedOff: []string{"lyon"}})
					if wantRefusal(w.T, err, api.CodeRefused, "d is reachable"); strings.Contains(api.AsError(err).Do, "hanode site switchover") {
						w.Errorf("the refusal recommends a switchover: %v", err)
					}
					s.on["d"].PowerOff()
					time.Sleep(10 * time.Second)
				}
				command, err := remedy.Operation()
				w.Must(err)
				_, err = command.Op.Invoke(w.Context(), s.on[remedy.Node].Client, command.Request, nil)
				w.Must(err)
				awaitActive(w, c.runsOn)
				if got, err := s.on[c.runsOn].ReadFile("$DIR/db/last"); got != "newest" {
					w.Errorf("after %s, the last write is %q: %v", remedy.Line(), got, err)
				}
			})
		})
	}
}

// wantNoSwitchoverHint checks the plans and refusals that would otherwise recommend a site switchover to paris.
func wantNoSwitchoverHint(s *movingSites, service string, parisIsNewer bool) {
	check := func(hint any, reason string) {
		s.Helper()
		if text := fmt.Sprint(hint); strings.Contains(text, "hanode site switchover") || !strings.Contains(text, reason) {
			s.Errorf("want %q and no site switchover: %s", reason, text)
		}
	}
	plan := api.Order{Plan: true}
	_, err := bubble.Try(s.on["d"], api.OpSiteFailover, api.SiteMoveRequest{Order: plan, Service: service, To: "paris"})
	check(api.AsError(err).Do, "on a node at paris")
	_, err = bubble.Try(s.on["a"], api.OpSiteFailover, api.SiteMoveRequest{Order: plan, Service: service})
	check(api.AsError(err).Do, "hanode")
	if parisIsNewer {
		check(bubble.Do(s.on["d"], api.OpForce, api.ForceRequest{Order: plan, Service: "db", To: "d"}).Plan.Warnings, "db is being rewound")
		check(bubble.Do(s.on["a"], api.OpVolume, api.VolumeRequest{Order: plan, Action: api.VolumeReplace, Service: "db"}).Warnings, "db is being rewound")
	}
}
