package site

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/link"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/test/socketstest"
	"github.com/hanode/hanode/internal/test/sysfault"
)

func TestJoinRefusesAnUnsuitableToken(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		namesake := startSite(t, "paris", "b", 3)
		for token, phrase := range map[string]string{
			pki.ArbiterTokenPrefix: "an arbiter token",
			paris.token(""):        "not a site token",
			lyon.token("paris"):    "own cluster",
			paris.token("lyon"):    "already linked with paris",
			namesake.token("nice"): "issued for site nice",
		} {
			wantText(t, lyon.join(token), phrase)
		}
		wantText(t, lyon.join(namesake.token("lyon")), "a different cluster named paris")
		want(t, "connections", lyon.Visit("paris").Connected, "[a]")
	})
}

func TestAJoinThatCannotBeStoredOrStartedFails(t *testing.T) {
	withSites(t, func(t *testing.T, paris, lyon *testNode) {
		for _, call := range []string{"^mkdir", "^read .*" + identFile} {
			token := paris.token("lyon")
			wantText(t, sysfault.Fail(t, call, func() error { return lyon.join(token) }), sysfault.Err.Error())
			must(t, paris.Remove(t.Context(), "lyon", "x", "root", ""))
		}
		lyon.stopLink()
		wantText(t, lyon.join(paris.token("lyon")), "not running")
		want(t, "links", lyon.Visits(), "[]")
		want(t, "call", lyon.Call(t.Context(), "paris", "", callGuests, nil, nil), ErrUnreached)
	})
}

func TestAFailedInvitationIsRepeatedAfterAPause(t *testing.T) {
	for _, kind := range []string{callUninvited, callInvite} {
		withSites(t, func(t *testing.T, paris, lyon *testNode) {
			var attempts atomic.Int32
			Answer(paris.Sites, kind, func(context.Context, Caller, any) (any, error) {
				if attempts.Add(1) > 10 {
					panic("the invitation is repeated without a pause")
				}
				return nil, errNoQuorum
			})
			must(t, lyon.join(paris.token("lyon")))
			want(t, "unlinked nodes", lyon.unlinked("paris"), "[a]")
			want(t, "attempts", attempts.Load(), 1)
			paris.answerLinks()
			want(t, "unlinked nodes", lyon.unlinked("paris"), "[]")
		})
	}
}

// registerB adds a second node of paris, and returns a function that keeps it connected for a minute.
func (n *testNode) registerB() (connect func()) {
	id := cluster.NodeID{9}
	token := valueOf(pki.ParseToken(n.token("paris")))
	hash := pki.HashSecret(token.Secret[:])
	n.apply(state.Command{GuestSet: &state.GuestSet{Guest: state.Guest{ID: id, Name: "b", Site: "paris"}, TokenHash: hash[:]}})
	return func() {
		for range 60 {
			n.noteHeard(id)
			pass(time.Second)
		}
	}
}

// A site that was restored from a snapshot refuses the certificate of a node that was rebuilt since then.
func TestARefusedNodeKeepsItsEvidenceOfARollback(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		connectB, v := lyon.registerB(), paris.visitAt("lyon")
		v.end()
		<-v.done
		v.mu.Lock()
		v.out = true
		v.mu.Unlock()
		connectB()
		want(t, "a was registered again before it noticed the rollback", paris.visitAt("lyon") != v, false)

		v.mu.Lock()
		v.rollback.Services = []string{"db"}
		v.mu.Unlock()
		must(t, lyon.Remove(t.Context(), "paris", "a", "root", ""))
		connectB()
		want(t, "the protection of db", paris.RolledBack("db"), "lyon")

		must(t, paris.AcceptRollback("db"))
		connectB()
		want(t, "connections", paris.Visit("lyon").Connected, "[x]")
	})
}

