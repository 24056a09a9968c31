package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/member"
	"github.com/hanode/hanode/internal/daemon/membership"
)

// A person makes one node a guest. Each guest then invites those nodes of its host that are no
// guests of its own cluster yet. So the link spreads to all nodes of both sites, also to later ones.
const (
	callUninvited = "link-uninvited" // does the asked node lack a certificate from the caller's site?
	callUnlinked  = "link-unlinked"  // has it never had one, or deleted it?
	callInvite    = "link-invite"
	callGuests    = "link-guests" // which nodes of the caller's site have come as guests?
	callRemove    = "link-remove"
	callRenew     = "link-renew"
	callFresh     = "link-fresh"
)

// inviteAgain is the pause after a failed invitation. Each attempt leaves a decision in the log.
const inviteAgain = 5 * time.Second

func (s *Sites) answerLinks() {
	Answer(s, callFresh, s.freshTold)
	Answer(s, callRenew, func(ctx context.Context, from Caller, request []byte) ([]byte, error) {
		return s.m.RenewGuest(ctx, from.peer, request)
	})
	Answer(s, callUninvited, func(_ context.Context, from Caller, _ any) (bool, error) {
		s.joining.Lock()
		defer s.joining.Unlock()
		v := s.Visit(from.Site)
		return v.Site == "" || v.Out && len(v.RolledBack) == 0, nil // a new registration would end the protection from a rollback
	})
	Answer(s, callUnlinked, func(_ context.Context, from Caller, _ any) (bool, error) {
		s.joining.Lock()
		defer s.joining.Unlock()
		return s.visitAt(from.Site) == nil, nil
	})
	Answer(s, callInvite, func(ctx context.Context, _ Caller, token string) (string, error) { return s.Join(ctx, token) })
	Answer(s, callGuests, func(_ context.Context, from Caller, _ any) ([]string, error) { return s.arrived(from.Site), nil })
	Answer(s, callRemove, func(ctx context.Context, from Caller, who string) (any, error) {
		return nil, s.dismiss(ctx, from.Site, "", who+" at "+from.Site, "")
	})
}

// readInvitation reads the token with which another site has invited the site called own.
func readInvitation(token, own string) (pki.Token, error) {
	invite := "create a token at the other site: hanode site invite " + own
	t, err := pki.ParseToken(token)
	switch {
	case errors.Is(err, pki.ErrMiscopiedToken):
		return t, &Refused{"the site token is incomplete or damaged", "copy the entire line that hanode site invite printed, or " + invite}
	case err != nil:
		return t, &Refused{err.Error(), invite}
	case t.Role != cluster.RoleGuest:
		return t, &Refused{fmt.Sprintf("this is a join token for a %s, not a site token", pki.RoleWord(t.Role)), invite}
	}
	return t, nil
}

// LinkedError refuses a join because a link with a site of that name exists.
type LinkedError struct {
	Site         string
	OtherCluster bool // the link is not with the cluster that made the token
}

func (e *LinkedError) Error() string {
	if e.OtherCluster {
		return "this site is linked with a different cluster named " + e.Site
	}
	return "this site is already linked with " + e.Site
}

// Join makes this node a guest of the cluster that a token names, and returns the name of its site.
func (s *Sites) Join(ctx context.Context, token string) (site string, err error) {
	t, err := readInvitation(token, s.Own())
	switch {
	case err != nil:
		return "", err
	case t.ClusterID == s.m.Dir().Identity.ClusterID:
		return "", &Refused{"this token was created by this node's own cluster", "use it on a node at the other site"}
	}
	s.joining.Lock()
	defer s.joining.Unlock()
	for _, v := range s.Visits() {
		if v.ClusterID == t.ClusterID && !v.Out {
			return "", &LinkedError{Site: v.Site}
		}
	}
	id, h, err := s.m.JoinAsGuest(ctx, t)
	if err != nil {
		return "", err
	}
	old := s.visitAt(h.Site)
	if old != nil && old.id.ClusterID != t.ClusterID {
		return "", &LinkedError{Site: h.Site, OtherCluster: true}
	}
	dir := filepath.Join(s.cfg.Dir, t.ClusterID)
	if err := cmp.Or(s.endVisit(old), create(dir, id, h)); err != nil {
		return "", err
	}
	return h.Site, s.begin(dir)
}

// endVisit forgets a host. The caller holds s.joining.
func (s *Sites) endVisit(v *visit) error {
	if v == nil || s.visitAt(v.id.Site) != v {
		return nil
	}
	v.end()
	<-v.done
	s.mu.Lock()
	delete(s.guests, v.id.Site)
	s.mu.Unlock()
	s.changed.wake()
	return os.RemoveAll(v.cfg.Dir)
}

// GuestsFrom are the nodes of a site that are guests here.
func (s *Sites) GuestsFrom(site string) []state.Guest {
	return member.Ask(s.m, func(c *decide.Core) []state.Guest {
		return slices.DeleteFunc(slices.Clone(c.State().Guests), func(g state.Guest) bool { return g.Site != site })
	})
}

// arrived names the guests from a site that have connected at least once.
func (s *Sites) arrived(site string) (names []string) {
	for _, g := range s.GuestsFrom(site) {
		if g.Inc != 0 {
			names = append(names, g.Name)
		}
	}
	return names
}

