package operations

import (
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

var (
	siteMove    = api.SiteMoveRequest{Service: "db"}
	lyonIsOff   = api.SiteMoveRequest{Service: "db", VerifiedOff: []string{"lyon"}}
	unknownMove = refusal{api.SiteMoveRequest{Service: "nope"}, noService}
)

const toLyon = `remote "lyon" {}`

// invited creates both sites, and saves lyon's token for paris.
func invited(e *env) {
	paris(e)
	e.x = e.Site("lyon", "x")[0]
	e.saved = bubble.Do(e.x, api.OpSiteInvite, api.SiteRequest{Site: "paris", TTLMs: hour}).Token
}

func withToken(e *env) any { return api.SiteRequest{Token: e.saved} }

func linked(e *env) {
	invited(e)
	bubble.Do(e.a, api.OpSiteJoin, api.SiteRequest{Token: e.saved})
	connected(e)
}

func connected(e *env) {
	e.awaitSites(e.x, "links.guest=a", "links.guest=b", "!links.state=one-way", "!links.state=new", "!links.state=silent")
	e.awaitSites(e.a, "links[lyon].state=connected")
}

func (e *env) awaitSites(m *bubble.Machine, w ...string) *api.SiteStatus {
	e.Helper()
	return await(e, m, api.OpSiteStatus, api.SiteQuery{}, w...)
}

// shared runs db on a, with lyon as its second site.
func shared(lines ...string) step {
	return func(e *env) {
		db(append(lines, toLyon)...)(e)
		e.awaitStatus(e.a, "services[db].protection=protected")
	}
}

func atLyon(e *env) {
	bubble.Do(e.a, api.OpSiteSwitchover, siteMove)
	e.awaitStatus(e.x, "services[db].state=active", "services[db].remote.state=in-sync")
	e.awaitSites(e.a, "services[db].state=away", "services[db].active=x")
}

func killLyon(e *env) {
	e.Kill(e.x)
	e.awaitStatus(e.a, "cluster.unreachable_sites.name=lyon")
}

func newArbiter(e *env) { e.arbiter, e.saved = e.Arbiter("judge") }

func arbitrated(e *env) {
	newArbiter(e)
	bubble.Do(e.a, api.OpArbiterJoin, api.SiteRequest{Token: e.saved})
}

var siteRows = map[string]row{
	"site status": {
		given: steps{linked, shared()},
		success: want{"site=paris", "services[db].state=here", "services[db].holder=paris", "services[db].other=lyon",
			"services[db].active=a", "services[db].failover=manual", "links[lyon].guest=x", "links[lyon].state=connected"},
		noQuorum: want{"services[db].holder=paris", "services[db].serving.quorum=false", "services[db].serving.protection=down"},
	},
	"site invite": {
		given:    steps{paris},
		request:  api.SiteRequest{Site: "lyon", TTLMs: hour},
		refusals: []refusal{{api.SiteRequest{Site: "paris", TTLMs: hour}, refused("this site is named paris")}},
		success:  want{"expires~2000-01-01T01:00"},
		effect:   hasToken,
		then: func(e *env) {
			e.x = e.Site("lyon", "x")[0]
			bubble.Do(e.x, api.OpSiteJoin, api.SiteRequest{Token: e.answer.(*api.Token).Token})
			connected(e)
		},
		noQuorum: needsQuorum,
	},
	"site join": {
		given:    steps{invited},
		request:  withToken,
		refusals: []refusal{{api.SiteRequest{Token: "nope"}, refused("token")}},
		success:  want{"text~lyon"},
		effect:   func(e *env) bool { return e.x.State().GuestByName("a") != nil },
		then:     connected,
		noQuorum: needsQuorum,
	},
	"site remove": {
		given:    steps{linked},
		request:  api.SiteRequest{Site: "lyon"},
		refusals: []refusal{{api.SiteRequest{Site: "nope"}, notFound("nope")}},
		plan:     want{"plan.order~lyon"},
		success:  want{"text~lyon"},
		effect:   func(e *env) bool { return len(e.a.State().Guests) == 0 },
		then:     func(e *env) { e.awaitSites(e.x, "!links.state=connected") },
		noQuorum: needsQuorum,
	},
	"site switchover": {
		given:    steps{linked, shared()},
		request:  siteMove,
		refusals: []refusal{unknownMove, {api.SiteMoveRequest{Service: "db", To: "nope"}, notFound("nope")}},
		plan:     want{"plan.order~paris to lyon"},
		success:  want{"text~active on x at lyon"},
		effect:   runsOn("x"),
		then:     until("services[db].state=away", "services[db].site=lyon"),
		noQuorum: needsQuorum,
	},
	"site failback": {
		given:    steps{linked, shared(), atLyon},
		request:  siteMove,
		refusals: []refusal{unknownMove},
		plan:     want{"plan.order~lyon to paris"},
		success:  want{"text~active on a at paris"},
		effect:   runsOn("a"),
		noQuorum: needsQuorum,
	},
	"site failover": {
		given: steps{linked, shared(), atLyon, func(e *env) {
			expect(e, e.a, api.OpSiteFailover, lyonIsOff, refused("lyon")...)
		}, killLyon},
		request:  lyonIsOff,
		refusals: []refusal{unknownMove, {siteMove, refused("--i-have-verified-off=lyon")}},
		plan:     want{"plan.verified_off=lyon"},
		success:  want{"text~active on a at paris"},
		effect:   runsOn("a"),
		then: func(e *env) {
			e.x.Start()
			e.awaitStatus(e.x, "services[db].state=away", "services[db].site=paris")
		},
		noQuorum: needsQuorum,
	},
	"site claim": {
		given: steps{linked, shared(), func(e *env) {
			e.Kill(e.Machines()...)
			for _, m := range e.paris {
				m.Start()
			}
			e.awaitSites(e.a, "services[db].state=unconfirmed")
			time.Sleep(10 * time.Second)
		}},
		request:  lyonIsOff,
		refusals: []refusal{unknownMove, {siteMove, refused("--i-have-verified-off=lyon")}},
		plan:     want{"plan.verified_off=lyon"},
		success:  want{"text~paris"},
		effect:   func(e *env) bool { return e.RunsOn("db") != "" },
		noQuorum: needsQuorum,
	},
	"site arbiter status": {
		given:    steps{linked, arbitrated, func(e *env) { e.Partition([]*bubble.Machine{e.x}, []*bubble.Machine{e.arbiter}) }},
		success:  want{"sites.site=paris", "sites.site=lyon", "sites.name=judge", "sites.problem=", "sites.problem~deadline"},
		noQuorum: want{"sites[judge].site=paris", "sites.problem="},
	},
	"site arbiter join": {
		given:    steps{linked, newArbiter},
		request:  withToken,
		refusals: []refusal{{api.SiteRequest{Token: "nope"}, refused("damaged")}, {nil, refused("no token")}},
		plan:     want{"plan.steps.text~judge"},
		success:  want{"text~judge"},
		effect:   func(e *env) bool { return e.a.State().Arbiter != nil && e.x.State().Arbiter != nil },
		noQuorum: needsQuorum,
	},
	"site arbiter remove": {
		given:    steps{linked, arbitrated},
		refusals: []refusal{{api.SiteRequest{Order: stale}, moved}},
		plan:     want{"plan.order~arbiter"},
		success:  want{"text~arbiter"},
		effect:   func(e *env) bool { return e.a.State().Arbiter == nil && e.x.State().Arbiter == nil },
		noQuorum: needsQuorum,
	},
}
