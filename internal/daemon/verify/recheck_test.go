package verify

import (
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestTheLimitOnAlarmsHidesNoUnprotectedService(t *testing.T) {
	full, f := make([]api.VerifyFinding, maxOpen), api.VerifyFinding{Service: "db", Member: "b", BlocksMove: true}
	if !hasRoom(full, f) || hasRoom(append(full, f), f) || hasRoom(full, api.VerifyFinding{Service: "db"}) {
		t.Error("beyond the limit, exactly the first failure that ends protection must be kept")
	}
}
