package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// plugIn gives the test's network an interface in 10.80.0.0/24, with a carrier.
func plugIn(t *testing.T) (unplug func()) {
	t.Helper()
	l := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "svc0"}, PeerName: "svc1"}
	addr, err := netlink.ParseAddr("10.80.0.1/24")
	peer := netlink.Link(nil)
	if err == nil {
		err = netlink.LinkAdd(l)
	}
	if err == nil {
		peer, err = netlink.LinkByName("svc1")
	}
	if err == nil {
		err = errors.Join(netlink.LinkSetUp(peer), netlink.LinkSetUp(l), netlink.AddrAdd(l, addr))
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() { _ = netlink.LinkDel(l) }
}

func (tr *trio) service(name string) api.Service {
	tr.t.Helper()
	st, err := tr.a.operator.Status(tr.t.Context(), api.StatusQuery{Local: true})
	if err != nil {
		tr.t.Fatal(err)
	}
	if sv := st.Service(name); sv != nil {
		return *sv
	}
	return api.Service{}
}

func (tr *trio) alarm(code, object string) (out api.Alarm) {
	tr.t.Helper()
	all, err := tr.a.operator.Reporter.Alarms(tr.t.Context())
	if err != nil {
		tr.t.Fatal(err)
	}
	for _, a := range all {
		if a.Code == code && a.Object == object {
			out = a
		}
	}
	return out
}

const sleeps = `
  process "p" {
    start = ["/bin/sleep", "1000"]
    ready = "started"
  }
}
`

func TestAMissingNetworkStopsTheServiceOfThatNetworkAloneUntilItIsBack(t *testing.T) {
	tr, _ := newAlone(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(50*time.Second))
	defer cancel()
	unplug := plugIn(t)
	web := "service \"web\" {\n  nodes = [\"a\"]\n  vip \"10.80.0.50/24\" {}" + sleeps
	tr.apply(ctx, web)
	eventually(t, "web is served", func() bool { return tr.service("web").State == api.StateActive })
	unplug()
	tr.apply(ctx, web+"service \"api\" {\n  nodes = [\"a\"]"+sleeps)
	eventually(t, "api is served, which has no address there", func() bool { return tr.service("api").State == api.StateActive })
	eventually(t, "web is called failed, with the cause", func() bool {
		sv := tr.service("web")
		return sv.State == api.StateFailed && sv.Protection == api.Down && strings.Contains(sv.Note, "10.80.0.50")
	})
	eventually(t, "somebody is called", func() bool { return tr.alarm(alarm.Unreachable.Code, "web").Severity == "crit" })
	defer plugIn(t)()
	eventually(t, "web is served again, without a restart of the daemon", func() bool { return tr.service("web").State == api.StateActive })
	eventually(t, "the alarms are over", func() bool {
		return tr.alarm(alarm.Unreachable.Code, "web").Code == ""
	})
}
