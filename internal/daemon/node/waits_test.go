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

func TestANodeThatLeavesGivesItsServicesAwayFirst(t *testing.T) {
	tr := newTrio(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(60*time.Second))
	defer cancel()
	tr.protected(ctx)
	from, to := tr.a, tr.b
	if tr.b.byNo(1).IsActive() {
		from, to = tr.b, tr.a
	}
	out, err := from.operator.Members.Leave(ctx, api.LeaveRequest{Order: api.Order{Who: "test", Plan: true}}, nil)
	if err != nil || len(out.Plan.Steps) != 2 || !from.byNo(1).IsActive() {
		t.Errorf("the plan: %+v, %v", out, err)
	}
	if _, err := from.operator.Members.Leave(ctx, api.LeaveRequest{Order: orderOf("test")}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the other node serves, and is the only one", func() bool {
		st, err := to.operator.Status(ctx, api.StatusQuery{Local: true})
		return err == nil && st.Service("db").Active == to.dir.Identity.Name && st.Member(from.dir.Identity.Name) == nil
	})
	t.Cleanup(func() { // before the daemons end
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, _ = to.operator.Services.Service(ctx, api.ServiceRequest{Order: orderOf("test"), Service: "db", Action: api.ActionStop}, nil)
	})
}
