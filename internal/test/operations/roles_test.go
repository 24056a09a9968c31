package operations

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// secret is in all output of programs, and in the names of files.
const secret = "salaries"

func printsSecret(status int, programs ...string) step {
	return func(e *env) {
		for _, name := range programs {
			e.OnProgram(name, func(bubble.Call) (int, string) { return status, secret + ": \"" + secret + "\n" })
		}
	}
}

func try[R, A any](op api.Op[R, A], request R) step {
	return func(e *env) { _, _ = bubble.Try(e.a, op, request) } // it fails because its program does
}

func pause(d time.Duration) step { return func(*env) { time.Sleep(d) } }

func TestTheRoleReadSeesNoOutputAndNoFileNames(t *testing.T) {
	const file = "$DIR/db/" + secret
	const hook = "hook \"h\" {\nat = \"before-start\"\nexec = [\"/bin/true\", \"hook\"]\n}"
	const device = "fence_device \"pdu\" {\nagent = \"/bin/true\"\nnodes = [\"a\", \"b\"]\nplugs = [\"1\", \"2\"]\ntest_every = \"5s\"\n}"
	verify := try(api.OpVerify, api.VerifyRequest{})
	restore := func(e *env) {
		try(api.OpVolume, onSet(api.VolumeRequest{Action: api.VolumeRestore, File: secret, Dir: "$DIR"})(e).(api.VolumeRequest))(e)
	}
	for name, given := range map[string]steps{
		"passing check": {printsSecret(0, "ping"), db(withCheck)},
		"failing check": {db(withCheck), printsSecret(1, "ping"), pause(20 * time.Second), verify},
		"warning":       {db(`check "p" { plugin = ["/bin/true", "ping"] }`), printsSecret(1, "ping"), pause(15 * time.Second), verify},
		"hook":          {db(hook), printsSecret(1, "hook"), try(api.OpSwitchover, api.MoveRequest{Service: "db"}), verify},
		"alert":         {running(block("db", "a b"), withAlert), printsSecret(1, "pager"), killB, pause(140 * time.Second)},
		"fence agent":   {running(block("db", "b a", `fence = "required"`), device), printsSecret(1, "/bin/true"), killB, pause(10 * time.Second)},
		"verify block":  {db(`verify "v" { exec = ["/bin/true", "v"] }`), printsSecret(1, "v"), verify},
		"drill":         {db(withDrill, withCheck), printsSecret(1, "drill"), try(api.OpDrillRun, drillOnA)},
		"backup": {recorded, printsSecret(1, "backup"), try(api.OpVolumeBackup, api.VolumeBackupRequest{JobRequest: api.JobRequest{Service: "db"}, Name: "tape"}),
			pause(5 * time.Second), verify},
		"divergent file": {func(e *env) { loseFile(e, file) }, rejoinWithSet, restore, restore},
		"replicas differ": {running(block("db", "b a", "volume \"data\" {\npath = \"$DIR/db\"\nscrub = \"5s\"\n}")), func(e *env) {
			e.Must(e.b.WriteFile(file, "good"))
			time.Sleep(2 * time.Second)
			e.Must(os.WriteFile(e.a.Path("$DIR/.hanode-db/tree/"+secret), []byte("rotten"), 0))
		}, until("alarms.code=copies-differ")},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, given, func(e *env) {
				if !strings.Contains(encode(readEverything(e, api.RoleOperate)), secret) {
					e.Error("an operator does not see the secret either")
				}
				answers := readEverything(e, api.RoleRead)
				_, answers["/status"] = e.a.Health("/status")
				answers["/metrics"] = e.a.Metrics()
				for name, text := range answers {
					if at := strings.Index(text, secret); at >= 0 {
						e.Errorf("%s shows %q", name, text[max(0, at-200):at+len(secret)])
					}
				}
			})
		})
	}
}

// readEverything returns the answers and errors of all operations of the role read. TestOperations shows that it is denied the others.
func readEverything(e *env, role api.Role) map[string]string {
	requests := map[*api.Operation][]any{api.OpExplain.Operation: {"db", "a", "b"}, api.OpDecisions.Operation: {100}}
	add := func(op *api.Operation, request any) { requests[op] = append(requests[op], request) }
	for _, d := range bubble.Do(e.a, api.OpDecisions, 100) {
		add(api.OpExplain.Operation, d.ID)
	}
	for _, in := range bubble.Do(e.a, api.OpIncidents, api.IncidentQuery{}) {
		add(api.OpIncident.Operation, in.ID)
	}
	for _, r := range bubble.Do(e.a, api.OpJobReports, api.JobQuery{}).Reports {
		add(api.OpJobReports.Operation, api.JobQuery{Service: "db", ID: r.ID})
	}
	answers := map[string]string{}
	for _, op := range api.Operations() {
		if op.Role != api.RoleRead {
			continue
		}
		add(op, op.NewRequest(api.Order{}, func(key string) string { return map[string]string{"service": "db", "for": "protected"}[key] }))
		for _, request := range requests[op] {
			answer, err := invoke(e, 5*time.Second, op, e.a.Client.As("eve", string(role)), request)
			answers[op.Name] += encode(answer) + encode(err)
			if in, ok := answer.(*api.SimulationInput); ok && in != nil {
				answers[op.Name] += string(in.State)
			}
		}
	}
	return answers
}
