package sites

import (
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

func TestLinkingSites(t *testing.T) {
	try, r := suite(t, (*Handlers).SiteInvite), api.SiteRequest{Site: "nice", Token: "t"}
	try("invite", r, `call=token nice 10m0s | Decision=D-5`)
	try("invalid name", api.SiteRequest{Site: "a b"}, `usage`)
	try("own name", api.SiteRequest{Site: "paris"}, `refused~different name`)
	try("feature level", r, `refused~feature level 4`, Level(3))
	try("no token", r, `failed~injected`, Fail("token"))
	try = suite(t, (*Handlers).SiteJoin)
	try("join", r, `call=commit > call=join t | Text=paris and lyon are linked | log`)
	try("stale plan", api.SiteRequest{Order: Stale}, `moved`)
	try("no quorum", r, `no-quorum | !call`, Down("b", "w"))
	try("token refused", r, `refused~injected | log`, Fail("join"))
	try("incomplete", r, `timeout~waiting for y | log`, func(e *Env) { e.Sites.Missing = []string{"y"} })
}

func TestRemovingALink(t *testing.T) {
	try := suite(t, (*Handlers).SiteRemove, Inventory("a 9 active", "x"))
	r := api.SiteRequest{Site: "lyon"}
	try("unused", r, `call=commit > call=unlink lyon | Text~no longer linked | log`)
	try("stale plan", api.SiteRequest{Order: Stale}, `moved`)
	try("unknown site", api.SiteRequest{Site: "nice"}, `not-found`)
	try("no quorum", r, `no-quorum | !call~unlink`, Down("b", "w"))
	try("fails", r, `refused~injected | log`, Fail("unlink"))
	try("in use", r, `refused~still configured for both`, atParis)
	try("not yet dropped", r, `refused~has not removed db yet | took=5s`, atParis, remoteRemoved)
	try("unreachable", r, `Text~needs hanode site claim | !call~retire | log`, atParis, SiteLost)
	try("no volumes", r, `call=unlink lyon | log`, sharedDB(), ActiveHere("db"), SiteLost, Inventory())
	restored := func(e *Env) { e.Sites.Link.RolledBack = []string{"db"} }
	try("restored owner", r, `refused~restored from a snapshot | !call~unlink`, atLyon, SiteLost, Inventory("a 5"), restored)
	try("restored site", r, `refused~restored from a snapshot | !call~unlink`, atParis, func(e *Env) { e.Sites.Link.Distrusts = []string{"db"} })
	r.Discard = []string{"db"}
	try("restored owner, discarded", r, `call~unlink lyon | log`, atLyon, SiteLost, Inventory("a 5"), restored)
	r.Plan, r.Discard = true, nil
	try("unreachable owner", r, `Plan.Warnings~remains owned | Plan.Risk.Unknown | !Plan.Discard`, atLyon, SiteLost,
		Inventory("a 5"))
}

func TestDeclaringASitePermanentlyLost(t *testing.T) {
	try := suite(t, (*Handlers).SiteRemove, Inventory("a 9 active"))
	r, gone := api.SiteRequest{Site: "lyon", GoneForGood: true}, All(atParis, remoteRemoved, SiteLost)
	try("retired", r, `call=retire db > call=unlink lyon | Text~Wipe the machines | log`, gone)
	try("ticket", r, `refused~injected | !call~unlink | log`, gone, Fail("retire"))
	try("heartbeats", r, `refused~still reachable`, gone, heartbeatsEnd(time.Hour))
	try("remote block", r, `refused~still configured`, atParis, SiteLost)
	try("owner", r, `refused~site failover db`, atLyon, SiteLost, Inventory("a 5", "x"))
	try("possible owner", r, `refused~site claim db`, gone, unconfirmed, Inventory("a 5"))
	r.Plan = true
	try("plan", r, `Plan.Risk.Text~split brain for db | !call~retire`, gone)
}

func TestRemovingOneRemoteNode(t *testing.T) {
	try := suite(t, (*Handlers).SiteRemove, atParis)
	r := api.SiteRequest{Site: "lyon", Name: "x"}
	second := Edit(func(st *state.State) { st.Guests = append(st.Guests, state.Guest{Name: "y", Site: "lyon"}) })
	try("removed", r, `call=unlink lyon x | Text~x was unlinked | log`, second)
	try("newest replica", r, `refused~data is at risk`, second, Inventory("a 5", "x 9"))
	try("last node", r, `refused~only linked node`)
	try("unknown node", api.SiteRequest{Site: "lyon", Name: "z"}, `not-found`)
	r.GoneForGood = true
	try("gone for good", r, `usage~whole site`)
}

func TestRemovingTheSiteWithTheOnlyArchive(t *testing.T) {
	try := suite(t, (*Handlers).SiteRemove, Inventory("a 9 active", "x 9"), func(e *Env) { e.Points.KeepMs = 1 })
	points := func(node string) api.Archive { return api.Archive{Node: node, Earliest: api.At(time.Unix(1, 0))} }
	unknown := api.Archive{Node: "x", State: api.ArchiveUnknown}
	second := Edit(func(st *state.State) { st.Guests = append(st.Guests, state.Guest{Name: "y", Site: "lyon"}) })
	r := api.SiteRequest{Site: "lyon"}
	try("site", r, `refused~archive on x could not be examined`, atParis, SiteLost, Archives(unknown))
	try("another archive", r, `call=unlink lyon | log`, atParis, SiteLost, Archives(points("a"), unknown))
	try("owner", api.SiteRequest{Site: "lyon", Order: Plan}, `Plan.Risk.Text~archive on x | !Plan.Discard`, atLyon, SiteLost, Archives(unknown))
	r.Name = "x"
	try("node", r, `refused~x has restore points of db`, atParis, second, Archives(points("x")))
	r.Discard = []string{"db"}
	try("discarded", r, `call~unlink lyon x discarded | log`, atParis, second, Archives(points("x")))
}
