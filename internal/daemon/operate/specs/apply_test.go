package specs

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestApply(t *testing.T) {
	try := applying(t, Spec(db()))
	r := apply(db() + web)
	try("new service", r, `Text=spec version 2 is in effect | log.SpecApply.Base=1 | step~changes on a > call=validate [web] | !b`)
	try("plan", preview(db()+web), `Plan.Order=apply spec.hcl | Plan.Unchanged=db | Plan.Changes.Object=service web
		Plan.Risk.Verdict=nothing | !Plan.Warnings | call=add restarts`)
	try("no changes", apply(db()), `Text~no changes`)
	try("stale plan", api.ApplyRequest{Order: Stale}, `moved~changed since`)
	try("other version", api.ApplyRequest{SpecVersion: 7}, `moved~based on version 7`)
	try("syntax", apply("\nnope {}"), `invalid | error.Problems.Line=2`)
	try("removed member", apply(db()), `invalid~not valid`, Edit(func(st *state.State) { st.MemberByName("b").Removed = true }))
	try("address of a member", apply(db(`vip "192.0.2.2/24" {}`)), `invalid~not valid`)
	try("unchangeable key", apply(db(`volume "data" { path = "/srv/new" }`)), `refused~cannot be changed from`, Spec(db(Volume)))
	try("commit", r, `no-quorum~injected`, FailCommit(1))
}

func TestApplyStopsAServiceBeforeItIsDeleted(t *testing.T) {
	try := applying(t, Spec(db(), web))
	r, fenced := apply(web, "db"), All(Spec(FenceDevice, db(SharedDisk), web), onA)
	try("not named", apply(web), `refused~--remove db`)
	try("deleted", r, `call=stop db > call=commit | log.SpecApply.Remove=db`)
	try("plan", preview(web, "db"), `Plan.Warnings~stopped and deleted | Plan.Risk.Verdict=lost | !Plan.Discard | !call=stop db`,
		Spec(db(Volume), web), Inventory("a 9 active"))
	try("stop fails", r, `failed~injected | call=run db`, Fail("stop"))
	try("commit fails", r, `no-quorum~injected | call=stop db > call=run db`, FailCommit(1))
	try("was stopped before", r, `no-quorum~injected | !call=run db`, Stopped("db"), FailCommit(1))
	try("cannot start it again", r, `no-quorum~hanode service start db`, FailCommit(1), Fail("run"))
	try("waits for its disks", r, `took=3s | log`, fenced,
		After(3*time.Second, EditService("db", func(s *state.Service) { s.Lock.Unclean = lock.Holder{} })))
	try("disks in use stay protected", preview(db()+web), `refused~may still use*hanode fence status`, fenced)
}

func TestAnAddressMovesOnlyFromAStoppedService(t *testing.T) {
	const vip = `vip "192.0.2.50/24" {}`
	try := applying(t, Spec(db(vip), web))
	r := apply(db() + Block("web", "a", vip))
	try("running", r, `refused~cannot move from service db to web`, onA)
	try("stopped", r, `log.SpecApply`, Stopped("db"))
	try("no status", r, `failed~injected`, Fail("status"))
	try("the daemon exits", r, `failed~exiting`, On("status", Exiting))
}

func TestApplyValidatesOnEveryNode(t *testing.T) {
	try := applying(t)
	r, found := apply(db(sameFiles)), []api.Obstacle{{Service: "db", Where: "process", What: "no program"}}
	try("problem", r, `invalid | error.Problems.Node=b | error.Problems.Text~no program`, bFinds(api.Validation{Problems: found}))
	try("warning", r, `Problems.Severity=warning | log`, bFinds(api.Validation{Warnings: found}))
	try("warning in a plan", preview(db()), `Plan.Warnings~db, on b: no program`, bFinds(api.Validation{Warnings: found}))
	try("different files", r, `invalid | error.Problems.Text~/etc/db differs`,
		bFinds(api.Validation{Files: map[string]string{"/etc/db": "two"}}))
	try("unreachable", r, `invalid | error.Problems.Text~b is unreachable`, Down("b"))
	try("too many for older members", r, `invalid | error.Problems.Text~too many`, Fail("count"))
	try("feature level", apply(db(Volume, "rewind {}")), `invalid | error.Problems.Text~level 5 | !b`, Level(4))
	try("profile", apply(`cluster { profile = "fast" }`), `invalid | error.Problems.Text~real-time scheduling`)
	const members = "node \"d\" {}\nwitness \"v\" {}\n"
	try("members and a site that have yet to rejoin", apply(members+Block("db", "a c", Process, Remote)), `!step~on c | log`,
		Spec(members, Block("db", "a c", Remote)), Edit(func(st *state.State) { st.Was, st.Guests = []string{"earlier"}, nil }))
}

func TestApplyTestsNewFenceDevices(t *testing.T) {
	try := applying(t)
	const strict, watchdog = "cluster { apply_needs_admin = true }\n", "node \"b\" { watchdog = \"/dev/watchdog\" }\n"
	text := FenceDevice + watchdog + db(SharedDisk)
	try("working", apply(text), `call=watchdog b > step~fence devices > call=fence a > call=fence b | !Problems | log`)
	try("broken", apply(text), `invalid | error.Problems.Node=b | error.Problems.Text~"pdu": injected`, Fail("fence a"))
	try("node not asked", preview(text), `Plan.Warnings~node "b" watchdog: not tested on b`, Fail("watchdog"))
	try("unchanged", preview(text+web), `!call~fence | !call~watchdog | !step~fence`, Spec(text))
	try("a restricted plan runs no agent", preview(strict+FenceDevice+db(SharedDisk, `process "p" { ocf = "heartbeat:Dummy" }`)),
		`Plan.Warnings~does not test fence devices | Plan.Warnings~OCF agent | !call~fence | !call~validate`, Spec(strict))
}

func TestAnImageCanOnlyGrow(t *testing.T) {
	sized := func(size string) string {
		return db("volume \"data\" {\npath = \"/srv/db\"\nmode = \"sync-on-fsync\"\nlayout = \"image\"\nsize = \"" + size + "\"\n}")
	}
	try := applying(t, Spec(sized("2GiB")))
	try("grow", apply(sized("3GiB")), `log.SpecApply`)
	try("shrink", apply(sized("1GiB")), `refused~cannot shrink`)
	try("convert", apply(db(Volume)), `refused~cannot be converted`)
}

func TestCheckTextNeedsNoCluster(t *testing.T) {
	if bad, good := CheckText("f", []byte("nope {}")), CheckText("f", []byte(db())); len(bad) != 1 || len(good) != 0 {
		t.Errorf("invalid spec: %v; valid spec: %v", bad, good)
	}
}

func TestApplyWaitsForAVolumeThatIsBeingMountedAgain(t *testing.T) {
	var v api.Validation
	if err := json.Unmarshal([]byte(`{"problems": [{"what": "lstat /srv/db: transport endpoint is not connected"}]}`), &v); err != nil {
		t.Fatal(err)
	}
	try := applying(t, bFinds(v))
	try("mounted", apply(db()), `Text~is in effect | log`, func(e *Env) {
		mounted := time.Now().Add(4 * time.Second)
		api.OpValidate.BindQuiet(e.Node("b").Ops, func(context.Context, api.ValidateRequest) (*api.Validation, error) {
			if time.Now().Before(mounted) {
				return &v, nil
			}
			return &api.Validation{Node: "b"}, nil
		})
	})
	try("dead", apply(db()), `invalid | !log`)
}
