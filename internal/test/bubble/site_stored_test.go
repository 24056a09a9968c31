package bubble_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

const normalProfile = "cluster { profile = \"normal\" }\n"

func dbOn(w *bubble.World, node, remote string) api.ApplyRequest {
	return api.ApplyRequest{File: "test.hcl", Text: w.Spec(normalProfile + `service "db" {
  nodes = ["` + node + `"]
  process "main" { start = ["/bin/true"] }
  volume "data" { path = "$DIR/db" }
  ` + remote + "\n}\n")}
}

// removeWithNewerDataAtParis returns a at paris and c at lyon, which is missing the last write.
func removeWithNewerDataAtParis(w *bubble.World) (a, c *bubble.Machine) {
	s := startTwoSites(w, "c", "db")
	a, c = s.on["a"], s.on["c"]
	bubble.Do(a, api.OpApply, dbOn(w, "a", ""))
	time.Sleep(8 * time.Second)
	w.Must(a.WriteFile("$DIR/db/newer", "paris"))
	bubble.Do(a, api.OpApply, api.ApplyRequest{File: "test.hcl", Text: normalProfile, Remove: []string{"db"}})
	time.Sleep(5 * time.Second)
	return a, c
}

func TestARecreatedServiceIsComparedWithTheFilesOfItsSecondSite(t *testing.T) {
	for _, x := range []struct {
		name, risk string
		refused    bool
	}{
		{"newer", "the replica on a is newer", true},
		{"only", "has files on a", true},
		{"newer, unreachable", "a at paris has not reported", false},
		{"only, unreachable", "a at paris has not reported", false},
		{"newer, added later", "a at paris has data of db", false},
	} {
		t.Run(x.name, func(t *testing.T) {
			bubble.Run(t, func(w *bubble.World) {
				a, c := removeWithNewerDataAtParis(w)
				if strings.Contains(x.name, "only") {
					bubble.Do(c, api.OpVolume, api.VolumeRequest{Action: api.VolumeRelease, Service: "db", Volume: "data"})
					w.Must(os.RemoveAll(c.Path("$DIR/db")))
				}
				if strings.Contains(x.name, "unreachable") {
					w.Isolate(a)
				}
				if strings.Contains(x.name, "later") {
					bubble.Do(c, api.OpApply, dbOn(w, "c", ""))
					awaitActive(w, "c")
				}
				r := dbOn(w, "c", `remote "paris" {}`)
				r.Plan = true
				if risk := bubble.Do(c, api.OpApply, r).Plan.Risk; risk.Verdict == api.RiskNothing || !strings.Contains(risk.Text, x.risk) {
					w.Errorf("the plan says %+v", risk)
				}
				r.Plan = false
				if _, err := bubble.Try(c, api.OpApply, r); (err != nil) != x.refused {
					w.Fatalf("apply returns %v", err)
				} else if err != nil {
					r.Discard = []string{"db"}
					bubble.Do(c, api.OpApply, r)
				}
				w.Heal()
				if strings.Contains(x.name, "only") {
					w.Until("a holds its replica", func() bool { return hasAlarm(a, alarm.ReplicaHeld, "") })
					mentions(w, bubble.Do(c, api.OpSiteStatus, api.SiteQuery{}).Copies, "Held:true")
					_, err := os.Stat(a.Path("$DIR/.hanode-db/tree/newer"))
					w.Must(err)
					return
				}
				w.Until("a has saved the file", func() bool {
					list, err := bubble.Try(a, api.OpVolume, api.VolumeRequest{Action: api.VolumeDivergent, Service: "db"})
					return err == nil && len(list.Sets) == 1 && list.Sets[0].KeptBytes == int64(len("paris"))
				})
				time.Sleep(5 * time.Second)
				bubble.Do(c, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db"}) // only the owning site shows the label
				w.Until("the set may contain synced writes", func() bool {
					sets := a.Service("db").Volumes[0].SetAside
					return len(sets) == 1 && sets[0].Acknowledged && !sets[0].NeverSynced
				})
			})
		})
	}
}

func TestAnOlderReplicaAtTheSecondSiteIsNoRisk(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, _ := removeWithNewerDataAtParis(w)
		r := dbOn(w, "a", `remote "lyon" {}`)
		r.Plan = true
		for _, when := range []string{"recreated", "running"} {
			if risk := bubble.Do(a, api.OpApply, r).Plan.Risk; risk.Verdict != api.RiskNothing {
				w.Errorf("%s: the plan says %+v", when, risk)
			}
			bubble.Do(a, api.OpApply, dbOn(w, "a", ""))
			awaitActive(w, "a")
		}
	})
}
