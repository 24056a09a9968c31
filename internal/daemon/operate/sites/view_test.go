package sites

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/site"
	. "github.com/hanode/hanode/internal/test/handlertest"
	"github.com/hanode/hanode/replication/server"
)

var onlyHere, everywhere = api.SiteQuery{Local: true}, api.SiteQuery{}

func TestTheStateOfALink(t *testing.T) {
	try := query(t, (*Handlers).SiteStatus)
	linkIs := func(change func(*site.Visit)) Step { return func(e *Env) { change(&e.Sites.Link) } }
	try("connected", everywhere, `Links.State=connected | Links.Clock.OffsetMs=1m0s | !Next`, atParis,
		func(e *Env) { e.Sites.Views["x"].At = api.At(Epoch.Add(time.Minute)) })
	try("one way", onlyHere, `Links.State=one-way | Links.Why=a cannot reach x | !Links.Clock`, heartbeatsEnd(time.Hour))
	try("unreachable", onlyHere, `Links.State=silent | Links.HeardMs=1m0s`, SiteLost)
	try("removed", onlyHere, `Links.State=removed | Links.Why~site remove paris --remote a`, linkIs(func(v *site.Visit) { v.Out = true }))
	try("new node", onlyHere, `Links.Why~y has not connected`,
		linkIs(func(v *site.Visit) { v.Told.Nodes = []site.Node{{Name: "y"}} }))
	try("none", everywhere, `Next~site invite`, neverLinked)
}

func TestANodeThatOnlyAcceptsConnectionsGetsAHint(t *testing.T) {
	const address = "127.0.0.1:7400"
	try := query(t, func(b *Handlers, ctx context.Context, pause time.Duration) (*api.SiteStatus, error) {
		b.ownView(ctx)
		time.Sleep(pause)
		return b.ownView(ctx), nil
	}, SiteLost, func(e *Env) {
		e.Sites.Link.Told.Nodes, e.Servers[address] = []site.Node{{Name: "x", Addrs: []string{address}}}, func(net.Conn) {}
	})
	try("open", time.Second, `Links.Why~Check the MTU | !call~dial > call~dial`)
	try("closed", time.Second, `!Links.Why`, Fail("dial"))
	try("outdated probe", time.Minute, `!Links.Why | call~dial > call~dial`)
}

func TestANodeReportsItsReplicas(t *testing.T) {
	try := query(t, (*Handlers).SiteStatus)
	try("following", onlyHere, `Copies.State=follows | Copies.AgeMs=1s | !call`, atLyon)
	try("not set up", onlyHere, `Copies.Unable=its user is missing`, atLyon, NotSetUp)
	try("resync", onlyHere, `Copies.State=resync | Copies.Progress.EtaMs=1m0s`, atLyon,
		ownReplica(func(s *data.Standing) { s.Resync = &cluster.Resync{TotalBytes: 9, Left: time.Minute} }))
	try("as the source", onlyHere, `call=refresh | Copies.Node=x > Copies.State=behind > Copies.Why~too slow`, atParis,
		func(e *Env) {
			e.Local.Runner.Replica.Server.Remotes = []cluster.Copy{{Member: e.State().Guests[0].No, Connected: true,
				AgeMs: 9000, LagMs: 9000, WriteRate: 1 << 20}}
		})
	try("for an inventory", api.SiteQuery{Replica: "db"}, `Replica=db`)

	for name, want := range map[string][2]string{"lyon": {`Services | Copies | !Links`, `Replica=db`},
		"nice": {`!Services | !Copies`, `!Replica`}} {
		try := query(t, func(b *Handlers, ctx context.Context, q api.SiteQuery) (*api.SiteStatus, error) {
			return b.viewFor(ctx, site.Caller{Site: name}, q)
		}, atParis)
		try("to "+name, onlyHere, want[0])
		try("for an inventory at "+name, api.SiteQuery{Replica: "db"}, want[1])
	}
}

func TestTheOutlookOfAService(t *testing.T) {
	try := query(t, (*Handlers).SiteStatus)
	try("at home", everywhere, `Services.Outlook=manual | !Services.Notes | !Services.Remedy | !Next`, atParis)
	try("away", everywhere, `Services.Active=x | Next=hanode site failback db --plan`, atLyon)
	try("a slow answer adds to the lag", everywhere, `Services.LossMs=4s`, atParis, On("lyon", Sleep(3*time.Second)))
	try("no answer", everywhere, `Services.Outlook=unknown`, atParis, Fail("lyon"))
	try("no heir", everywhere, `Services.Outlook=down`, atParis, xIsUnable)
	try("regions", everywhere, `Services.Notes~memory regions`, atParis, sharedDB(Volume, Region))
	try("not automatic", everywhere, `Services.Notes=no arbiter`, atParis,
		onX(func(s *api.SiteService, _ *api.SiteCopy) { s.NotAutomatic = "no arbiter" }))
	try("leftover ticket", everywhere, `Next=hanode site remove lyon --plan`, atParis, remoteRemoved, SiteLost)
	try("group without an heir", everywhere, `Services.IfLost~cannot take over group shop | !Services.Remedy`,
		shop, Away("db"), Away("web"), SiteLost, ownReplica(func(s *data.Standing) { s.WhyNot = "no data" }))
	try("divided group", everywhere, `Services.Remedy.Text~Move the rest of group shop to paris`, shop, Away("web"), replicating)
}

