package collect

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/verify"
)

// wantFindings checks pairs of a check and a text in its findings, which read "STATE on MEMBER: TEXT (REMEDY)".
// An empty text means that the check passes.
func (b *bed) wantFindings(pairs ...string) {
	b.Helper()
	r := verify.Evaluate(b.f)
	for ; len(pairs) > 0; pairs = pairs[2:] {
		c, got := b.result(r, pairs[0]), ""
		for _, f := range c.Findings {
			got += fmt.Sprintf("%s on %s: %s (%s)\n", f.State, f.Member, f.Text, f.Remedy)
		}
		if (c.State == api.VerifyOK) != (pairs[1] == "") || !strings.Contains(got, pairs[1]) {
			b.Errorf("%s is %s with %q, want %q", c.ID, c.State, got, pairs[1])
		}
	}
}

func TestACheckSaysWhichInformationItLacks(t *testing.T) {
	b := newBed(t)
	b.report()
	b.f.Nodes[1].Host.Kernel[verify.Release] = verify.Known("new")
	b.f.Nodes[1].Host.Interfaces.Value = nil
	b.f.Nodes[0].Services["db"].Active = false
	b.wantFindings("host.kernel", "skipped on b: cannot parse", "network.mtu", "skipped on b: no interface has",
		"volume.journal", "no active node", "volume.symlinks", "no active node")
	b.memberB().Reaches = nil
	b.wantFindings("network.connected", "skipped on b: the node has not reported its links")
}

func TestAllMissingAddressesOfANodeAreListedInOrder(t *testing.T) {
	b := newBed(t)
	b.memberB().Advertise, b.b.addresses = "10.9.0.12:7400", nil
	b.report()
	b.wantFindings("network.address", "10.0.0.12 is not on any interface; 10.1.0.12 is not on any interface; 10.9.0.12 is not",
		"network.address", "hanode member set b --advertise")
}

func TestCapacityCountsWhatRunsOnTheStandby(t *testing.T) {
	b := newBed(t)
	b.f.Spec.Services = append(b.f.Spec.Services, cluster.ServiceSpec{Name: "web", Load: 70})
	b.f.Status.Services = append(b.f.Status.Services, api.Service{Name: "web", Active: "c"})
	b.wantFindings("service.capacity", "")
	b.f.Status.Services[1].Active = "b"
	b.wantFindings("service.capacity", "if a fails, no other node has the capacity for a load of 40")
	b.f.Spec.Services[0].Priority = 1
	b.wantFindings("service.capacity", "")
}

func TestNonlocalBindAppliesToItsOwnAddressFamily(t *testing.T) {
	b := newBed(t)
	runs("haproxy", "", "bind 10.7.0.1:80,[fd07::1]:80", "-f", mainConfig)(b)
	b.put(b.b, verify.NonlocalBind, "1")
	b.report()
	b.wantFindings("app.listen-address", "on b: HAProxy binds to fd07::1")
}

func TestUnrelatedFaultsAreAllReported(t *testing.T) {
	b := newBed(t)
	twoSites(b)
	postgres(b)
	b.report()
	b.wantFindings("app.config-same", "", "app.socket-directory", "", "postgres.stale-pid", "warn on b")
	b.sv.Fence, b.f.Fencing = cluster.FenceRequired, map[string][]verify.Fencer{"a": {{Node: "b", Tested: true, Broken: true}}}
	b.f.Upgrade.Value.Level, b.f.Certs.Value.Members[0].Until = 4, api.At(b.f.Now)
	b.f.Decisions.Value = []api.Decision{{Kind: "start"}, {Kind: "stop"}, {Kind: "start"}}
	b.f.Sites.Value.Copies[0].AgeMs, b.f.Arbiter.Value.Sites[1].Problem = api.Ms(time.Minute), "no response"
	b.f.Status.Alarms = []api.Alarm{{Code: "disk-failed", Object: "web"}, {Code: "divergent", Object: "db", Text: "3 files"}}
	b.f.Status.Members[2].State = api.MemberSilent
	b.put(b.b, eth1+"mtu", "9000")
	mounted("ext4", "ro")(b)
	b.report()
	b.wantFindings("fence.tested", "b cannot power off a", "member.feature-level", "level 4", "member.certificates", "of b",
		"alert.failover-rate", "", "site.lag", "the limit is 10 s", "site.arbiter", "lyon: no response", "volume.disk-healthy", "",
		"volume.no-divergence", "3 files", "network.mtu-match", "the MTU of eth1 is 9000, but a uses 1500", "volume.writable", "read-only",
		"member.reachable", "w is unreachable")
}

func TestMTUsAreComparedOnlyWithinASubnet(t *testing.T) {
	b := newBed(t)
	b.put(b.a, eth1+"mtu", "9000")
	b.put(b.b, eth1+"mtu", "9000")
	b.report()
	b.wantFindings("network.mtu-match", "")
}
