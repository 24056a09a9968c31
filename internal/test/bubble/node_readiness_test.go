package bubble_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func awaitDoubted(w *bubble.World, nodes ...*bubble.Machine) {
	w.Helper()
	for _, m := range nodes {
		w.Until(m.Name+" shows db as degraded because of its fence", func() bool {
			st := bubble.Do(m, api.OpStatus, api.StatusQuery{Local: true})
			db := st.Service("db")
			return db.Protection == api.Degraded && st.Cluster.Protection == api.Degraded &&
				slices.Contains(db.ProtectionReasons, api.ReasonFenceUnverified)
		})
	}
}

func TestServiceWithDoubtfulFenceIsNotProtected(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		nodes := w.Site("paris", "a", "b", "w")
		a, b := nodes[0], nodes[1]
		a.Apply(strings.Replace(hot, "  process", withVIP+"  process", 1))
		awaitProtected(w, a)
		a.SetGateDoubt("the filter is missing")
		awaitDoubted(w, a, b)
		awaitAlarm(w, a, alarm.FenceUnverified, "the filter is missing")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		if _, err := api.OpWait.Get(ctx, b.Client, api.WaitRequest{Service: "db", For: api.WaitProtected}); err == nil {
			w.Error("wait --for protected succeeded")
		}
		if db := a.Service("db"); db.State != api.StateActive || db.StandbyState != "ready" {
			w.Errorf("the doubt disturbed the service: %+v", db)
		}

		a.SetGateDoubt("")
		b.SetGateDoubt("the filter is missing")
		w.Until("the standby is not ready", func() bool { return a.Service("db").StandbyState == "down" })
		awaitDoubted(w, a, b)
		b.SetGateDoubt("")
		awaitProtected(w, a)
		awaitCleared(w, a, alarm.FenceUnverified)
		awaitCleared(w, b, alarm.FenceUnverified)
	})
}

func TestHookThatStartsAUnitIsADoubtUntilAccepted(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		const hook = `hook "h" {
  at   = "after-start"
  exec = ["/bin/sh", "-c", "true || systemctl start app"]
`
		nodes := w.Site("paris", "a", "b", "w")[:2]
		nodes[0].Apply(dbSpec(hook+"}", ""))
		awaitAlarm(w, nodes[0], alarm.FenceUnverified, "systemctl start")
		awaitDoubted(w, nodes...)
		nodes[0].Apply(dbSpec(hook+"allow_unfenced = true\n}", ""))
		awaitProtectedOnBoth(nodes)
	})
}

func TestAStandbyWithoutTheProgramIsNotReadyAndSaysSoEverywhere(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		app := filepath.Join(w.TempDir(), "app")
		w.Must(os.WriteFile(app, []byte("#!/bin/sh\n"), 0o755))
		a, _, _ := startDB(w, fmt.Sprintf(`process "app" { start = [%q] }`, app), "")
		w.Must(os.Rename(app, app+".away"))
		w.Until("db has no standby", func() bool { db := a.Service("db"); return db.Standby == "" && db.Protection == api.Degraded })
		_, err := bubble.Try(a, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
		wantRefusal(w.T, err, api.CodeRefused, "")
		w.Until("a shows what is missing on b", func() bool {
			return slices.ContainsFunc(bubble.Do(a, api.OpAlarms, api.None{}), func(x api.Alarm) bool {
				return x.Code == alarm.NotReady.Code && x.Member == "b" && strings.Contains(x.Text, app)
			})
		})
		w.Must(os.Rename(app+".away", app))
		awaitProtected(w, a)
	})
}
