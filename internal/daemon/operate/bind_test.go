package operate

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestEveryOperationHasAHandler(t *testing.T) {
	b := new(Backend)
	b.handlers = b.bind()
	for _, op := range api.Operations() {
		if !op.HandledBy(b) {
			t.Errorf("the operation %q has no handler; add it to bind.go", op.Name)
		}
	}
}
