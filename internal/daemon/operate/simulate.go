package operate

import (
	"context"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
)

// simulationInput redacts the encoded state, which the server cannot inspect. It contains the errors of jobs and fence agents.
func (b *Backend) simulationInput(ctx context.Context, r api.SimulationRequest) (*api.SimulationInput, error) {
	out, err := b.Specs.SimulationInput(ctx, r)
	if err != nil {
		return nil, err
	}
	st, err := state.Restore(out.State)
	if err != nil {
		return nil, err
	}
	out.State = api.ForCaller(ctx, st).Snapshot()
	return out, nil
}
