package specs

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestApplyRemovesANodeOnlyIfItsDataSurvives(t *testing.T) {
	try := applying(t, Spec(db(Volume)), onB, Inventory("a 9 in-sync", "b 9 active"))
	const async = "volume \"data\" {\npath = \"/srv/db\"\nmode = \"async\"\n}"
	onlyA, behind := Block("db", "a", Volume), All(InSync("db", "b"), Inventory("a 5", "b 9 active"))
	r := apply(onlyA)
	try("in sync", r, `Text~Note: db moves from b to a | log`)
	try("down", r, `Text~which is down | !Text~moves from | log`, Unhealthy("db", "b"))
	try("plan", preview(onlyA), `Plan.Forecasts.Service=db | Plan.Risk.Verdict=nothing`)
	try("behind", r, `refused~nodes = ["b", "a"]*shows a in sync`, behind)
	try("async", apply(Block("db", "a", async)), `refused~hanode force db --to a`, Spec(db(async)), behind)
	try("held", r, `refused~paused or held on b`, Held("db"))
	try("the daemon exits", r, `failed~exiting`, On("inventory", Exiting))
	try("held without data", preview(Block("db", "a")),
		`Plan.Warnings~stays there while | !Plan.Forecasts | !call~inventory`, Spec(db()), Held("db"))
	r.Discard = []string{"db"}
	try("discarded", r, `log.Decision.Sentence~discarded | Text~until one of its nodes can`, behind)
}

func TestApplyGuardsOtherReplicasAndArchives(t *testing.T) {
	try := applying(t, Inventory("a 5 in-sync", "b 5 in-sync", "x 9"), Archives(api.Archive{Node: "a", Earliest: api.At(Epoch)}))
	const rewind, cache = "rewind {}", `volume "cache" { path = "/srv/cache" }`
	try("newer remote replica", apply(db(Volume)), `refused~data is at risk`, Spec(db(Volume, Remote)))
	try("all volumes", preview(db()), `Plan.Warnings~no longer have volumes | Plan.Risk.Verdict=lost | !Plan.Discard`,
		Spec(db(Volume)))
	try("regions", preview(Block("db", "a")), `!call~inventory`, Spec(db(Region)))
	try("rewind block", apply(db(Volume)), `refused~restore points and bookmarks`, Spec(db(Volume, rewind)), Sleep(time.Minute))
	try("a new volume replaces a removed one", apply(db(Volume, cache, rewind)), `refused~restore points and bookmarks`,
		Spec(db(Volume, logs, rewind)), onB, Sleep(time.Minute), Spec(db(Volume, rewind)))

	added, shared := db(Volume, cache, rewind, Remote), All(Spec(db(Volume, rewind, Remote)), onB, Sleep(time.Minute))
	try("no site had another volume", preview(added), `Plan | !Plan.Discard`, shared)
	restored := Edit(func(st *state.State) { st.Was = []string{"earlier"} })
	moved := EditService("db", func(s *state.Service) { s.Lock.Ticket.Term += 2 })
	try("the other site has only had this site's specs", preview(added), `Plan | !Plan.Discard`, shared, SiteLost)
	try("it answers after a restore", preview(added), `Plan | !Plan.Discard`, shared, restored)
	try("it is unreachable after a restore", apply(added), `refused~at lyon cannot be examined*when lyon is reachable`, shared, restored, SiteLost)
	try("it is unreachable after a move", preview(added), `Plan.Risk.Verdict=unknown | Plan.Discard=db`, shared, moved, SiteLost)
	try("only the other site had it", apply(added), `refused~restore points and bookmarks`, shared,
		Reply(callCheckBlocks, blockCheck{Replaced: map[string]time.Time{"db": Epoch.Add(time.Minute)}}))
}

func TestVolumesChangeOnlyOnANodeWithAllWrites(t *testing.T) {
	try := applying(t, Spec(db(Volume, logs)))
	r := apply(db(Volume))
	failed := Report("db", "b", func(r *decide.Report) { r.Replica = cluster.ReplicaFailed })
	try("removed", r, `Text~cannot fail over from b*files of db/logs remain | !took | log`, onB)
	try("first volume", preview(db(logs)), `refused~cannot be removed`, onB)
	try("feature level", r, `refused~hanode upgrade finish`, onB, Level(4))
	try("never active", r, `refused~no node has been active`)
	try("unreachable", r, `refused~b, its last active node, is unreachable`, onB, Down("b"))
	try("lost during the checks", r, `refused~is unreachable`, onB, On("count", Down("b")))
	try("replica does not open", r, `refused~may be missing writes | took=5s`, onB, failed)
	try("replica opens", r, `took=150ms | log`, onB, failed, After(120*time.Millisecond, Report("db", "b", nil)))
	try("and the node leaves", apply(Block("db", "a", Volume)), `refused~in one step`, onB)
}
