package site

import (
	"errors"
	"strings"
	"testing"
)

func TestAMiscopiedSiteTokenNamesSiteInvite(t *testing.T) {
	for _, token := range []string{"", "hn1-AAAA", strings.Repeat("x", 100_000)} {
		var r *Refused
		if _, err := readInvitation(token, "lyon"); !errors.As(err, &r) || strings.Contains(r.Why+r.Do, "token create") || !strings.Contains(r.Do, "hanode site invite lyon") {
			t.Errorf("%.20q: %+v", token, r)
		}
	}
}
