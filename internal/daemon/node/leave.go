package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hanode/hanode/failover/supervise/unit"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/cgroup"
	"github.com/hanode/hanode/internal/daemon/data"
	"github.com/hanode/hanode/internal/daemon/member"
)

// releaseSlice is replaced in tests, which run without systemd.
var releaseSlice = unit.Release

// releaseUnits returns to systemd the units that the node of a state directory has managed.
func releaseUnits(ctx context.Context, dataDir string) error {
	var id member.Identity
	if err := member.ReadIdentity(dataDir, &id); err != nil {
		return err
	}
	return releaseSlice(ctx, cgroup.NodeSlice(id.Name))
}

// releaseMachine unlocks the mount points and units of a removed node.
func releaseMachine(ctx context.Context, o api.RunOptions) {
	data.Farewell(o.DataDir, o.Log)
	if err := releaseUnits(ctx, o.DataDir); err != nil && o.Log != nil {
		o.Log.Warn("the managed units cannot be started on this machine yet", "do", "hanode leave --wipe", "err", err)
	}
}

// Wipe waits until the daemon of a state directory has exited. It then unlocks the node's mount points and units, and deletes the directory.
func Wipe(ctx context.Context, dataDir string) error {
	for {
		d, err := member.OpenDir(dataDir)
		if err == nil {
			defer d.Close() // the lock keeps systemd from restarting the daemon meanwhile
			break
		}
		if _, e := os.Stat(filepath.Join(dataDir, "identity.json")); errors.Is(e, os.ErrNotExist) {
			return fmt.Errorf("%s is not a state directory; nothing was removed", dataDir)
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the daemon that uses %s has not exited: %w", dataDir, err)
		}
	}
	if err := releaseUnits(ctx, dataDir); err != nil {
		return err
	}
	data.Farewell(dataDir, nil)
	return os.RemoveAll(dataDir)
}

// Leftovers describes the data that stays on the machine when its state directory is wiped, one sentence for each directory.
func Leftovers(dataDir string) (sentences []string) {
	for _, l := range data.Leftovers(dataDir) {
		if l.Volume == "" {
			sentences = append(sentences, fmt.Sprintf("the restore points of %s remain in %s", l.Service, l.Dir))
		} else {
			sentences = append(sentences, fmt.Sprintf("this node's replica of %s/%s remains in %s", l.Service, l.Volume, l.Dir))
		}
	}
	return sentences
}

// PlanWipe decides whether a node whose daemon is stopped may be wiped. The cluster cannot be asked, and may no longer exist.
// Unless the node was removed, it must therefore have no service and no volume that r.Discard does not name.
func PlanWipe(dataDir string, r api.LeaveRequest) (*api.Plan, error) {
	d, err := member.OpenDir(dataDir)
	if err != nil {
		return nil, api.Errorf(api.CodeRefused, "%v", err)
	}
	defer d.Close()
	id := d.Identity
	plan := &api.Plan{Order: fmt.Sprintf("wipe of %s, a stopped node of cluster %s", id.Name, id.Cluster), Risk: api.NoReplicaAffected,
		Steps: []api.Step{{N: 1, Of: 1, Text: "delete " + dataDir + " with the keys and the cluster's log", Who: []string{id.Name}}}}
	if d.WasRemoved() {
		return plan, nil
	}
	refused, start := "wipe of "+id.Name+" refused", "start the daemon with systemctl start hanode"
	remedies := map[string][]string{} // by service
	if last, err := api.LoadLastStatus(dataDir, time.Now()); err == nil && last.Member(id.Name) != nil {
		for i := range last.Services {
			remedies[last.Services[i].Name] = nil
		}
	} else if !r.Force {
		return nil, api.Refusal(refused, "its daemon is stopped, and it is unknown whether the cluster has services", start+" and repeat the command, or add --force")
	}
	running := slices.Sorted(maps.Keys(remedies))
	for _, l := range data.Leftovers(dataDir) {
		if l.Volume != "" {
			remedies[l.Service] = append(remedies[l.Service], "hanode volume release "+l.Service+"/"+l.Volume)
		}
	}
	services := slices.Sorted(maps.Keys(remedies))
	for _, service := range services {
		if slices.Contains(r.Discard, service) {
			continue
		}
		anyway := ". To wipe the node anyway, add --discard " + strings.Join(services, ",")
		if slices.Contains(running, service) {
			return nil, api.Refusal(refused, "its daemon is stopped, and the cluster may need this node for the service "+service,
				start+" and repeat the command. To dissolve the cluster, follow docs/guides/uninstall.md"+anyway)
		}
		return nil, api.Refusal(refused, "the files of "+service+" are still in a hidden backing directory",
			start+" and run "+strings.Join(remedies[service], " and ")+". If the other members are gone, see docs/guides/uninstall.md"+anyway)
	}
	if len(services) > 0 {
		plan.Risk = api.Risk{Verdict: api.RiskUnknown, Unknown: true, Text: "unknown: the other replicas cannot be examined while the daemon is stopped"}
	}
	remove := api.OpMemberRemove.Command(api.MemberRequest{Name: id.Name}).String()
	plan.Warnings = []string{"the other members are not notified. If the cluster continues without this node, run " + remove + " there"}
	return plan, nil
}
