package dispatch

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/failover/service"
)

type recordingNode struct {
	service Service
	did     any
}

func (n *recordingNode) Service(cluster.ServiceNo) Service { return n.service }
func (n *recordingNode) StepNow(e decide.Event)            { n.did = e }
func (n *recordingNode) Go(func(context.Context))          { n.did = "waits" }
func (n *recordingNode) Reconcile()                        { n.did = "reconciles" }

func TestTheCoreGetsItsAnswersWithoutARunner(t *testing.T) {
	ending, unmade := Service{Ending: new(service.Runner)}, Service{Unmade: errors.New("no such user")}
	for _, c := range []struct {
		service Service
		action  decide.Action
		want    any
	}{
		{unmade, decide.Begin{Service: 1}, decide.Health{Service: 1, Unhealthy: true, GaveUp: "no such user", Then: "failover"}},
		{unmade, decide.Lower{Service: 1, Epoch: 2}, decide.Lowered{Service: 1, Epoch: 2}},
		{unmade, decide.Prepare{Service: 1, Epoch: 2, Try: 3}, decide.Drained{Service: 1, Epoch: 2, Try: 3}},
		{unmade, decide.Close{Service: 1, Epoch: 2}, decide.Shut{Service: 1, Epoch: 2}},
		{ending, decide.Prepare{Service: 1}, decide.Drained{Service: 1, Err: decide.ErrMadeAnew}},
		{Service{Runner: new(service.Runner)}, decide.Prepare{Service: 1}, decide.Drained{Service: 1, Err: decide.ErrMadeAnew}}, // before Resume
		{ending, decide.Close{Service: 1}, "waits"},                                                                             // its processes may still run
		{ending, decide.Begin{}, nil},
		{ending, decide.Extend{}, nil},
		{ending, decide.Bumped{}, nil},
		{ending, decide.Restore{}, nil},
		{ending, decide.Restart{}, nil},
		{ending, decide.Standby{Barred: true}, nil},
		{ending, decide.FactsChanged{}, nil},
		{ending, decide.GoAlone{}, nil},
	} {
		n := &recordingNode{service: c.service}
		if Do(n, c.action); !reflect.DeepEqual(n.did, c.want) {
			t.Errorf("%T: got %+v, want %+v", c.action, n.did, c.want)
		}
	}
}
