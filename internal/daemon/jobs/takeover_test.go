package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/replication/server"
)

// standby is the node outside the sandbox.
type standby struct {
	local.Services
	obstacle string
	compared string // server.Verified as JSON, or "hang"
}

type (
	standbyService struct {
		local.Service
		compared string
	}
	standbyReplica struct {
		local.Copies
		compared string
	}
)

func (s *standby) Service(string) local.Service { return standbyService{compared: s.compared} }
func (s standbyService) Copies() local.Copies   { return standbyReplica{compared: s.compared} }

func (s standbyReplica) Order(ctx context.Context, _ server.Order) (json.RawMessage, error) {
	if s.compared == "hang" {
		<-ctx.Done()
	}
	return json.RawMessage(cmp.Or(s.compared, "{}")), ctx.Err()
}

func TestADrillFailsOnAStandbyThatCannotTakeOver(t *testing.T) {
	for _, c := range []struct{ obstacle, compared, result, untested string }{
		{"", "", "succeeded", "[]"},
		{"port 5432 is taken", "", "a could not take over: port 5432", "[]"},
		{"", `{"differences": [{"path": "control"}]}`, `differs from the active node's at "control"`, "[]"},
		{"", `{"undecided": 2}`, "succeeded", "kept changing"},
		{"", "hang", "succeeded", "more than a minute"},
	} {
		withRunner(t, bothJobs, func(f *fixture) {
			f.node = standby{obstacle: c.obstacle, compared: c.compared}
			f.want(f.runJob(theDrill, here), c.result)
			f.want(f.lastReport().Untested, c.untested)
			f.want(f.runJob(theDrill, api.JobRequest{Node: "a", When: "yesterday"}), "succeeded")
		})
	}
}
