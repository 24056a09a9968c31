package sites

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/site"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/tickets"
)

// parisWith is the site paris, which has a quorum and shares some services with lyon.
type parisWith struct {
	snapshot.Source
	committer
	otherSites
	ticketHolder
	shared []snapshot.Shared
}

func (p parisWith) Shared() []snapshot.Shared                { return slices.Clone(p.shared) }
func (parisWith) CheckBase(context.Context, api.Order) error { return nil }
func (parisWith) NoQuorum() error                            { return nil }
func (parisWith) Own() string                                { return "paris" }
func (parisWith) Visit(string) site.Visit                    { return site.Visit{} }
func (parisWith) Standing(string) tickets.Standing           { return tickets.Standing{} }

// shopAtParis returns the handlers of a site that owns a group with db and web.
func shopAtParis(stateOfWeb string) *Handlers {
	var p parisWith
	members := []string{"db", "web"}
	for i, state := range []string{api.SiteHere, stateOfWeb} {
		p.shared = append(p.shared, snapshot.Shared{Peer: "lyon", SiteService: api.SiteService{Name: members[i],
			State: state, Holder: "paris", Other: "lyon", Group: "shop", GroupMembers: members, Lock: new(api.SiteLock)}})
	}
	return New(Deps{Self: "a", Cluster: p, Commits: p, Sites: p, Tickets: p})
}

func TestTheSpecOfAServiceIsConfirmedOnlyToItsOtherSite(t *testing.T) {
	for from, service := range map[string]string{"lyon": "mail", "nice": "db"} {
		_, err := shopAtParis(api.SiteHere).expect(t.Context(), site.Caller{Site: from}, site.Block{Service: service})
		var refused *site.Refused
		if !errors.As(err, &refused) || !strings.Contains(refused.Why, "does not share the service "+service) {
			t.Errorf("%s asked about %s: got %v, want a refusal", from, service, err)
		}
	}
}

func TestAGroupIsAlreadyAtASiteOnlyIfNoMemberIsMoving(t *testing.T) {
	r := api.SiteMoveRequest{All: true, To: "paris"}
	out, err := shopAtParis(api.SiteMoving).SiteSwitchover(t.Context(), r, nil)
	if err == nil || !strings.Contains(api.AsError(err).Why, "already in progress") {
		t.Fatalf("while web is moving: got %+v, %v; want a refusal", out, err)
	}
	out, err = shopAtParis(api.SiteHere).SiteSwitchover(t.Context(), r, nil)
	if err != nil || out.Text != "group shop (db, web) is already at paris" {
		t.Errorf("while no member is moving: got %+v, %v", out, err)
	}
}
