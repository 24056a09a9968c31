package ui

import (
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestAReplicaIsIdenticalOnlyIfEveryFileWasCompared(t *testing.T) {
	for _, c := range []struct {
		replica        api.VerifiedCopy
		result, advice string
	}{
		{api.VerifiedCopy{Image: true}, "identical to the active node", ""},
		{api.VerifiedCopy{Undecided: 2}, "2 files not compared, no differences in the rest", "retry when the load is lower"},
		{api.VerifiedCopy{Undecided: 1, More: 3}, "3 differences, 1 file not compared", "retry when the load is lower"},
		{api.VerifiedCopy{Undecided: 1, Image: true}, "volume not verified, 1 file not compared", "while the service is idle"},
	} {
		var b strings.Builder
		Volume(&b, &api.VolumeAnswer{Verified: []api.VerifiedCopy{c.replica}}, opts())
		first, rest, _ := strings.Cut(b.String(), "\n")
		if !strings.HasSuffix(first, ": "+c.result) || !strings.Contains(strings.Join(strings.Fields(rest), " "), c.advice) {
			t.Errorf("%+v:\n%s", c.replica, b.String())
		}
	}
}
