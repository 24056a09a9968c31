package main

import (
	"context"
	"strings"

	"github.com/hanode/hanode/internal/api"
)

// askVolume sends a volume request. For divergent list and diff it collects the pages that the output needs.
func askVolume(ctx context.Context, e *env, b api.Backend, r api.VolumeRequest) (*api.VolumeAnswer, error) {
	ask := func(ctx context.Context, r api.VolumeRequest) (*api.VolumeAnswer, error) {
		return api.CallVolume(ctx, b, r, e.Progress())
	}
	switch {
	case r.Action == api.VolumeDiff, r.Action == api.VolumeDivergent && e.JSON:
		return api.CollectSets(ctx, r, 0, ask)
	case r.Action == api.VolumeDivergent:
		r.Page = &api.SetPage{} // the table shows only totals
	}
	return ask(ctx, r)
}

// incompleteList returns an error if the divergent sets of some nodes are missing from the answer.
func incompleteList(a *api.VolumeAnswer) error {
	if len(a.UnknownNodes) == 0 {
		return nil
	}
	return &api.Error{Code: api.CodeFailed, What: "the list is incomplete", Why: "the divergent sets on " + strings.Join(a.UnknownNodes, ", ") + " could not be read",
		Do: "check those nodes with hanode status, or list one node with --node"}
}
