package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/nstest"
	"github.com/hanode/hanode/internal/test/tier"
)

// A directory stands where the volume is to be that cannot be opened, as after a machine was given away, restored or damaged.
func TestOrdersAreAnsweredWhileAStrangeDirectoryStandsInAVolumesPlace(t *testing.T) {
	needNamespace(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	dir, at := nstest.MemoryDir(t), placeForVolume(t)
	if _, err := Init(ctx, api.InitOptions{DataDir: filepath.Join(dir, "one"), Name: "one", Cluster: "shop", Advertise: "127.0.9.5:7420"}, nil); err != nil {
		t.Fatal(err)
	}
	strange := disks.Besides(at)
	if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.Mkdir(strange, 0o700), os.WriteFile(filepath.Join(strange, "header"), []byte("of something else"), 0o600)); err != nil {
		t.Fatal(err)
	}
	n, _ := runs(t, dir, "one")
	eventually(t, "the service can be put in force", func() bool {
		_, err := n.operator.Specs.Apply(ctx, api.ApplyRequest{Order: orderOf("test"), File: "s.hcl", Text: fmt.Sprintf(withVolume, `"one"`, at)}, nil)
		return err == nil
	})
	order := func(action string) error {
		within, cancel := context.WithTimeout(ctx, tier.Timeout(15*time.Second))
		defer cancel()
		_, err := n.operator.Services.Service(within, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: action}, nil)
		if within.Err() != nil {
			t.Fatalf("%s has no answer of its own: %v", action, err)
		}
		return err
	}
	eventually(t, "the node has tried to serve it", func() bool { s := n.byNo(1); return s != nil && s.IsActive() })
	if err := order(api.ActionStop); err != nil {
		t.Errorf("stop: %v", err)
	}
	if err := order(api.ActionStart); err == nil || !strings.Contains(err.Error(), strange) {
		t.Errorf("start: %v, which does not name %s", err, strange)
	}
}
