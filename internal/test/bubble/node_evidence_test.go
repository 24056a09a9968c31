package bubble_test

import (
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// restoreOlderReplica stops both nodes, and gives a, the last active node, a backing directory that is missing the last write.
func restoreOlderReplica(w *bubble.World) (a, b *bubble.Machine) {
	a, b, _ = startDB(w, `volume "data" { path = "$DIR/db" }`, "")
	backing := a.Path("$DIR/.hanode-db")
	w.Must(a.WriteFile("$DIR/db/orders", "first"))
	w.Must(exec.Command("cp", "-a", backing, backing+".backup").Run())
	w.Must(a.WriteFile("$DIR/db/orders", "later"))
	w.Until("b is in sync", func() bool { return len(a.Service("db").InSync) == 2 })
	time.Sleep(time.Second)
	w.Kill(a, b)
	w.Must(os.RemoveAll(backing))
	w.Must(os.Rename(backing+".backup", backing))
	a.Start()
	w.Until("a distrusts its replica", func() bool { return hasAlarm(a, alarm.ReplicaDistrusted, "") })
	return a, b
}

func awaitOrders(w *bubble.World, m *bubble.Machine, want string) {
	w.Helper()
	w.Until(m.Name+" has "+want, func() bool { got, _ := m.ReadFile("$DIR/db/orders"); return got == want })
}

func TestARestoredReplicaWaitsForTheNewerOne(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := restoreOlderReplica(w)
		if time.Sleep(5 * time.Second); w.RunsOn("db") != "" {
			w.Fatal("the service runs on the older data")
		}
		b.Start()
		began := time.Now()
		if w.Until("b takes over", func() bool { return w.RunsOn("db") == "b" }); time.Since(began) > 10*time.Second {
			w.Errorf("b waited %v for a node that cannot run the service", time.Since(began))
		}
		awaitOrders(w, a, "later")
		w.Until("the alarm clears", func() bool { return !hasAlarm(a, alarm.ReplicaDistrusted, "") })
	})
}

func TestARestoredReplicaStartsWithTheRemedyOfTheStatus(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b := restoreOlderReplica(w)
		w.Until("the status offers force", func() bool {
			r := a.Service("db").Remedy
			return r != nil && slices.Equal(r.Command, []string{"hanode", "force", "db", "--to", "a", "--accept-loss"})
		})
		bubble.Do(a, api.OpForce, api.ForceRequest{Service: "db", To: "a", AcceptLoss: true})
		w.Until("a runs the service", func() bool { return w.RunsOn("db") == "a" })
		b.Start()
		w.Until("b is held", func() bool { return hasAlarm(b, alarm.ReplicaHeld, "") })
		for _, m := range []*bubble.Machine{a, b} {
			w.Until(m.Name+" shows that", func() bool { return m.Service("db").Volumes[0].Copies[1].Held })
		}
		awaitOrders(w, b, "later")
		bubble.Do(b, api.OpVolume, api.VolumeRequest{Order: api.Order{Discard: []string{"db"}}, Action: api.VolumeResync, Service: "db"})
		awaitOrders(w, b, "first")
		w.Until("b lists its write as acknowledged", func() bool {
			sets := b.Service("db").Volumes[0].SetAside
			return len(sets) == 1 && sets[0].Acknowledged && !sets[0].NeverSynced
		})
	})
}
