package main

import (
	"context"
	"testing"

	"github.com/hanode/hanode/internal/api"
)

func TestInitAndJoinCheckTheMachineFirst(t *testing.T) {
	w := newWorld(t)
	features := []api.Feature{{Name: "kernel", State: api.FeatureOK, Found: "Linux"}, {Name: "fuse", State: api.FeatureMissing, Found: "no device", Effect: "No volumes."}}
	made := 0
	w.seams.probe = func(context.Context) []api.Feature { return features }
	w.seams.initNode = func(context.Context, api.InitOptions, api.Progress) (*api.InitResult, error) {
		made++
		return &api.InitResult{}, nil
	}
	w.seams.joinNode = func(context.Context, api.JoinOptions, api.Progress) (*api.JoinResult, error) {
		made++
		return &api.JoinResult{}, nil
	}
	commands := [][]string{{"init", "--name", "a", "--advertise", "10.0.0.11"}, {"join", "--token", "x", "--name", "b", "--advertise", "10.0.0.12"}}
	for _, args := range commands {
		w.want(0, "cluster", "note: fuse: no device. No volumes.", args...)
		w.want(0, `"warnings":["fuse: no device. No volumes."]`, "", append(args, "--json")...)
	}
	w.want(0, "fuse             missing  no device", "", "node", "check")

	made = 0
	features = append(features, api.Feature{Name: "packet-gate", State: api.FeatureMissing, Required: true, Found: "nothing works", Do: "load nf_tables"})
	for _, args := range commands {
		w.want(3, "", "packet-gate: nothing works", args...)
	}
	if made > 0 {
		t.Error("a machine without a gate became a member")
	}
	w.want(3, "packet-gate", "load nf_tables", "node", "check")
}
