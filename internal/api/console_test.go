package api_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// remote serves b to a remote operator of a role, and returns a client of it.
func remote(t *testing.T, b api.Backend, name, role string) *api.Client {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, err := api.NewServer(api.Config{Backend: b})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- s.ServeMembers(ctx, ln, func(context.Context, net.Conn) (api.Caller, error) {
			return api.Caller{Operator: name, Role: func() string { return role }}, nil
		})
	}()
	c := api.Remote(func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", ln.Addr().String())
	}, func(error) bool { return false })
	t.Cleanup(func() {
		c.Close()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestAConsoleNamesThePersonForWhomItAsks(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: root is a console")
	}
	f := apitest.New()
	c := client(t, serve(t, f))
	if _, err := api.OpSwitchover.Call(t.Context(), c.As("alice", "operate"), api.MoveRequest{Service: "db"}, nil); err != nil {
		t.Fatal(err)
	}
	if want := "switchover of db, a to b by alice (web)"; f.Orders[0] != want {
		t.Errorf("recorded %q, want %q", f.Orders[0], want)
	}
	for _, o := range []struct{ user, role, why string }{
		{"bob", "read", "requires the role operate, but bob (web) has the role read"}, {"bob", "boss", "expected one of read, operate, admin"}, {"bob (root)", "admin", "invalid user name"}, {strings.Repeat("b", 65), "admin", "invalid user name"},
	} {
		_, err := api.OpFailback.Call(t.Context(), c.As(o.user, o.role), api.MoveRequest{Service: "db"}, nil)
		if err == nil || !strings.Contains(err.Error(), o.why) {
			t.Errorf("%q as %s: %v, want %s", o.user, o.role, err, o.why)
		}
	}
	if len(f.Orders) != 1 {
		t.Errorf("obeyed: %q", f.Orders)
	}
}

func TestWhoHasAPassCanOnlyNameThemselvesAndHasNoMoreRightsByIt(t *testing.T) {
	f := apitest.New()
	c := remote(t, f, "alice", "operate")
	if _, err := api.OpSwitchover.Call(t.Context(), c.As("alice", "admin"), api.MoveRequest{Service: "db"}, nil); err != nil || f.Orders[0] != "switchover of db, a to b by alice (web)" {
		t.Errorf("%q, %v", f.Orders, err)
	}
	if _, err := api.OpForce.Call(t.Context(), c.As("alice", "admin"), api.ForceRequest{Service: "db", AcceptLoss: true}, nil); api.ExitStatus(err) != api.ExitRefused || !strings.Contains(err.Error(), "has the role operate") {
		t.Errorf("force with the role operate: %v", err)
	}
	if _, err := c.As("bob", "read").Status(t.Context(), api.StatusQuery{}); err == nil || !strings.Contains(err.Error(), "cannot act on behalf of bob") {
		t.Errorf("in the name of bob: %v", err)
	}
}

func TestWhoMayOnlyLookSeesHowTheCopiesAre(t *testing.T) {
	f := apitest.New()
	c := remote(t, f, "carol", "read")
	a, err := api.CallVolume(t.Context(), c, api.VolumeRequest{Action: api.VolumeStatus, Service: "db"}, nil)
	if err != nil || len(a.Nodes) != 2 {
		t.Fatalf("%+v, %v", a, err)
	}
	if _, err := api.CallVolume(t.Context(), c, api.VolumeRequest{Action: api.VolumeStatus, Service: "none"}, nil); api.AsError(err).Code != api.CodeNotFound {
		t.Errorf("of no service: %v", err)
	}
	if _, err := api.CallVolume(t.Context(), c, api.VolumeRequest{Action: api.VolumeResync, Service: "db"}, nil); api.AsError(err).Code != api.CodeDenied {
		t.Errorf("an order: %v", err)
	}
}

// An older daemon knows the volumes by POST only.
func TestTheCopiesAreAskedOfAnOlderDaemonAsItKnows(t *testing.T) {
	var asked []string
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hs := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.Method)
		if r.Method == http.MethodGet {
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte(`{"error":{"code":"not-found","what":"GET /v1/volume is not known here"}}`))
			return
		}
		_, _ = w.Write([]byte(`{"result":{"service":"db","nodes":[{"node":"a"}]}}` + "\n"))
	})}
	go func() { _ = hs.Serve(ln) }()
	defer hs.Close()
	c := api.Forward("old", func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", ln.Addr().String())
	})
	defer c.Close()
	a, err := api.CallVolume(t.Context(), c, api.VolumeRequest{Action: api.VolumeStatus, Service: "db"}, nil)
	if err != nil || len(a.Nodes) != 1 || !slices.Equal(asked, []string{"GET", "POST"}) {
		t.Errorf("%+v, %v, asked by %q", a, err, asked)
	}
}
