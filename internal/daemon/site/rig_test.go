package site

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/socketstest"
)

// testNode is a site with one real member. It needs socketstest.Run.
type testNode struct {
	*Sites
	t          *testing.T
	dir        string
	stopMember func()
	stopLink   func()

	// instead replaces the commits that this package makes, unless it is nil.
	instead atomic.Pointer[func() (state.Outcome, error)]
}

var errNoQuorum = errors.New("no quorum")

// startSite creates a cluster whose node has the address 127.0.7.number.
func startSite(t *testing.T, site, name string, number int) *testNode {
	n := &testNode{t: t, dir: filepath.Join(nstest.MemoryDir(t), name)}
	valueOf(member.Init(member.InitOptions{Dir: n.dir, Name: name, Cluster: site, Site: site, Advertise: address(number)}))
	n.start()
	return n
}

func address(number int) string { return fmt.Sprintf("127.0.7.%d:7400", number) }

func (n *testNode) start() {
	dir := valueOf(member.OpenDir(n.dir))
	m := valueOf(member.New(member.Config{Dir: dir, Local: n, Ballast: -1}))
	n.Sites = New(m, Config{Dir: n.dir + "/sites", Log: slog.New(slog.DiscardHandler), Now: time.Now})
	n.commit = func(ctx context.Context, c *state.Command) (state.Outcome, error) {
		if f := n.instead.Load(); f != nil {
			return (*f)()
		}
		return m.Commit(ctx, c)
	}
	n.stopMember = background(n.t, func(ctx context.Context) error {
		defer dir.Close()
		return m.Run(ctx)
	})
	n.stopLink = background(n.t, n.Run)
	must(n.t, m.WaitJoined(n.t.Context()))
	synctest.Wait()
}

func (n *testNode) stop() {
	n.stopLink()
	n.stopMember()
	synctest.Wait()
}

func (n *testNode) Do(decide.Action) {}

func (n *testNode) Applied(index uint64, _ *state.Command, _ state.Outcome) { n.Host.Applied(index) }

// fakeCommits makes commits return err without reaching the log.
func (n *testNode) fakeCommits(err error) {
	n.instead.Store(new(func() (state.Outcome, error) { return state.Outcome{Index: 1 << 30}, err }))
}

func (n *testNode) apply(c state.Command) {
	n.t.Helper()
	o, err := n.m.Commit(n.t.Context(), &c)
	must(n.t, errors.Join(err, o.Err()))
	synctest.Wait()
}

// applySpec creates web at paris, and db at both sites. paris holds db.
func (n *testNode) applySpec() {
	const db = "service \"db\" {\n  nodes = [\"a\"]\n  volume \"v\" { path = \"/srv/db\" }\n  remote \"lyon\" { nodes = [\"x\"] }\n}\n"
	text := []byte(db + "service \"web\" {\n  nodes = [\"a\"]\n}\n")
	parsed, problems := spec.Parse("test", text, spec.AtSite("paris"))
	if parsed == nil {
		n.t.Fatal(problems)
	}
	n.apply(state.Command{SpecApply: &state.SpecApply{Source: text, Compiled: valueOf(parsed.Encode())}})
}

// token invites a site, or a node for "".
func (n *testNode) token(site string) string {
	i := membership.Invitation{Role: cluster.RoleGuest, Site: site, TTL: time.Hour}
	if site == "" {
		i.Role = cluster.RoleNode
	}
	token, _, err := n.m.MakeToken(n.t.Context(), i)
	must(n.t, err)
	return token.String()
}

func (n *testNode) join(token string) error {
	_, err := n.Join(n.t.Context(), token)
	return err
}

func (n *testNode) unlinked(site string) []string {
	ctx, cancel := context.WithTimeout(n.t.Context(), 3*time.Second)
	defer cancel()
	defer synctest.Wait()
	return n.AwaitLinked(ctx, site)
}

func withSites(t *testing.T, test func(t *testing.T, paris, lyon *testNode)) {
	socketstest.Run(t, func(t *testing.T) { test(t, startSite(t, "paris", "a", 1), startSite(t, "lyon", "x", 2)) })
}

func withLink(t *testing.T, test func(t *testing.T, paris, lyon *testNode)) {
	withSites(t, func(t *testing.T, paris, lyon *testNode) {
		must(t, lyon.join(paris.token("lyon")))
		want(t, "unlinked nodes", lyon.unlinked("paris"), "[]")
		test(t, paris, lyon)
	})
}

// background runs f until stop is called or the test ends.
func background(t *testing.T, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-done:
			want(t, "result of Run", err, nil)
		case <-time.After(deadAfter / 2):
			panic("Run does not return")
		}
	})
	t.Cleanup(stop)
	return stop
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// wantNews checks whether f wakes the callers of Changed.
func (n *testNode) wantNews(news bool, f func()) {
	n.t.Helper()
	synctest.Wait()
	changed := n.Changed()
	f()
	synctest.Wait()
	select {
	case <-changed:
		want(n.t, "news", true, news)
	default:
		want(n.t, "news", false, news)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// want compares the printed forms of two values.
func want(t *testing.T, what string, got, expected any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(expected) {
		t.Errorf("%s: got %v, want %v", what, got, expected)
	}
}

func wantText(t *testing.T, got any, phrase string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), phrase) {
		t.Errorf("got %v, want %q", got, phrase)
	}
}

func errOf[T any](_ T, err error) error { return err }
