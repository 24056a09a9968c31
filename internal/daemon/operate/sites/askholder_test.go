package sites

import (
	"slices"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/snapshot"
	"github.com/hanode/hanode/internal/daemon/survey"
)

func TestNodesThatWouldIgnoreAcceptLossAreNamed(t *testing.T) {
	all := survey.Views{
		"a": {Site: "paris", Services: []api.SiteService{{Name: "db", Lock: &api.SiteLock{}}}},
		"b": {Site: "paris", Services: []api.SiteService{{Name: "db"}}},
		"e": {Site: "paris"}, // has not heard of the service
		"c": {Site: "lyon", Services: []api.SiteService{{Name: "db"}}},
	}
	if got := withoutAcceptLoss(all, &snapshot.Shared{SiteService: api.SiteService{Name: "db"}, Peer: "paris"}); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %v, want b", got)
	}
}
