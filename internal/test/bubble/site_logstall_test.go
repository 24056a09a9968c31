package bubble_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const automaticSites = "site_failover = \"automatic\"\nmax_loss = \"1m\"\n"

func TestALeaderlessSiteYieldsAServiceThatStaysDown(t *testing.T) {
	for _, fault := range []string{"failed check", "no carrier"} {
		t.Run(fault, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a := startTwoSites(w, "c").on["a"]
				_, token := w.Arbiter("arbiter")
				bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
				time.Sleep(5 * time.Second)
				var failing atomic.Bool
				failWhen(w, "page", func(c bubble.Call) bool { return failing.Load() && c.Node == "a" })
				inside := pageCheck + "on_failure { restarts = 0 }"
				if fault == "no carrier" {
					inside = "vip \"192.0.2.10/24\" { interface = \"lo\" }\n"
				}
				a.Apply(twoSiteSpec(w, automaticSites+inside, ""))
				time.Sleep(30 * time.Second)
				a.DelayLog(time.Second)
				time.Sleep(20 * time.Second)
				failing.Store(true)
				a.SetClientLink(fault != "no carrier")
				for range 150 {
					if time.Sleep(time.Second); w.RunsOn("db") == "c" {
						return
					}
				}
				w.Errorf("after 150 s db runs on %q, want c", w.RunsOn("db"))
			})
		})
	}
}

func TestAnIgnoredCheckOnAnotherNodeDoesNotCostAGroupItsTicket(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		paris, c := w.Site("paris", "a", "b", "w"), w.Site("lyon", "c")[0]
		a := paris[0]
		const header = "cluster { profile = \"normal\" }\n"
		c.Apply(header)
		bubble.Do(c, api.OpSiteJoin, api.SiteRequest{Token: bubble.Do(a, api.OpSiteInvite, api.SiteRequest{Site: "lyon", TTLMs: api.Ms(time.Hour)}).Token})
		time.Sleep(3 * time.Second)
		_, token := w.Arbiter("arbiter")
		bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
		time.Sleep(5 * time.Second)
		var failing atomic.Bool
		failWhen(w, "page", func(bubble.Call) bool { return failing.Load() })
		const block = "service %q {\nnodes = [%q]\ngroup = \"shop\"\nprocess \"main\" { start = [\"/bin/true\"] }\nremote \"lyon\" {}\n" + automaticSites + "%s\n}\n"
		a.Apply(header + fmt.Sprintf(block+block, "db", "a", "", "web", "b", pageCheck+"on_failure {\nrestarts = 0\nthen = \"ignore\"\n}"))
		time.Sleep(40 * time.Second)
		failing.Store(true)
		time.Sleep(30 * time.Second)
		if w.RunsOn("db") != "a" || w.RunsOn("web") != "b" {
			w.Fatal("the services do not run before the stall")
		}
		for _, m := range paris {
			m.DelayLog(time.Second)
		}
		time.Sleep(90 * time.Second)
		if db, web := w.RunsOn("db"), w.RunsOn("web"); db != "a" || web != "b" {
			w.Errorf("db runs on %q and web on %q, want a and b", db, web)
		}
	})
}
