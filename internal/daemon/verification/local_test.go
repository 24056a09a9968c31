package verification

import (
	"context"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/daemontest"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/verify"
	"github.com/hanode/hanode/internal/test/nstest"
)

type activeService struct{ local.Service }

func (activeService) IsActive() bool       { return true }
func (activeService) WhyUnready() string   { return "port in use" }
func (activeService) Copies() local.Copies { return busyReplica{} }

type busyReplica struct{ local.Copies }

func (busyReplica) Rate(int) (bytes, operations int64) { return 4711, 1 }

func TestAnotherSiteGetsTheFactsOfSharedServicesOnly(t *testing.T) {
	inCluster(t, daemontest.Config{Guests: "x", Spec: daemontest.TwoSiteDB + licensed}, func(f *fixture) {
		ask := func(from string) (*verify.Node, error) {
			return f.v.factsForSite(f.t.Context(), site.Caller{Site: from}, api.VerifyFactsRequest{Services: []string{"db", "web", "deleted"}})
		}
		f.want(errorOf(ask("rome")), "do not share")
		f.want(len(must(ask("lyon")).Services), "1")
		f.want(must(ask("lyon")).Services["db"].Unready, "still being set up on a")
		f.unmade = "no FUSE"
		f.want(must(ask("lyon")).Services["db"].Unready, "no FUSE Known:true")
		f.running = activeService{}
		f.want(must(ask("lyon")).Services["db"], "Active:true", "port in use", "WriteRate:{Value:4711")
	})
}

func TestAHungCommandDelaysAMoveLessThanAVerification(t *testing.T) {
	inCluster(t, daemontest.Config{Spec: licensed}, func(f *fixture) {
		f.command = func(context.Context) (launch.Result, error) { <-f.t.Context().Done(); return launch.Result{}, nil }
		for beforeMove, want := range map[bool]string{true: "5s", false: "7s"} {
			began := time.Now()
			facts := must(f.v.VerifyFacts(f.t.Context(), api.VerifyFactsRequest{Services: []string{"web"}, BeforeMove: beforeMove}))
			f.want(string(facts), "took too long")
			f.want(time.Since(began), want)
		}
	})
}

func TestOnlyMissingFeaturesAreInspectedBeforeAMove(t *testing.T) {
	nstest.HideDevices(t)
	services := []cluster.ServiceSpec{{Volumes: []cluster.VolumeSpec{{}}, Processes: []cluster.ProcessSpec{{}}}}
	for beforeMove, aspects := range map[bool]int{true: 1, false: 3} {
		got := thisMachine(&Deps{NoCgroups: "not mounted"}).Inspect(t.Context(), services, beforeMove)
		if len(got) != aspects || len(got[verify.Features]) != 1 || (len(got[verify.Limits]) == 0) != beforeMove {
			t.Errorf("before a move: %v, found: %v", beforeMove, got)
		}
	}
}
