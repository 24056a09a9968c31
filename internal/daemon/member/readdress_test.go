package member

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/daemon/membership"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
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

func TestAnInvalidReaddressRecordsNothing(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b", "w")
		a.stop()
		readdress := func(name string, to membership.Location) error {
			return WhileStopped(a.dir, func(d *Dir) error { return errOf(d.Readdress(map[string]membership.Location{name: to})) })
		}
		file := filepath.Join(a.dir, movesFile)
		wantFailure(t, readdress("x", at(9)), "no record of a member named x")
		wantFailure(t, readdress("b", at(3)), "b and w would both have the address")
		wantFailure(t, sysfault.Fail(t, "^rename", func() error { return readdress("b", at(9)) }), "cannot write")
		expect(t, "a move is pending", exists(file), false)
		must(t, readdress("b", membership.Location{Addrs: at(3).Addrs, ReachedAt: at(20).Addrs})) // behind another NAT

		for _, text := range []string{"junk", `[{}]`, `[{"to":{"addrs":["db01"]}}]`} {
			must(t, os.WriteFile(file, []byte(text), 0o600))
			wantFailure(t, readdress("b", at(9)), "run the readdress command again")
			wantFailure(t, ReadIdentity(a.dir, new(Identity)), "run the readdress command again")
		}
		must(t, os.Remove(a.dir+"/identity.json"))
		wantFailure(t, readdress("b", at(9)), "not a state directory")
		wantFailure(t, errOf(a.m.Dir().Readdress(nil)), "not a state directory")
	})
}

func TestAPendingMoveIsForgottenOnlyWhenItIsObsolete(t *testing.T) {
	socketstest.Run(t, func(t *testing.T) {
		a := idle(t).listed("b").admitted()
		b := cluster.NodeID{2}.String()
		pending := func(move Move) func() error {
			must(t, writeMoves(a.dir, []Move{move}))
			a.m.moves.Store(&[]Move{move})
			return func() error { return a.m.settle(t.Context(), move) }
		}
		for _, move := range []Move{{Name: "invalid"}, {Name: "unknown", ID: cluster.NodeID{9}.String()},
			{Name: "committed", ID: b, From: at(8), To: at(2)}, {Name: "superseded", ID: b, From: at(8), To: at(9)}} {
			settle := pending(move)
			expect(t, move.Name+" with a failing disk", sysfault.Is(sysfault.Fail(t, "^unlink", settle)), true)
			must(t, settle())
			expect(t, "pending after "+move.Name, *a.m.moves.Load(), "[]")
		}
		must(t, pending(Move{ID: b, From: at(2), To: at(9)})())
		expect(t, "pending while b has not committed its move", len(*a.m.moves.Load()), 1)
		wantFailure(t, sysfault.Fail(t, "^open .*identity.json", pending(Move{ID: b, To: at(2)})), "cannot read")

		pending(Move{ID: a.m.ident.NodeID, From: a.m.Location(), To: at(9)})
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
		defer cancel()
		must(t, a.m.settleMoves(ctx))
		expect(t, "warnings without a quorum", a.logged("is not yet recorded"), 1)
		a.stop()
		expect(t, "after the stop", pending(Move{})(), errStopped)
	})
}

func TestAMemberIsUnreachableIfItCanBindNoAddress(t *testing.T) {
	m := &Member{ident: Identity{Advertise: at(1).Addrs}}
	expect(t, "with the address", m.Unreachable(), "[]")
	must(t, sysfault.FailWith(t, "^bind", syscall.EADDRNOTAVAIL, func() error {
		expect(t, "without the address", m.Unreachable(), "[127.0.7.1]")
		wantFailure(t, errOf(arguments("a", "127.0.7.1", nil, nil)), "Available addresses: none except loopback")
		return nil
	}))
	expect(t, "loopback is suggested", slices.Contains(ownAddresses(), "127.0.0.1"), false)
}
