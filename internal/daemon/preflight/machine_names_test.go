package preflight

import (
	"strings"
	"testing"
)

// The problem that shows these errors names the account itself.
func TestAnUnknownAccountIsNotNamedTwice(t *testing.T) {
	const name = "hanode-no-such-account"
	_, _, noUser := lookupUser(name)
	_, noGroup := lookupGroup(name)
	for _, err := range []error{noUser, noGroup} {
		if err == nil || strings.Contains(err.Error(), name) {
			t.Errorf("got %v", err)
		}
	}
}
