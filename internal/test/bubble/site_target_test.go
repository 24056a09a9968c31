package bubble_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// movingSites has the node a at paris, where the services run. Each has a volume with the file "last".
type movingSites struct {
	*bubble.World
	on       map[string]*bubble.Machine
	services []string
}

func startTwoSites(w *bubble.World, lyon string, services ...string) *movingSites {
	var text string
	for i, name := range services {
		group := ""
		if len(services) > 1 {
			group = "group = \"shop\"\nafter = " + strings.ReplaceAll(fmt.Sprintf("%q", services[:i]), " ", ", ")
		}
		text += groupMember(name, group)
	}
	s := &movingSites{w, map[string]*bubble.Machine{}, services}
	for _, m := range append(w.Site("paris", "a"), w.Site("lyon", strings.Fields(lyon)...)...) {
		s.on[m.Name] = m
	}
	const header = "cluster { profile = \"normal\" }\n"
	s.on["c"].Apply(header)
	token := bubble.Do(s.on["a"], api.OpSiteInvite, api.SiteRequest{Site: "lyon", TTLMs: api.Ms(time.Hour)}).Token
	bubble.Do(s.on["c"], api.OpSiteJoin, api.SiteRequest{Token: token})
	time.Sleep(3 * time.Second)
	s.on["a"].Apply(header + text)
	for _, name := range services {
		w.Until(name+" runs", func() bool { return w.RunsOn(name) == "a" })
		w.Must(s.on["a"].WriteFile("$DIR/"+name+"/last", "paris"))
	}
	time.Sleep(5 * time.Second)
	return s
}

func (s *movingSites) lockOn(node string) lock.Service {
	return s.on[node].State().ServiceByName("db").Lock
}

func TestASiteMoveThatLosesItsTargetLosesNothing(t *testing.T) {
	steps := map[string]func(*movingSites) bool{
		"stopping": func(s *movingSites) bool { return s.lockOn("a").Ticket.Phase == ticket.Leaving },
		"released": func(s *movingSites) bool { return s.lockOn("a").Ticket.Elsewhere() },
		"taken":    func(s *movingSites) bool { return s.lockOn("c").Ticket.Holds() },
		"granted":  func(s *movingSites) bool { return s.lockOn("c").Holder.Node != 0 },
		"writing":  func(s *movingSites) bool { return s.on["c"].WriteFile("$DIR/db/last", "lyon") == nil },
	}
	for _, c := range []struct {
		step, services, runsOn string
		drained                bool // d cannot take over
	}{
		{"stopping", "db", "a", false},
		{"released", "db", "d", false},
		{"taken", "db", "d", false},
		{"granted", "db", "d", false},
		{"writing", "db", "d", false},
		{"released", "db", "a", true},
		{"taken", "db", "a", true},
		{"stopping", "db web", "a", false},
		{"released", "db web", "d", false},
		{"writing", "db web", "d", false},
		{"released", "db web", "a", true},
		{"taken", "db web", "a", true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				s := startTwoSites(w, "c d w", strings.Fields(c.services)...)
				if c.drained {
					bubble.Do(s.on["d"], api.OpDrain, api.MemberRequest{Name: "d"})
				}
				result := make(chan error, 1)
				go func() {
					_, err := bubble.Try(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
					result <- err
				}()
				for began := time.Now(); !steps[c.step](s); time.Sleep(200 * time.Microsecond) {
					if time.Since(began) > 2*time.Second {
						w.Fatalf("the move has not reached the step: %v", <-result)
					}
				}
				s.on["c"].PowerOff()
				if c.step == "stopping" {
					w.Must(s.on["a"].WriteFile("$DIR/db/last", "paris")) // c does not receive this
				}
				if err := <-result; (err == nil) != (c.runsOn == "d") {
					w.Errorf("the command returns %v", err)
				}
				for _, name := range s.services {
					w.Until(name+" runs on "+c.runsOn, func() bool { return w.RunsOn(name) == c.runsOn })
					want := "paris"
					if name == "db" && c.step == "writing" {
						want = "lyon"
					}
					if got, err := s.on[c.runsOn].ReadFile("$DIR/" + name + "/last"); got != want {
						w.Errorf("%s has %q, want %q: %v", name, got, want, err)
					}
				}
			})
		})
	}
}

func TestASiteMoveThatCannotContinueNamesTheFailedNode(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c d w", "db")
		bubble.Do(s.on["d"], api.OpDrain, api.MemberRequest{Name: "d"})
		go func() {
			for began := time.Now(); s.lockOn("c").Holder.Node == 0 && time.Since(began) < 2*time.Second; {
				time.Sleep(200 * time.Microsecond)
			}
			s.on["c"].PowerOff()
		}()
		_, err := bubble.Try(s.on["a"], api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
		if err == nil || !strings.Contains(api.AsError(err).Why, "the connection to c failed during the move. lyon is reachable") {
			w.Errorf("the command returns %v", err)
		}
	})
}

func TestAConcessionCodeExpiresWithTheDaemonAndCanBeRenewed(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c", "db")
		a, c := s.on["a"], s.on["c"]
		bubble.Do(a, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"})
		w.Isolate(a)
		w.Kill(c)
		c.Start()
		time.Sleep(10 * time.Second)
		flag := func(name string, in any) string {
			found := regexp.MustCompile("--" + name + "=([0-9a-f-]+)").FindStringSubmatch(fmt.Sprint(in))
			if found == nil {
				w.Fatalf("no --%s in %v", name, in)
			}
			return found[1]
		}
		claim := func(claimant string) error {
			notes := bubble.Do(a, api.OpSiteStatus, api.SiteQuery{Claimant: claimant}).Services[0].Notes
			_, err := bubble.Try(c, api.OpSiteClaim, api.SiteMoveRequest{Service: "db", ConcededTerm: flag("conceded-term", notes)})
			return err
		}
		w.Must(claim(flag("claimant", claim(""))))
		awaitActive(w, "c")
	})
}
