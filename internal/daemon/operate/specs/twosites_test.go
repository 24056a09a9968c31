package specs

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

var atLyon = All(Spec(db(Remote)), Away("db"))

// ownedByLyon is the block of db as lyon sends it.
func ownedByLyon(lines ...string) site.Block {
	return site.Block{Service: "db", Text: new(BlockCache).BlockOf(db(append(lines, Remote)...), "db"), Held: true, Term: 9}
}

func lyonHas(blocks ...site.Block) Step { return func(e *Env) { e.Sites.Link.Told.Blocks = blocks } }

func TestOnlyTheOwningSiteChangesAService(t *testing.T) {
	try := applying(t)
	r, here := apply(db(Remote, Process)), Spec(db(Remote))
	ticketIs := func(change func(*ticket.Record)) Step {
		return EditService("db", func(s *state.Service) { change(&s.Lock.Ticket) })
	}
	followed := All(here, ticketIs(func(r *ticket.Record) { r.Rev = 1 }))
	try("other site", preview(r.Text), `refused~owned by site lyon`, atLyon)
	try("leaves during the checks", r, `refused~owned by site lyon`, here, On("count", Away("db")))
	try("moving", r, `refused~not yet known which site`, here, ticketIs(func(r *ticket.Record) { r.Phase = ticket.Leaving }))
	try("may be omitted", apply(web), `log.SpecApply.Source~service "db"`, atLyon)
	try("after the link has ended", apply(web), `log.SpecApply.Source~service "db"`, atLyon,
		Edit(func(st *state.State) { st.Guests = nil }))
	try("deleted where it is unknown", apply(web, "db"), `log.SpecApply.Remove=db | !call=stop db`, atLyon)
	try("deletion leaves the owner's replicas", preview(web, "db"), `Plan.Risk.Verdict=nothing | Plan.Risk.Text~x`,
		Spec(db(Volume, Remote)), Away("db"),
		Inventory("a 9", "x 9 active"))
	try("deleted while shared", apply(web, "db"), `refused~remove its remote block first`, followed)
	try("deleted before lyon has dropped it", apply(web, "db"), `refused~--permanently | took=5s`, followed, Spec(db()))
	try("name in use at lyon", r, `refused~owned by site lyon`, lyonHas(ownedByLyon()))
	try("old data at lyon", r, `refused~earlier service named db`, lyonHas(site.Block{Service: "db"}))
}

func TestApplyValidatesAtTheOtherSite(t *testing.T) {
	try := applying(t)
	r := preview(db(Remote, sameFiles))
	has := func(digest string) Step {
		return Reply(callCheckBlocks, blockCheck{Facts: map[string][]spec.Facts{"db": {{Node: "x",
			Files: map[string]string{"/etc/db": digest}}}}})
	}
	limited := func(rate string) string {
		return db(Volume, "remote \"lyon\" {\ncompress = false\nmax_rate = \""+rate+"\"\n}")
	}
	try("equal", r, `step~changes at lyon | spec-check.Text~same_files | !Plan.Warnings`, has("one"))
	try("different", r, `invalid | error.Problems.Text~a one, x two`, has("two"))
	try("older version", r, `Plan.Warnings~were not compared`)
	try("problem", r, `invalid | error.Problems.Text~no user`,
		Reply(callCheckBlocks, blockCheck{Problems: []spec.Problem{{What: "no user"}}}))
	try("unreachable", r, `Plan.Warnings~cannot validate the change at lyon`, SiteLost)
	try("rate too low", preview(limited("1MiB")), `invalid | error.Problems.Text~max_rate allows only`, Spec(db(Volume)))
	try("rate suffices", preview(limited("3MiB")), `Plan`, Spec(db(Volume)))
	try("rate unchanged", preview(limited("1MiB")), `Plan`, Spec(limited("1MiB")))
}

