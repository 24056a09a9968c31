package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// groupMember is a service with a volume that runs on a, and has lyon as its second site.
func groupMember(name string, lines ...string) string {
	return fmt.Sprintf(`service %q {
  nodes = ["a"]
  %s
  process "main" { start = ["/bin/true"] }
  volume "data" { path = "$DIR/%[1]s" }
  remote "lyon" {}
}
`, name, strings.Join(lines, "\n"))
}

func (s *movingSites) applyOn(node string, blocks ...string) {
	s.on[node].Apply("cluster { profile = \"normal\" }\n" + strings.Join(blocks, ""))
}

func (s *movingSites) awaitOn(node string, services ...string) {
	s.Helper()
	for _, name := range services {
		s.Until(name+" runs on "+node, func() bool { return s.RunsOn(name) == node })
	}
}

func TestAFailedGroupMoveRestoresWhatRanBefore(t *testing.T) {
	for result, fault := range map[string]func(*movingSites){
		"was rolled back": func(s *movingSites) { s.on["c"].Break("db") },
		"paris keeps the service": func(s *movingSites) {
			go func() {
				for began := time.Now(); s.lockOn("a").Ticket.Phase != ticket.Leaving && time.Since(began) < 20*time.Second; {
					time.Sleep(time.Millisecond)
				}
				s.Isolate(s.on["c"])
			}()
		},
	} {
		t.Run(result, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				s := startTwoSites(w, "c", "db", "app", "web", "cron")
				request := func(action, service string) error {
					_, err := bubble.Try(s.on["a"], api.OpService, api.ServiceRequest{Service: service, Action: action})
					return err
				}
				w.Must(request(api.ActionStop, "cron"))
				w.Must(request(api.ActionStop, "app"))
				time.Sleep(3 * time.Second)
				fault(s)
				if _, err := bubble.Try(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{Service: "shop"}); err == nil || !strings.Contains(err.Error(), result) {
					w.Fatalf("the command returns %v", err)
				}
				s.awaitOn("a", "db", "web")
				if err := request(api.ActionStart, "cron"); err == nil || w.RunsOn("app")+w.RunsOn("cron") != "" {
					w.Fatalf("app runs on %q, and cron on %q: %v", w.RunsOn("app"), w.RunsOn("cron"), err)
				}
				w.Must(request(api.ActionStart, "app"))
				s.awaitOn("a", "app", "cron")
				if got, err := s.on["a"].ReadFile("$DIR/app/last"); got != "paris" {
					w.Errorf("app has %q: %v", got, err)
				}
			})
		})
	}
}

// The log keeps only the latest decisions, so it may show that web has been ready, but not that db has.
func TestTheStartOrderOutlastsTheDecisionsOfTheEarlierService(t *testing.T) {
	for name, outage := range map[string]func(w *bubble.World, a, b *bubble.Machine){
		"a failover": func(w *bubble.World, a, b *bubble.Machine) { w.Kill(b) },
		"a power loss": func(w *bubble.World, a, b *bubble.Machine) {
			w.Kill(w.Machines()...)
			for _, m := range w.Machines() {
				m.Start()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				all := w.Site("paris", "a", "b", "w")
				a, b := all[0], all[1]
				const member = "group = \"shop\"\nnodes = [\"a\", \"b\"]\n"
				a.Apply(dbSpec("group = \"shop\"\nfailover = \"manual\"", plainService("web", member+`after = ["db"]`)))
				time.Sleep(3 * time.Second)
				for slices.ContainsFunc(a.State().Decisions, func(d state.Decision) bool { return d.Service == "db" }) {
					bubble.Do(a, api.OpService, api.ServiceRequest{Service: "web", Action: api.ActionClear})
				}
				bubble.Do(a, api.OpSwitchover, api.MoveRequest{Service: "web", To: "b"})
				time.Sleep(2 * time.Second)
				a.Break("db")
				time.Sleep(2 * time.Second)
				outage(w, a, b)
				time.Sleep(15 * time.Second)
				if db, web := w.RunsOn("db"), w.RunsOn("web"); db+web != "" {
					w.Fatalf("db runs on %q and web on %q, want web to wait for db", db, web)
				}
				a.Repair("db")
				w.Until("web starts after db", func() bool { return w.RunsOn("db") != "" && w.RunsOn("web") != "" })
			})
		})
	}
}