func TestANodeWithoutItsCertificateIsLinkedAgain(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		idOfA := func() cluster.NodeID { return lyon.m.Snapshot().State().GuestByName("a").ID }
		old := idOfA()
		// a keeps answering lyon's calls, like a new member with that name.
		loseCertificate := func() {
			paris.joining.Lock()
			defer paris.joining.Unlock()
			must(t, paris.endVisit(paris.visitAt("lyon")))
		}
		loseCertificate()
		pass(time.Minute)
		want(t, "the only node of paris", idOfA(), old)

		connectB := lyon.registerB()
		connectB()
		want(t, "a has a new identity", idOfA() != old, true)
		want(t, "connections", paris.Visit("lyon").Connected, "[x]")

		// A node that cannot store its certificate must not use up the member numbers.
		paris.cfg.Dir = "/dev/null/sites"
		loseCertificate()
		connectB()
		want(t, "registrations", lyon.m.Snapshot().State().LastGuest, 4)
	})
}

func TestRemovingASiteEndsTheLinkAtBothSites(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		must(t, lyon.Remove(t.Context(), "paris", "", "root", ""))
		pass(time.Second)
		for other, n := range map[string]*testNode{"lyon": paris, "paris": lyon} {
			want(t, "links", n.Visits(), "[]")
			want(t, "remote nodes", n.GuestsFrom(other), "[]")
			want(t, "files", valueOf(os.ReadDir(n.cfg.Dir)), "[]")
		}
		_, open := socketstest.Dialed()
		want(t, "open connections", open, 0)
	})
}

func TestASiteThatMissedItsRemovalNoticesItAndCanJoinAgain(t *testing.T) {
	withLink(t, func(t *testing.T, paris, lyon *testNode) {
		paris.fakeCommits(errNoQuorum)
		lyon.fakeCommits(errNoQuorum)
		wantText(t, lyon.Call(t.Context(), "paris", "", callRemove, "root", nil), "no quorum")
		for _, node := range []string{"", "x"} {
			want(t, "removal", paris.Remove(t.Context(), "lyon", node, "root", ""), errNoQuorum)
		}
		must(t, paris.Remove(t.Context(), "lyon", "y", "root", ""))
		want(t, "connections", paris.Visit("lyon").Connected, "[x]")

		paris.instead.Store(nil)
		lyon.wantNews(true, func() { must(t, paris.Remove(t.Context(), "lyon", "", "root", "")) })
		wantText(t, lyon.Visit("paris").Why, "no longer registered")
		pass(aliveEvery)
		want(t, "removed", lyon.Visit("paris").Out, true)
		must(t, lyon.join(paris.token("lyon")))
		pass(aliveEvery)
		want(t, "connections", lyon.Visit("paris").Connected, "[a]")
	})
}

func TestChangesOfAStoredLinkReportDiskErrors(t *testing.T) {
	withHost(t, func(t *testing.T, n *testNode, _ link.Peer) {
		_, id := remoteIdentity()
		var v *visit
		restore := func(mutual bool) {
			v = &visit{Guest: valueOf(Open(storedLink(t, id))), end: func() {}, done: make(chan struct{})}
			close(v.done)
			v.id.Mutual, n.guests["lyon"] = mutual, v
		}
		makeMutual := func() error { return n.makeMutual(t.Context(), v) }
		remove := func() error { return n.Remove(t.Context(), "lyon", "", "root", "") }
		restore(false)
		wantText(t, sysfault.Fail(t, "^rename", makeMutual), sysfault.Err.Error())
		for _, end := range []func() error{remove, makeMutual} {
			restore(true)
			n.wantNews(true, func() { wantText(t, sysfault.Fail(t, "^unlink", end), sysfault.Err.Error()) })
		}
	})
}

func TestLinksAreAnnouncedAndListedByClusterID(t *testing.T) {
	withHost(t, func(t *testing.T, n *testNode, _ link.Peer) {
		_, id := remoteIdentity()
		for i := range 8 {
			dir := storedLink(t, id).Dir
			must(t, write(filepath.Join(dir, identFile), ident{ClusterID: fmt.Sprint(8 - i), Site: fmt.Sprint(i)}))
			n.wantNews(true, func() { must(t, n.begin(dir)) })
		}
		want(t, "links", len(n.Visits()), 8)
		for i, v := range n.Visits() {
			want(t, "cluster", v.ClusterID, i+1)
		}
	})
}