func TestTheRemedyForAServiceThatIsDown(t *testing.T) {
	try := query(t, (*Handlers).SiteStatus)
	down := func(s api.Serving) Step {
		s.Node, s.Protection = "a", api.Down
		return func(e *Env) { e.Reporter.Serving = map[string]*api.Serving{"db": &s} }
	}
	released := state.Decision{Kind: "site-switchover", Service: "db"}
	released.NoteRelease(1, cluster.Position{Seq: 50})
	try("owner lost", everywhere, `Services.Notes~lyon is unreachable | Next~site failover db | Services.Remedy.VerifyOff=arbiter
		Services.Remedy.Text~from the replica on a | Services.Lock.PeerHeardMs=1m0s`, atLyon, SiteLost, silentArbiter)
	try("unconfirmed", everywhere, `Services.Serving.Note=waiting for lyon | Services.Remedy.Command=claim | Next~site claim db`,
		atParis, SiteLost, unconfirmed, down(api.Serving{Quorum: true}))
	try("blocked", everywhere, `Services.Remedy.Text=clear it`, atParis,
		down(api.Serving{Quorum: true, Unblock: &api.Remedy{Text: "clear it"}}))
	try("no owner", everywhere, `Services.Notes~neither site | Services.Remedy.Node=x | Services.Remedy.Text~Data may be lost
		!Services.Remedy.Text~Make sure`, atLyon, releasedByLyon, xIsNewer)
	try("no run of the other site is known", everywhere,
		`Services.Notes~--conceded-term=`+ticket.Concession{Term: 2, Released: true}.Code("db", 0),
		atLyon, SiteLost, Decided(released), ticketOfDB(func(r *ticket.Record) { r.Phase = ticket.Released }))
	try("the release was not received", everywhere,
		`Services.Notes~--conceded-term=`+ticket.Concession{Term: 2, Released: true}.Code("db", 7),
		func(e *Env) { e.Tickets.State.PeerRuns = []ticket.RunID{7} },
		atLyon, SiteLost, Decided(released), ticketOfDB(func(r *ticket.Record) { r.Phase = ticket.Released }))
}

func TestDivergentWritesAreShownWithTheirFailover(t *testing.T) {
	diverged := All(atLyon, ownReplica(func(s *data.Standing) { s.Aside = []server.Aside{{Operations: 3, Lost: 2}} }))
	query(t, (*Handlers).SiteStatus)("status", everywhere, `SetAside.Node=a | Next~divergent list db`, diverged)
	try := query(t, func(b *Handlers, ctx context.Context, d *api.Decision) (*api.Decision, error) {
		b.TellSiteAside(ctx, d)
		return d, nil
	}, diverged)
	try("failover", &api.Decision{Kind: "site-failover", Service: "db", From: "paris"},
		`SetAside=on a at paris: 3 operations kept, 2 lost`)
	try("other direction", &api.Decision{Kind: "site-failover", Service: "db", From: "lyon"}, `!SetAside`)
}

func TestTheSetupIsReadAgainWhenItIsOldOrBeforeAMove(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, between func(*Handlers)) (reread bool, _ error) {
		first := b.ownView(ctx).Services[0].Setup
		time.Sleep(time.Second)
		between(b)
		return b.ownView(ctx).Services[0].Setup != first, nil
	}, atParis)
	try("recent", func(*Handlers) {}, `!value | took=1s`)
	try("old", func(*Handlers) { time.Sleep(setupFresh) }, `value=true`)
	try("before a move", func(b *Handlers) { b.ownViewWith(context.Background(), api.SiteQuery{Fresh: true}) }, `value=true`)
}

func TestTheClockOfANodeThatLeftLongAgoIsIgnored(t *testing.T) {
	var w linkWatch
	later := Epoch.Add(2 * time.Hour)
	w.measured("lyon", "x", Epoch, Epoch, Epoch.Add(time.Minute))
	w.measured("lyon", "y", later, later, later.Add(time.Second))
	if offset, _, _ := w.offsetOf("lyon"); offset != time.Second {
		t.Errorf("offset: got %v, want that of y", offset)
	}
}