// AwaitLinked waits until every node of each site is a guest of the other, or until ctx ends.
// It names the nodes that are not.
func (s *Sites) AwaitLinked(ctx context.Context, site string) (missing []string) {
	var there []string
	for {
		_ = s.Call(ctx, site, "", callGuests, nil, &there) // without an answer they stay missing
		linked := append(s.arrived(site), there...)
		own := member.Ask(s.m, func(c *decide.Core) []Node { return member.HostNodes(c.State()) })
		missing = nil
		for _, n := range append(own, s.Visit(site).Told.Nodes...) {
			if !slices.Contains(linked, n.Name) {
				missing = append(missing, n.Name)
			}
		}
		if len(missing) == 0 || !pause(ctx, 100*time.Millisecond) {
			return missing
		}
	}
}

// keepMutual invites the nodes of a host, and ends the visit when the own log has ended the link.
func (s *Sites) keepMutual(ctx context.Context, v *visit) {
	for wait := inviteAgain; ; {
		changed := s.Changed()
		if err := s.makeMutual(ctx, v); err == nil {
			wait = inviteAgain
		} else if ctx.Err() == nil {
			s.log.Warn("the link with the other site is incomplete", "site", v.id.Site, "err", err, "again", wait)
			changed, wait = nil, min(2*wait, 10*time.Minute)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(wait / 2):
		}
	}
}

func (s *Sites) makeMutual(ctx context.Context, v *visit) error {
	joined := func() bool { return member.Ask(s.m, (*decide.Core).Joined) }
	if !joined() { // the log is still being read
		return nil
	}
	guests := s.GuestsFrom(v.id.Site)
	switch {
	case len(guests) == 0 && v.id.Mutual:
		if !joined() { // the member has ended, and answers nothing
			return nil
		}
		s.joining.Lock()
		defer s.joining.Unlock()
		return s.endVisit(v)
	case len(guests) > 0 && !v.id.Mutual:
		v.id.Mutual = true
		if err := write(filepath.Join(v.cfg.Dir, identFile), v.id); err != nil {
			return err
		}
	}
	var all errgroup.Group
	for _, node := range v.state().Connected {
		var known *state.Guest
		if at := slices.IndexFunc(guests, func(g state.Guest) bool { return g.Name == node }); at >= 0 {
			known = &guests[at]
		}
		if known == nil || s.mayBeReplaced(known, guests) {
			all.Go(func() error { return s.invite(ctx, v, node, known) })
		}
	}
	return all.Wait()
}

// mayBeReplaced reports whether a remote node that answers calls no longer connects to this site, as after "member replace".
//
// Each new registration uses up a member number, so a node that has never connected is not registered again.
// Another node of its site must be connected, because removing all of them would end the link.
func (s *Sites) mayBeReplaced(g *state.Guest, ofItsSite []state.Guest) bool {
	connected := func(g state.Guest) bool { return time.Since(s.Heard(g.ID)) < deadAfter }
	return g.Inc != 0 && !connected(*g) && slices.ContainsFunc(ofItsSite, connected)
}

// invite registers a node of the other site, unless it has a certificate from this one. It first removes the previous node of that name, if any.
func (s *Sites) invite(ctx context.Context, v *visit, node string, previous *state.Guest) error {
	ctx, cancel := context.WithTimeout(ctx, defaultCall)
	defer cancel()
	var uninvited bool
	if previous != nil {
		// A node whose certificate is merely unknown here may be evidence that this site was rolled back. Older versions lack this call.
		if v.call(ctx, node, callUnlinked, nil, &uninvited) != nil || !uninvited {
			return nil
		}
	} else if err := v.call(ctx, node, callUninvited, nil, &uninvited); err != nil || !uninvited {
		return err
	}
	if v.id.Mutual && len(s.GuestsFrom(v.id.Site)) == 0 { // the link was ended meanwhile
		return nil
	}
	if previous != nil {
		if err := s.removeGuest(ctx, *previous, "policy", "a new node has its name"); err != nil {
			return fmt.Errorf("cannot replace %s: %w", node, err)
		}
	}
	t, _, err := s.m.MakeToken(ctx, membership.Invitation{Role: cluster.RoleGuest, Site: v.id.Site, Name: node, TTL: 10 * time.Minute, Who: "policy"})
	if err == nil {
		err = v.call(ctx, node, callInvite, t.String(), nil)
	}
	if err != nil {
		return fmt.Errorf("cannot invite %s: %w", node, err)
	}
	return nil
}

// Remove takes one guest out. With node "" it ends the link, at the other site too if that answers.
func (s *Sites) Remove(ctx context.Context, site, node, who, reason string) error {
	if node != "" {
		return s.dismiss(ctx, site, node, who, reason)
	}
	telling, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_ = s.Call(telling, site, "", callRemove, who, nil) // a site that is not told sees the state "removed"
	if err := s.dismiss(ctx, site, "", who, reason); err != nil {
		return err
	}
	s.joining.Lock()
	defer s.joining.Unlock()
	return s.endVisit(s.visitAt(site))
}

func (s *Sites) dismiss(ctx context.Context, site, node, who, reason string) error {
	for _, g := range s.GuestsFrom(site) {
		if node != "" && g.Name != node {
			continue
		}
		if err := s.removeGuest(ctx, g, who, reason); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sites) removeGuest(ctx context.Context, g state.Guest, who, reason string) error {
	// The log refuses this only if the guest is gone already.
	_, err := s.commit(ctx, &state.Command{Who: who, Reason: reason, GuestSet: &state.GuestSet{Guest: state.Guest{ID: g.ID}, Remove: true},
		Decision: &state.Decision{Kind: "site", OrderedBy: who, Reason: reason, Outcome: "done", Sentence: fmt.Sprintf("remote node %s of site %s was removed by %s", g.Name, g.Site, who)}})
	return err
}
