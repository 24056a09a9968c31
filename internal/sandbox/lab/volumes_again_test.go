package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
)

// modes are those in which the nodes serve the ledger's volume.
func (s *store) modes() map[string]string {
	s.Helper()
	out, err := s.command(s.ctx, s.active, "volume", "status", ledgerName, "--json")
	s.must(err)
	var st struct {
		Nodes []struct {
			Node    string `json:"node"`
			Volumes []struct {
				Mode string `json:"mode"`
			} `json:"volumes"`
		} `json:"nodes"`
	}
	s.must(json.Unmarshal(out, &st))
	modes := map[string]string{}
	for _, n := range st.Nodes {
		if len(n.Volumes) > 0 {
			modes[n.Node] = n.Volumes[0].Mode
		}
	}
	return modes
}

// figures is what a node answers Prometheus.
func (s *store) figures(node string) string {
	s.Helper()
	dir, err := os.Open(s.dataDir(node))
	s.must(err)
	defer dir.Close()
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d/hanode.sock", dir.Fd())) // its own path may be longer than a socket's may be
	}}}
	res, err := hc.Get("http://hanode/metrics")
	s.must(err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	s.must(err)
	return string(b)
}

// A change of a volume's mode interrupts nothing: it counts when the service is next granted to a node. And a service that was removed with its files begins anew.
func TestAVolumeChangesItsModeAndIsMadeAnew(t *testing.T) {
	l := &ledger{mode: "sync", fsync: true}
	s := openStore(t, l)
	old, standby := s.active, otherNode(s.active)
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	epoch := func() uint64 {
		st, err := s.status(s.ctx, s.active)
		s.must(err)
		return st.service(ledgerName).Epoch
	}
	before, at := epoch(), probe.Now()
	l.mode = "sync-on-fsync"
	s.must(s.apply(s.ctx))
	s.until("the standby is ready to serve in the new mode", 30*time.Second, func() bool { return s.modes()[standby] == "sync-on-fsync" })
	s.entered(50)
	s.check(s.modes()[old] == "sync" && epoch() == before, "the active serves in mode %s and epoch %d, it was epoch %d", s.modes()[old], epoch(), before)
	s.tell(at)
	s.until("the figures tell of the copies and of the writers", 30*time.Second, func() bool {
		text := s.figures(old)
		for _, want := range []string{`hanode_volume_in_sync{member="` + old + `",service="` + ledgerName + `"} 1`, `hanode_volume_lag_seconds{member="` + standby + `"`, `hanode_volume_ack_seconds_bucket{`,
			`hanode_volume_written_bytes_total{`} {
			if !strings.Contains(text, want) {
				return false
			}
		}
		out, err := s.command(s.ctx, old, "volume", "status", ledgerName, "--json")
		s.must(err)
		return regexp.MustCompile(`"rate_operations":\s*[1-9]`).Match(out) && !strings.Contains(text, `hanode_volume_ack_seconds_count{service="`+ledgerName+`",volume="data"} 0`)
	})
	s.must(s.await(s.ctx, ledgerName, "protected", 60*time.Second))
	s.must(s.switchover(s.ctx, ledgerName, old, standby))
	s.whoIsActive()
	s.until("both serve in the new mode", 30*time.Second, func() bool { m := s.modes(); return m[old] == "sync-on-fsync" && m[standby] == "sync-on-fsync" })
	s.entered(50)
	s.kept()

	_, err := s.command(s.ctx, s.active, "service", "stop", ledgerName, "--yes")
	s.must(err)
	backing := map[string]string{nodeA: s.backing(nodeA), nodeB: s.backing(nodeB)}
	s.ledger = nil
	file := filepath.Join(s.host(s.active).Dir(), "without.hcl")
	s.must(os.WriteFile(file, []byte(s.spec()), 0o644))
	_, err = s.command(s.ctx, s.active, "apply", file, "--yes", "--remove", ledgerName)
	s.must(err)
	for _, node := range []string{nodeA, nodeB} {
		s.until("the volume server on "+node+" has ended", 30*time.Second, func() bool { _, err := s.shell(node, "! mountpoint -q %s", ledgerPath); return err == nil })
		s.must(os.RemoveAll(backing[node]))
	}
	s.ledger = l
	s.must(s.apply(s.ctx))
	s.again(t, "n")
	s.kept()
	s.alike()
}
