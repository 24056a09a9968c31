package operations

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestACheckKeepsItsNameOutsideItsSchedule(t *testing.T) {
	scenario(t, steps{db(withCheck), do(api.OpCheck, api.CheckRequest{Service: "db", Check: "ping", Action: api.CheckRun})}, func(e *env) {
		for _, c := range e.Calls("ping") {
			if !slices.Contains(c.Env, "HANODE_CHECK=ping") {
				e.Fatal(c.Env)
			}
		}
	})
}

func TestAnUnfinishedVerificationIsRepeatedEveryMinute(t *testing.T) {
	scenario(t, steps{paris}, func(e *env) {
		var status atomic.Int32
		status.Store(-1)
		e.OnProgram("license", func(bubble.Call) (int, string) { return int(status.Load()), "" })
		e.a.Apply(header + block("db", "a b", `verify "license" { exec = ["/bin/true", "license"] }`))
		time.Sleep(150 * time.Second) // without a limit, the pause would now be 128 s
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "services[db].protection_reasons=verify-pending")
		status.Store(0)
		time.Sleep(70 * time.Second)
		expect(e, e.a, api.OpStatus, api.StatusQuery{}, "services[db].protection=protected")
	})
}
