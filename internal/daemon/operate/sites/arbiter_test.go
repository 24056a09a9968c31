package sites

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/arbiter"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	. "github.com/hanode/hanode/internal/test/handlertest"
)

// startArbiter serves an arbiter in memory, and returns its token, which is valid for a minute.
func startArbiter(e *Env) string {
	const address = "127.0.0.1:7400"
	dir := e.T.TempDir()
	token, err := arbiter.Add(dir, arbiter.Seat{Name: "judge", Listen: netip.MustParseAddrPort(address),
		Expires: Epoch.Add(time.Minute)}, address)
	e.Must(err)
	judge := arbiter.NewServer(dir, e.Log())
	judge.Look()
	e.T.Cleanup(judge.Close)
	e.Servers[address] = func(c net.Conn) {
		config, serve := judge.Accept(judge.List()[0].ID)
		if secured := tls.Server(c, config); secured.Handshake() == nil {
			serve(secured)
		}
	}
	return token
}

var hasArbiter = Edit(func(st *state.State) {
	st.Arbiter = &state.Arbiter{ID: daemontest.ClusterID, Name: "judge", Addrs: []string{"127.0.0.1:7400"},
		Access: []byte("damaged")}
})

func TestTheTokenOfAnArbiterIsUsedOnlyIfAllSitesAreReady(t *testing.T) {
	try := Suite(t, linkedToLyon, func(e *Env, o api.Order) (*api.Outcome, error) {
		return handlers(e).ArbiterJoin(e.Ctx, api.SiteRequest{Order: o, Token: startArbiter(e)}, nil)
	})
	try("joined", Alice, `arbiter-set.Check > call~dial > call=commit > arbiter-set.Arbiter.Access | log.ArbiterSet.Name=judge`)
	try("other site unreachable", Alice, `refused~lyon: | !call~dial`, SiteLost)
	try("arbiter unreachable", Alice, `refused~open TCP`, Fail("dial"), Timeout(time.Second/10))
	try("expired", Alice, `refused~arbiter add NAME`, Sleep(2*time.Minute))
}

func TestJoiningAndRemovingAnArbiter(t *testing.T) {
	try, r := suite(t, (*Handlers).ArbiterJoin), api.SiteRequest{}
	try("plan to join", api.SiteRequest{Order: Plan}, `Plan.Steps.Text~judge is the arbiter of paris and lyon`, hasArbiter)
	try("stale plan to join", api.SiteRequest{Order: Stale}, `moved`)
	try("damaged token", api.SiteRequest{Token: "nope"}, `refused~damaged`)
	try("no token", r, `refused~no token`)
	try("one site", r, `refused~not linked`, hasArbiter, neverLinked)
	try = suite(t, (*Handlers).ArbiterRemove, hasArbiter)
	try("remove", r, `call=commit > call=lyon arbiter-set | Text~no arbiter for paris and lyon | log`, sharedDB())
	try("plan to remove", api.SiteRequest{Order: Plan}, `Plan.Order=site arbiter remove`)
	try("stale plan to remove", api.SiteRequest{Order: Stale}, `moved`)
	try("in use", r, `refused~db has site_failover`, automaticDB)
	try("commit", r, `failed~not all sites have recorded`, FailCommit(1))
}

func TestArbiterStatus(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, _ any) (*api.ArbiterStatus, error) { return b.ArbiterStatus(ctx) })
	try("none", nil, `Sites.Problem~has no arbiter > Sites.Problem~could not be queried`, SiteLost)
	try("different", nil, `Sites.Problem~a gets no response > Sites.Problem~not have the same arbiter`, hasArbiter)
}

func TestASiteWithoutAQuorumIsNotReadyForAnArbiter(t *testing.T) {
	try := query(t, func(b *Handlers, ctx context.Context, o arbiterOrder) (any, error) { return nil, b.setArbiter(ctx, o) })
	try("check", arbiterOrder{Check: true}, `no-quorum`, Down("b", "w"))
}
