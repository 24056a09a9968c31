package volumes

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/commit"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/status"
	"github.com/hanode/hanode/replication/server"
)

// ended is the copies of a service whose volume server has ended.
type ended struct{ local.Copies }

func (ended) Status() (server.Status, time.Duration, string) {
	return server.Status{Role: "active"}, 0, "the volume server is being started"
}

func (ended) Late() bool { return false }

func (ended) Rate(int) (int64, int64) { return 0, 0 }

// A volume server that has ended leads nothing, whatever it said last.
func TestAVolumeServerThatHasEndedHasNoRole(t *testing.T) {
	if n := new(Handlers).volumeNode(&status.Data{Self: "b", Names: map[cluster.MemberNo]string{}}, ended{}); n.Role != "" || n.Why == "" {
		t.Errorf("%+v", n)
	}
}

// `hanode volume disconnect` answers before the log says that the copy does not count any more, and `hanode volume resync` is the next line of the script.
func TestACopyThatWasJustDisconnectedIsWaitedFor(t *testing.T) {
	d := status.Data{Self: "b", SelfIn: true}
	told := 0
	if _, err := commit.Persist(t.Context(), func(api.Step) { told++; d.SelfIn = false }, func() (any, error) { return nil, spared(&d, "resync", true) }); err != nil || told != 1 {
		t.Errorf("disconnected: told %d times, %v", told, err)
	}
	d.SelfIn = true
	if _, err := commit.Persist(t.Context(), func(api.Step) { t.Error("a copy that nobody has disconnected is waited for") }, func() (any, error) { return nil, spared(&d, "resync", false) }); err == nil {
		t.Error("a copy that counts is taken")
	}
}

type following struct{ ended }

func (following) Status() (server.Status, time.Duration, string) {
	return server.Status{Role: "standby"}, 0, ""
}

func TestANodeThatIsNotAdmittedDoesNotJudgeReplicas(t *testing.T) {
	both := []string{"a", "b"}
	d := &status.Data{Self: "b", Active: "a", InSync: both, Doubted: both}
	if a := newAnswer(new(api.VolumeRequest), d); a.Active != "" || len(a.InSync) > 0 || !a.InSyncUnknown {
		t.Errorf("the answer is %+v", a)
	}
	if n := new(Handlers).volumeNode(d, following{}); n.State != "unknown" {
		t.Errorf("its own replica is %s", n.State)
	}
}
