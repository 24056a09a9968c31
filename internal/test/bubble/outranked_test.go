package bubble_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// startWithOutdatedD starts db and web, which need a node each at lyon. Only c receives their last write.
func startWithOutdatedD(w *bubble.World) *movingSites {
	s := startTwoSites(w, "c d w")
	const keys = "load = 60\nvolume \"data\" { path = \"$DIR/%s\" }"
	applyAndSettle(s.on["a"], twoSiteSpec(w, fmt.Sprintf(keys, "db"), fmt.Sprintf(keys, "web")))
	w.Partition([]*bubble.Machine{s.on["d"]}, []*bubble.Machine{s.on["a"], s.on["c"]})
	for _, service := range []string{"db", "web"} {
		w.Must(s.on["a"].WriteFile("$DIR/"+service+"/last", "newer"))
	}
	time.Sleep(5 * time.Second)
	return s
}

func TestASingleSiteFailoverUsesTheNewestReplica(t *testing.T) {
	for _, service := range []string{"db", "web"} {
		t.Run(service, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				if _, err := loseParis(startWithOutdatedD(w), api.SiteMoveRequest{Service: service}); err != nil || w.RunsOn(service) != "c" {
					w.Errorf("%s runs on %q: %v", service, w.RunsOn(service), err)
				}
			})
		})
	}
}

func TestANewerReplicaWithoutCapacitySavesItsWrites(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startWithOutdatedD(w)
		if _, err := loseParis(s, api.SiteMoveRequest{All: true}); err != nil || w.RunsOn("web") != "d" {
			w.Fatalf("web runs on %q: %v", w.RunsOn("web"), err)
		}
		w.Until("c has a divergent set with acknowledged writes", func() bool {
			return slices.ContainsFunc(s.on["c"].Service("web").Volumes[0].SetAside, func(set api.SetAside) bool { return set.Member == "c" && set.Acknowledged })
		})
	})
}

func TestRestartFirstDoesNotPromoteAStaleStandby(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		var hung atomic.Bool
		w.OnProgram("answers", func(bubble.Call) (int, string) {
			if hung.Load() && w.RunsOn("db") != "b" {
				return 1, "no answer"
			}
			return 0, ""
		})
		nodes, broken := startSelfReplicating(w, `check "port" { exec = ["/bin/true", "answers"] }`, "on_failure { restarts = 0 }")
		broken.Store(true)
		time.Sleep(10 * time.Second)
		hung.Store(true)
		time.Sleep(10 * time.Second)
		request := api.MoveRequest{Service: "db", To: "b", RestartFirstMs: api.Ms(10 * time.Minute)}
		_, err := api.OpFailover.Call(w.Context(), nodes[1].Client, request, func(s api.Step) {
			if strings.Contains(s.Text, "failing over") {
				w.Errorf("a failover that is refused reports %q", s.Text)
			}
		})
		if time.Sleep(5 * time.Second); w.RunsOn("db") == "b" {
			w.Fatal("the stale standby was promoted")
		}
		wantRefusal(w.T, err, api.CodeRefused, "may be outdated")
		if remedy := api.AsError(err).Do; !strings.Contains(remedy, "--to b") {
			w.Errorf("the remedy omits the target: %s", remedy)
		}
		request.To = ""
		_, err = api.OpFailover.Call(w.Context(), nodes[1].Client, request, nil)
		if time.Sleep(5 * time.Second); w.RunsOn("db") == "b" {
			w.Fatal("without --to, the stale standby was promoted")
		}
		wantRefusal(w.T, err, api.CodeRefused, "may be outdated")
		bubble.Do(nodes[1], api.OpFailover, api.MoveRequest{Service: "db", To: "b"})
		awaitActive(w, "b")
	})
}
