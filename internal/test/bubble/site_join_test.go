package bubble_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// extendShop adds the service up to the running group of db and web. Its replica at lyon is unusable until repair is called.
func extendShop(w *bubble.World, automatic bool) (_ *movingSites, repair func()) {
	s, keys := startTwoSites(w, "c"), `group = "shop"`
	if automatic {
		_, token := w.Arbiter("arbiter")
		bubble.Do(s.on["a"], api.OpArbiterJoin, api.SiteRequest{Token: token})
		time.Sleep(5 * time.Second)
		keys += "\nsite_failover = \"automatic\"\nmax_loss = \"1m\"\nsite_timeout = \"10s\""
	}
	s.applyOn("a", groupMember("db", keys), groupMember("web", keys, `after = ["db"]`))
	time.Sleep(10 * time.Second)
	obstacle := s.on["c"].Path("$DIR/.hanode-up")
	unblock := w.BlockConnections(s.on["a"], s.on["c"]) // so that apply cannot find the obstacle
	w.Must(os.WriteFile(obstacle, nil, 0o600))
	s.applyOn("a", groupMember("db", keys), groupMember("web", keys, `after = ["db", "up"]`), groupMember("up", keys, `after = ["db"]`))
	unblock()
	s.awaitOn("a", "up")
	w.Must(s.on["a"].WriteFile("$DIR/up/last", "paris"))
	time.Sleep(20 * time.Second)
	if s.on["c"].State().ServiceByName("up") == nil {
		w.Fatal("lyon has not received the new service")
	}
	return s, func() { w.Must(os.Remove(obstacle)) }
}

func TestANewMemberDoesNotBlockTheFailoverOfItsGroup(t *testing.T) {
	for _, automatic := range []bool{false, true} {
		t.Run(fmt.Sprint("automatic ", automatic), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				s, _ := extendShop(w, automatic)
				a, c := s.on["a"], s.on["c"]
				s.applyOn("c", `service "local" { nodes = ["c"] }`)
				for _, m := range []*bubble.Machine{a, c} {
					for _, v := range bubble.Do(m, api.OpSiteStatus, api.SiteQuery{}).Services {
						if isNew := v.Name == "up"; isNew != (v.Outlook == api.OutlookDown) || isNew != strings.Contains(fmt.Sprint(v.Notes), "fails over without it") {
							w.Errorf("%s on %s: %s, %q", v.Name, m.Name, v.IfLost, v.Notes)
						}
					}
				}
				if automatic {
					w.Isolate(a)
				} else {
					w.Kill(a)
					time.Sleep(5 * time.Second)
					r := api.SiteMoveRequest{Order: api.Order{Plan: true}, Service: "shop", VerifiedOff: []string{"paris"}}
					if got := fmt.Sprint(bubble.Do(c, api.OpSiteFailover, r).Plan.Warnings); !strings.Contains(got, "up is not taken over") {
						w.Errorf("the plan warns: %s", got)
					}
					r.Plan = false
					bubble.Do(c, api.OpSiteFailover, r)
					a.Start()
				}
				s.awaitOn("c", "db")
				during := w.RunsOn("up")
				s.awaitOn("c", "web")
				w.Heal()
				if time.Sleep(20 * time.Second); during+w.RunsOn("up") != "" {
					w.Fatal("the group is split")
				}
				if r := a.Service("up").Remedy; r == nil || !strings.Contains(r.Line(), "site switchover shop --to paris") {
					w.Errorf("the remedy is %+v", r)
				}
				bubble.Do(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "shop", To: "paris"})
				s.awaitOn("a", "db", "up", "web")
				if got, err := a.ReadFile("$DIR/up/last"); got != "paris" {
					w.Errorf("up has %q: %v", got, err)
				}
			})
		})
	}
}

func TestANewMemberFailsOverWithItsGroupOnceItHasAReplica(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s, repair := extendShop(w, true)
		repair()
		w.Until("up is in the group at lyon", func() bool { return len(s.on["c"].State().Compiled().GroupOf("up")) == 3 })
		w.Isolate(s.on["a"])
		s.awaitOn("c", "db", "up", "web")
		if got, err := s.on["c"].ReadFile("$DIR/up/last"); got != "paris" {
			w.Errorf("up has %q: %v", got, err)
		}
	})
}

func TestANewMemberThatNeverStartsDoesNotBlockALocalFailover(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		w.OnProgram("never", func(bubble.Call) (int, string) { return 1, "not ready" })
		a, b, _ := startDB(w, "", "")
		a.Apply(dbSpec(`after = ["extra"]`, `service "extra" {
			nodes = ["a", "b"]
			process "main" { start = ["/bin/true"] }
			check "up" { exec = ["/bin/true", "never"] }
		}`))
		time.Sleep(5 * time.Second)
		mentions(w, b.Service("db").IfActiveFails, "automatic failover to b")
		w.Kill(a)
		wantActiveWithin(w, "b", 2*time.Second)
	})
}
