package operations

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestForceOnARemovedMemberSaysThatItWasRemoved(t *testing.T) {
	scenario(t, steps{paris, thirdNode, db(), do(api.OpMemberRemove, api.MemberRequest{Name: "c"})}, func(e *env) {
		force := api.ForceRequest{Order: dryRun, Service: "db", To: "c"}
		expect(e, e.c, api.OpForce, force, refused("c was removed from the cluster")...)
		expect(e, e.a, api.OpForce, force, "error.code=usage", "error.text~node c does not exist or was removed")
	})
}

func TestAnAlarmOffersToRebuildAReplicaOnlyIfThatIsAccepted(t *testing.T) {
	stop := do(api.OpService, api.ServiceRequest{Action: api.ActionStop, Service: "db"})
	scenario(t, steps{db(withVolume), write("kept"), stop, killB}, func(e *env) {
		e.Must(os.RemoveAll(e.b.Path("$DIR/.hanode-db")))
		e.b.Start()
		time.Sleep(walkSettle)
		replace := api.VolumeRequest{Action: api.VolumeReplace, Service: "db", Node: "b"}
		expect(e, e.b, api.OpVolume, replace, refused("is in sync", "start db on another node first")...)
		expect(e, e.b, api.OpStatus, api.StatusQuery{}, "alarms.code=volume", "!alarms.text~volume replace", "!alarms.remedy~volume replace")

		bubble.Do(e.a, api.OpService, api.ServiceRequest{Action: api.ActionStart, Service: "db"})
		e.awaitStatus(e.a, "alarms[volume].remedy~hanode volume replace db --node b")
		bubble.Do(e.a, api.OpVolume, replace)
		e.awaitFile(e.b, "kept")
	})
}

func TestTheLastReplicaIsKeptByASiteSwitchover(t *testing.T) {
	scenario(t, steps{linked, shared(withVolume), replicatedToLyon}, func(e *env) {
		e.Kill(e.a, e.b)
		for _, m := range []*bubble.Machine{e.a, e.b} {
			e.Must(os.RemoveAll(m.Path("$DIR/.hanode-db")))
			m.Start()
		}
		time.Sleep(walkSettle)
		expect(e, e.x, api.OpVolume, api.VolumeRequest{Action: api.VolumeReplace, Service: "db"}, refused("run hanode site switchover db --to lyon --accept-loss")...)
	})
}

func TestARefusedMoveNamesTheCommandThatConnectsAReplica(t *testing.T) {
	onB := func(action string) step {
		return do(api.OpVolume, api.VolumeRequest{Action: action, Service: "db", Node: "b"})
	}
	scenario(t, steps{db(withVolume), write("kept"), onB(api.VolumeDisconnect)}, func(e *env) {
		time.Sleep(walkSettle)
		e.awaitFile(e.b, "kept") // its read-only mount still works
		connect := refused("hanode volume connect db --node b")
		for _, m := range []*bubble.Machine{e.a, e.b} {
			expect(e, m, api.OpSwitchover, api.MoveRequest{Order: dryRun, Service: "db"}, connect...)
			expect(e, m, api.OpDrain, api.MemberRequest{Name: "a"}, connect...)
		}
	}, onB(api.VolumeConnect), settled, do(api.OpSwitchover, api.MoveRequest{Service: "db"}))
}
