package bubble_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func stallLogs(machines ...*bubble.Machine) {
	for _, m := range machines {
		m.DelayLog(time.Second)
	}
	time.Sleep(20 * time.Second)
}

func TestAHealthyMemberKeepsRunningIfTheOtherSiteCannotTakeOver(t *testing.T) {
	for _, fault := range []string{"web is in manual mode", "c cannot reach the arbiter", "the log of c is stalled"} {
		t.Run(fault, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				paris, c, arbiter := startAutomaticGroup(w)
				switch fault {
				case "web is in manual mode":
					w.Partition(paris[1:2], []*bubble.Machine{arbiter})
				case "c cannot reach the arbiter":
					w.Partition([]*bubble.Machine{c}, []*bubble.Machine{arbiter})
				default:
					c.DelayLog(time.Hour)
				}
				time.Sleep(10 * time.Second)
				modes := fmt.Sprint(paris[0].State().ServiceByName("db").Lock.Ticket.Mode, paris[0].State().ServiceByName("web").Lock.Ticket.Mode)
				stallLogs(paris...)
				if on := placement(w); on != "a,b" {
					w.Fatalf("before the failure, db and web run on %q", on)
				}
				if fault == "web is in manual mode" {
					paris[0].Break("db")
					time.Sleep(45 * time.Second)
					paris[0].Repair("db")
				} else {
					paris[1].Break("web")
				}
				if time.Sleep(2*siteTimeout + 10*time.Second); w.RunsOn("db") == "" {
					w.Errorf("db and web run on %q; their modes were %s", placement(w), modes)
				}
			})
		})
	}
}

// startAutomaticDB runs db on a, with a standby on b.
func startAutomaticDB(w *bubble.World, inside string) (paris []*bubble.Machine) {
	paris, c := w.Site("paris", "a", "b", "w"), w.Site("lyon", "c")[0]
	a := paris[0]
	c.Apply("cluster { profile = \"normal\" }\n")
	bubble.Do(c, api.OpSiteJoin, api.SiteRequest{Token: bubble.Do(a, api.OpSiteInvite, api.SiteRequest{Site: "lyon", TTLMs: api.Ms(time.Hour)}).Token})
	time.Sleep(3 * time.Second)
	_, token := w.Arbiter("arbiter")
	bubble.Do(a, api.OpArbiterJoin, api.SiteRequest{Token: token})
	time.Sleep(5 * time.Second)
	a.Apply(dbSpec("remote \"lyon\" {}\n"+automaticSites+inside, ""))
	time.Sleep(30 * time.Second)
	return paris
}

func TestAnIgnoredCheckAndAFailedPingDoNotCostAServiceItsTicket(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		paris := startAutomaticDB(w, gatewayPing+ignoredPage)
		failWhen(w, "page", func(bubble.Call) bool { return true })
		eachOf(w, "ab", func(m *bubble.Machine) { m.SetGateway(false) })
		stallLogs(paris...)
		wantActiveWithin(w, "a", 2*siteTimeout)
	})
}

func TestALeaderlessSiteDoesNotFailOverWithoutConfirmation(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		paris := startAutomaticDB(w, `failover = "manual"`)
		stallLogs(paris...)
		paris[0].Break("db")
		time.Sleep(2 * siteTimeout)
		paris[0].Repair("db")
		wantActiveWithin(w, "a", 15*time.Second)
	})
}
