package node

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

// Every order on a copy is in the log, with who gave it and why, also one that did not succeed.
func TestOrdersOnVolumesAreInTheLog(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	b := tr.a.operator
	dir := tr.dir + "/files"
	adopt := func() (*api.VolumeAnswer, error) {
		return api.OpVolume.Call(ctx, b, api.VolumeRequest{Order: api.Order{Who: "alice", Reason: "it is to survive"}, Action: api.VolumeAdopt, Service: "shop", Volume: "data", Dir: dir}, nil)
	}
	if _, err := adopt(); err == nil {
		t.Fatal("a directory that is not there was adopted")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	done, err := adopt()
	if err != nil {
		t.Fatal(err)
	}
	said := ""
	if err := api.OpEvents.Call(ctx, b, api.EventQuery{Service: "shop"}, func(e api.Event) error {
		said += e.Decision + " " + e.Severity + " " + e.Text + "\n"
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"the operation failed", done.Decision + " info " + dir + " on a becomes the volume shop/data, requested by alice: it is to survive"} {
		if done.Decision == "" || !strings.Contains(said, want) {
			t.Errorf("%s is not in the log: %s", want, said)
		}
	}
	x, err := api.OpExplain.Get(ctx, b, done.Decision)
	if err != nil || x.Decision.OrderedBy != "alice" || x.Decision.Reason != "it is to survive" || x.Decision.Failed != "" {
		t.Errorf("%+v, %v", x, err)
	}
}
