package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/tier"
)

func orderOf(who string) api.Order { return api.Order{Who: who} }

func TestTheDaemonAnswersAsEveryBackendMust(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(100*time.Second))
	defer cancel()
	tr.protected(ctx)
	b := tr.a.operator
	apitest.Suite(t, func(t *testing.T) api.Backend {
		// Back to how each of them begins.
		if _, err := api.OpResume.Call(ctx, b, api.PauseRequest{Order: orderOf("test"), All: true}, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := api.OpService.Call(ctx, b, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: api.ActionStart}, nil); err != nil {
			t.Fatal(err)
		}
		tr.settled(ctx)
		if _, err := api.OpFailback.Call(ctx, b, api.MoveRequest{Order: orderOf("test"), All: true}, nil); err != nil {
			t.Fatal(err)
		}
		tr.settled(ctx)
		return b
	})
}

func wantRefusal(t *testing.T, err error, code api.Code, word string) {
	t.Helper()
	var e *api.Error
	if !errors.As(err, &e) || e.Code != code {
		t.Fatalf("got %v, want an error of the kind %s", err, code)
	}
	text := e.Error()
	for _, p := range e.Problems {
		text += "\n" + p.Node + ": " + p.Text + " (" + p.Do + ")"
	}
	if !strings.Contains(text, word) {
		t.Fatalf("%q does not say %q", text, word)
	}
}

func TestApplyAsksEveryNodeConcernedAndChangesNothingWhenOneCannot(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	b := tr.a.operator
	apply := func(text string) error {
		_, err := api.OpApply.Call(ctx, b, api.ApplyRequest{Order: orderOf("test"), File: "f.hcl", Text: text}, nil)
		return err
	}
	wantRefusal(t, apply(strings.Replace(hot, "/bin/sleep", "/no/such/program", 1)), api.CodeInvalid, "b: service \"db\"")
	err := apply(strings.Replace(hot, "  process", "  vip \"10.9.8.7/24\" {}\n\n  process", 1))
	wantRefusal(t, err, api.CodeInvalid, "10.9.8.0/24")
	if ps := api.AsError(err).Problems; len(ps) != 2 || ps[0].Line != 9 || !strings.Contains(ps[0].Source, `vip "10.9.8.7/24"`) || ps[0].Node == ps[1].Node {
		t.Errorf("want one problem of each node, with its line: %+v", ps)
	}
	wantRefusal(t, apply(strings.Replace(hot, "  process", "  vip \"10.9.8.7/24\" {\n    interface = \"eth77\"\n  }\n\n  process", 1)), api.CodeInvalid, "eth77")
	file := filepath.Join(tr.dir, "absent")
	wantRefusal(t, apply(strings.Replace(hot, "  process", "  same_files = [\""+file+"\"]\n\n  process", 1)), api.CodeInvalid, "differs between nodes")
	if st, err := b.Status(ctx, api.StatusQuery{}); err != nil || st.Cluster.SpecVersion != 0 {
		t.Fatalf("a refused spec is in force: version %d, %v", st.Cluster.SpecVersion, err)
	}
	if err := os.WriteFile(file, []byte("here"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := apply(strings.Replace(hot, "  process", "  same_files = [\""+file+"\"]\n\n  process", 1)); err != nil {
		t.Fatal(err)
	}
	if err := apply(strings.Replace(strings.Replace(hot, "  process", "  same_files = [\""+file+"\"]\n\n  process", 1), `["a", "b"]`, `["a", "c"]`, 1)); err == nil {
		t.Fatal("a node that has not joined was taken")
	}
}

func TestTheFiguresForPrometheusSayWhatIsGoingOn(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	if _, err := tr.a.operator.Services.Switchover(ctx, api.MoveRequest{Order: orderOf("test"), Service: "db", To: "b"}, nil); err != nil {
		t.Fatal(err)
	}
	hc := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", tr.b.cfg.Socket)
	}}}
	defer hc.CloseIdleConnections()
	var text string
	want := []string{`hanode_service_role{role="active",service="db"} 1`, `hanode_service_role{role="standby",service="db"} 0`, `hanode_service_epoch{service="db"} 2`,
		`hanode_service_moves_total{kind="switchover",service="db"} 1`, `hanode_member_up{member="w",role="witness"} 1`, "hanode_quorum 1", "hanode_lease_seconds 3",
		`hanode_lease_remaining_seconds{service="db"} 2.`, `hanode_info{cluster="test",node="b",profile="wan",version="test"} 1`}
	eventually(t, "all figures", func() bool {
		res, err := hc.Get("http://hanode/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("status %d, %v: %s", res.StatusCode, err, body)
		}
		text = string(body)
		fsync := tr.b.m.Group().Stats().FsyncP99
		late, _ := tr.b.late.Quantile(tr.b.m.Now(), 0.999)
		measured := []string{fmt.Sprintf("hanode_raft_fsync_p99_seconds %g\n", fsync.Seconds()), fmt.Sprintf("hanode_lateness_p999_seconds %g\n", late.Seconds())}
		for _, w := range append(measured, want...) {
			if !strings.Contains(text, w) {
				return false
			}
		}
		return fsync > 0 && late > 0 && !strings.Contains(text, "hanode_renew_round_trip_seconds_count 0\n")
	})
	if t.Failed() {
		t.Log(text)
	}
	if err := checkMetrics("10.0.0.1:9743"); err == nil {
		t.Error("the figures would be served to everybody")
	}
	if err := checkMetrics("127.0.0.1:9743"); err != nil {
		t.Error(err)
	}
}

// The others send to the new addresses at once, and the member listens there from its next start on.
func TestAMemberThatRunsStaysWithinReach(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(30*time.Second))
	defer cancel()
	old := tr.b.m.Mesh().Self().Addrs[0].String()
	other := strings.Replace(old, "127.0.9.2:", "127.0.9.22:", 1)
	set := func(n *Node, advertise string, links ...string) error {
		_, err := n.operator.Members.MemberSet(ctx, api.MemberRequest{Order: orderOf("test"), Name: "b", Advertise: advertise, Links: links}, nil)
		return err
	}
	for _, n := range []*Node{tr.a, tr.b} {
		eventually(t, "the links are up", func() bool { return n.m.Mesh().Links()[0].Up && n.m.Mesh().Links()[1].Up })
		wantRefusal(t, set(n, other), api.CodeRefused, "hanode member set b --advertise "+old+" --link "+other+", restart hanode on b")
	}
	if err := set(tr.a, old, other); err != nil {
		t.Fatal(err)
	}
}
