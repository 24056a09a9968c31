package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestTheCommandThatAPlanSuggestsKeepsItsFlags(t *testing.T) {
	w := newWorld(t)
	w.want(0, "next:  hanode leave --wipe --force\n", "", "leave", "--wipe", "--force", "--dry-run")
	w.want(0, "next:  hanode pause db --for 1h0m0s\n", "", "pause", "db", "--dry-run") // it has no --base
	w.want(0, "next:  hanode member drain a --allow-down --base ", "", "drain", "a", "--allow-down", "--dry-run")
	w.want(0, "next:  hanode member set b --advertise 10.0.0.22 --link '' --base ", "", "member", "set", "b", "--advertise", "10.0.0.22", "--link", "", "--dry-run")
}

// upgraded is a daemon that is at the highest feature level.
type upgraded struct{ *apitest.Fake }

func (u upgraded) Handlers() api.Handlers {
	h := u.Fake.Handlers()
	api.OpUpgradeFinish.Bind(h, u.UpgradeFinish)
	return h
}

func (upgraded) UpgradeFinish(context.Context, api.UpgradeRequest, api.Progress) (*api.Outcome, error) {
	return &api.Outcome{Text: "the cluster is already at feature level 5"}, nil
}

func TestADryRunWithNothingToDoSucceeds(t *testing.T) {
	w := newWorld(t)
	var out, errOut bytes.Buffer
	e := w.env(nil, &out, &errOut)
	e.dial = func(string) (api.Backend, func()) { return upgraded{w.Fake}, func() {} }
	status := run(t.Context(), e, []string{"upgrade", "finish", "--dry-run"})
	if status != 0 || !strings.Contains(out.String(), "nothing to do: the cluster is already") || strings.Contains(out.String(), "next:") {
		t.Errorf("exit %d\n%s%s", status, &out, &errOut)
	}
}

func TestRemoveTakesAListOfServices(t *testing.T) {
	w := newWorld(t)
	file := filepath.Join(w.dir, "ha.hcl")
	if err := os.WriteFile(file, []byte("# empty\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	w.want(0, "hanode apply --remove x --remove db ", "", "apply", "--remove", "x,db", "--dry-run", file)
}

func TestServiceListShowsTheServices(t *testing.T) {
	newWorld(t).want(0, "db", "", "service", "list")
}