func TestANewSecondSiteNeedsTheReleaseOfTheOldOne(t *testing.T) {
	try := applying(t, Spec(db(Remote)), EditService("db", func(s *state.Service) { s.Lock.Ticket.Rev = 1 }),
		Edit(func(st *state.State) { st.Guests = append(st.Guests, state.Guest{Name: "n", Site: "nice"}) }))
	r := preview(db(`remote "nice" {}`))
	try("reachable", r, `!Plan.Warnings`)
	try("unreachable", r, `refused~shares its ticket with lyon*without a remote block`, SiteLost)
	try("already applied", r, `Plan.Warnings~shares its ticket with lyon`, Spec(r.Text), SiteLost)
}

func TestCheckingTheBlockOfTheOtherSite(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, k site.Block) (blockCheck, error) {
		return b.checkBlocks(ctx, site.Caller{Site: "lyon"}, []site.Block{k})
	})
	k := ownedByLyon(sameFiles)
	try("usable", k, `Facts.db.Node=a > Facts.db.Node=b | !Problems`)
	try("name in use", k, `Problems.What~different service named db`, Spec(db()))
	try("invalid", ownedByLyon("nope = 1"), `Problems.What~conflicts with the spec of paris`)
	try("node down", k, `Warnings.What~b is unreachable | !Problems | !Facts.db.Node=b`, Down("b"))
	try("addresses", k, `Warnings.What=in use | Problems.Remedy~sites = ["lyon"]`,
		bFinds(api.Validation{Problems: []api.Obstacle{{Where: "vip", What: "in use", InUse: true},
			{Where: "vip", What: "no subnet"}}}))
}

func TestCheckingNoBlocksAgainstASpecThatDoesNotParse(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, blocks []site.Block) (blockCheck, error) {
		return b.checkBlocks(ctx, site.Caller{Site: "lyon"}, blocks)
	})
	try("no blocks", nil, `!Problems`, Spec(db()), Edit(func(st *state.State) { st.Spec.Source = []byte("{") }))
}

// copying runs CopySpecs for a time. Its reports are noted as "report".
func copying(t *testing.T, common ...Step) Case[time.Duration] {
	return Suite(t, paris, func(e *Env, d time.Duration) (any, error) {
		Timeout(d)(e)
		handlers(e).CopySpecs(e.Ctx, func(_ string, err error) { e.Note("report", fmt.Sprint(err)) })
		return nil, nil
	}, common...)
}

func TestBlocksAreCopiedFromTheOwningSite(t *testing.T) {
	try := copying(t, lyonHas(ownedByLyon()))
	const once, twice = time.Second, copyAgain + time.Second
	taken := site.Block{Service: "web", Held: true}
	try("new service", twice, `log.Who=site lyon | log.SpecApply.Away=db | report=<nil> | !report > report | !log.Event`)
	try("news", once, `report > call=commit > report | log`, After(once/2, func(e *Env) { e.Sites.News <- struct{}{} }),
		atLyon, After(once/4, Spec(db(Remote, Process))))
	try("not connected", once, `!report`, SiteLost)
	try("a failure is retried", twice, `report~injected > report=<nil> | log`, FailCommit(1))
	try("no fresh answer", once, `report~injected`, Fail("fresh"))
	try("invalid", once, `report~conflicts | !call`, lyonHas(ownedByLyon("nope = 1")))
	try("name in use", once, `report~different service named web | log.SpecApply.Away=db`, Spec(web),
		lyonHas(ownedByLyon(), taken))
	try("outdated", once, `report~different service named web`, Spec(web),
		func(e *Env) { e.Sites.Latest = &site.Told{Site: "lyon", Blocks: []site.Block{taken}} })
}

