package member

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
)

func TestAllMembersMoveAndAnOldSnapshotDoesNotBringOldAddressesBack(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a, b, w := trio(t)
		all := []*host{a, b, w}
		for _, h := range all {
			eventually(t, h.name+" remembers both others", func() bool { return len((&Dir{Path: h.dir}).Peers()) == 2 })
		}
		snapshot := Ask(a.m, func(c *decide.Core) []byte { return c.State().Snapshot() })
		_, port, _ := net.SplitHostPort(a.m.ident.Advertise[0])
		to := map[string]membership.Location{
			"a": {Addrs: []string{"127.0.8.1:" + port}},
			"b": {Addrs: []string{"127.0.8.2:" + port, "127.0.8.12:" + port}, ReachedAt: []string{"", "127.0.8.22:" + port}},
			"w": {Addrs: []string{"127.0.8.3:" + port}},
		}
		readdress := func(h *host) error {
			return WhileStopped(h.dir, func(d *Dir) error { _, err := d.Readdress(to); return err })
		}
		if err := readdress(a); !errors.Is(err, ErrDaemonRuns) {
			t.Fatalf("while the daemon runs: %v", err)
		}
		for _, h := range all {
			h.stop()
		}
		for _, h := range all {
			if err := readdress(h); err != nil {
				t.Fatal(err)
			}
			h.start()
		}
		for _, h := range all {
			eventually(t, h.name+" has no pending move", func() bool {
				_, err := os.Stat(filepath.Join(h.dir, movesFile))
				return errors.Is(err, os.ErrNotExist)
			})
			if got := Ask(h.m, func(c *decide.Core) membership.Location { return membership.LocationOf(c.State().MemberByName(h.name)) }); !got.Equal(to[h.name]) {
				t.Errorf("the log has %s at %v, want %v", h.name, got, to[h.name])
			}
		}
		for _, h := range all {
			h.stop()
		}

		a.start()
		if err := (machine{a.m.loop}).Restore(snapshot); err != nil { // as Raft does at a start
			t.Fatal(err)
		}
		if peers := a.m.Mesh().Peers(); len(peers) != 2 || slices.ContainsFunc(peers, func(p link.Peer) bool { return p.Addrs[0].String() != to[p.Name].Addrs[0] }) {
			t.Errorf("after a snapshot from before the move, a looks for %v", peers)
		}
		a.stop()
		for _, h := range all {
			h.start()
		}
		for _, h := range all {
			eventually(t, h.name+" is admitted after a restart", h.joined)
		}
	})
}

func TestWrongAddressesNameTheirFlag(t *testing.T) {
	for want, args := range map[string][][]string{
		"--advertise: 192.0.2.1 is not an address of this machine": {{"192.0.2.1"}, nil},
		"--link: 192.0.2.1 is not an address of this machine":      {{"127.0.0.1", "192.0.2.1"}, nil},
		`--reached-at "example.org"`:                               {{"127.0.0.1"}, {"example.org"}},
		"--reached-at 0.0.0.0":                                     {{"127.0.0.1"}, {"0.0.0.0"}},
		"--reached-at 2001:db8::1 and":                             {{"127.0.0.1"}, {"2001:db8::1"}},
		"--reached-at was specified 2 times":                       {{"127.0.0.1"}, {"192.0.2.1", "192.0.2.2"}},
	} {
		if _, err := arguments("a", args[0][0], args[0][1:], args[1]); !errors.As(err, new(Misuse)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", args, err, want)
		}
	}
}
