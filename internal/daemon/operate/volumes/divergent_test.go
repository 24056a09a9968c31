package volumes

import (
	"testing"

	"github.com/hanode/hanode/replication/resync"
)

func TestLostOperationsAreNotCountedAsKept(t *testing.T) {
	s := setOf(&resync.Summary{Set: resync.Set{Operations: 4, Lost: 73}}, "a")
	if s.Operations != 4 || s.LostOperations == nil || *s.LostOperations != 73 {
		t.Errorf("%+v", s)
	}
}