func TestALostChangeIsReported(t *testing.T) {
	try := copying(t, atLyon, lyonHas(ownedByLyon(Process)))
	try("received", time.Second, `log.SpecApply | !log.Event`, Reply(callLastCopied, ownedByLyon().Text))
	try("not received", time.Second, `log.Event.Text~version 1 never reached lyon`, Reply(callLastCopied, "older"))
	try("unknown", time.Second, `log.Event.Text~may not have reached`, Fail("lyon"))
	try("not recorded", time.Second, `warning~may not have reached | log.SpecApply`, FailCommit(2))

	last := query(t, func(b *Handlers, ctx context.Context, from string) (string, error) {
		return b.lastCopied(ctx, site.Caller{Site: from}, "db")
	}, Spec(db(Process)), Edit(func(st *state.State) { st.Spec.Who = "site lyon" }), Spec(db()))
	last("last copy", "lyon", `value~process`)
	last("no copy", "nice", `!value`)
}

func TestApplyWarnsThatMaxLossExcludesTheCacheOfAnImage(t *testing.T) {
	const image = "volume \"data\" {\npath = \"/srv/db\"\nmode = \"async\"\nlayout = \"image\"\nsize = \"64MiB\"\n}"
	automatic := func(maxLoss string) string {
		return db(image, Remote, `site_failover = "automatic"`, `max_loss = "`+maxLoss+`"`)
	}
	arbiter := Edit(func(st *state.State) { st.Arbiter = &state.Arbiter{ID: "id"} })
	applying(t, arbiter, Spec(automatic("20s")))("plan", preview(automatic("10s")), `Plan.Warnings~40s of writes in addition to max_loss`)
}

func TestACopiedBlockDeletesRestorePointsOnlyAfterApplyHasCheckedIt(t *testing.T) {
	copied := Edit(func(st *state.State) { st.Spec.Who = "site lyon" })
	try := copying(t, Spec(ownedByLyon(Volume, "rewind {}").Text), Away("db"), copied, lyonHas(ownedByLyon(Volume)))
	restored := Reply(callUnknownBlocks, []string{"db"})
	try("checked", time.Second, `log.SpecApply | !log.Event`)
	try("no rewind block", time.Second, `report~not based on | !log`, restored)
	try("shorter retention", time.Second, `report~not based on | !log`, restored, lyonHas(ownedByLyon(Volume, `rewind { keep = "1m" }`)))
	try("no answer", time.Second, `report~not confirmed*injected | !log`, Fail("lyon"))
	try("another change", time.Second, `log.SpecApply | log.Event.Text~may be older`, restored, lyonHas(ownedByLyon(Volume, "rewind {}", Process)))
	with := func(volume string) site.Block {
		return ownedByLyon(Volume, "rewind {}", `volume "`+volume+`" { path = "/srv/`+volume+`" }`)
	}
	try("a volume takes the place of a removed one", time.Second, `report~not based on | !log`, restored,
		Spec(with("logs").Text), Spec(ownedByLyon(Volume, "rewind {}").Text), lyonHas(with("cache")))
	replaces := query(t, func(b *Handlers, ctx context.Context, k site.Block) (bool, error) {
		found, err := b.checkBlocks(ctx, site.Caller{Site: "lyon"}, []site.Block{k})
		return !found.Replaced["db"].IsZero(), err
	}, Spec(with("logs").Text), Spec(ownedByLyon(Volume, "rewind {}").Text), Away("db"))
	replaces("the owner is told of that", with("cache"), `value=true`)
	replaces("the removed volume returns", with("logs"), `!value=true`)

	ask := query(t, func(b *Handlers, ctx context.Context, q blockQuery) ([]string, error) {
		return b.unknownBlocks(ctx, site.Caller{}, q)
	}, Spec(db(Process)), Spec(db()))
	ask("an earlier block", blockQuery{2, []state.BlockOrigin{{Service: "db", Text: db(Process), Copied: 1}}}, `!value`)
	ask("an unknown block", blockQuery{2, []state.BlockOrigin{{Service: "db", Text: db(Volume), Copied: 1}}}, `value=db`)
	ask("applied after the version to copy", blockQuery{1, []state.BlockOrigin{{Service: "db", Text: db()}}}, `value=db`)
	ask("this node is behind", blockQuery{Version: 3}, `failed~version 3`)
}
