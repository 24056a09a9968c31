package services

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/local"
	"github.com/hanode/hanode/internal/daemon/snapshot"
)

// rollingRestart is a cluster in which the service runs on b, c and d. The restart fails on c.
type rollingRestart struct {
	snapshot.Source
	local.Services
	peerDirectory
	t     *testing.T
	asked []string
	open  atomic.Int32 // connections
}

func (*rollingRestart) Detail(...string) *snapshot.Detail { return snapshot.Unavailable(nil) }
func (*rollingRestart) Service(string) local.Service      { return nil }
func (*rollingRestart) OtherNodes() []state.Member {
	return []state.Member{{Name: "b"}, {Name: "c"}, {Name: "d"}}
}

func (r *rollingRestart) Forward(m *state.Member) *api.Client {
	r.asked = append(r.asked, m.Name)
	body := `{"result": {}}`
	if m.Name == "c" {
		body = `{"error": {"code": "failed", "what": "db did not start"}}`
	}
	client, server := net.Pipe()
	r.t.Cleanup(func() { server.Close() })
	r.open.Add(1)
	go func() {
		defer r.open.Add(-1)
		for in := bufio.NewReader(server); ; {
			request, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, request.Body)
			fmt.Fprintf(server, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s\n", len(body)+1, body)
		}
	}()
	return api.Forward(m.Name, func(context.Context) (net.Conn, error) { return client, nil })
}

func TestARollingRestartStopsAtAFailureAndClosesItsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rollingRestart{t: t}
		b := &Handlers{Deps{Self: "a", Cluster: r, Local: r, Peers: r}}
		_, err := b.restartEverywhere(t.Context(), api.ServiceRequest{Service: "db", Action: api.ActionRestart}, nil)
		if err == nil || api.AsError(err).What != "db did not start" || !slices.Equal(r.asked, []string{"b", "c"}) {
			t.Errorf("got %v after asking %v, want the error of c after asking b and c", err, r.asked)
		}
		synctest.Wait()
		if n := r.open.Load(); n != 0 {
			t.Errorf("%d connections are still open", n)
		}
	})
}
