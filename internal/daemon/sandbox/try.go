package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/base/meminfo"
)

// Rehearsal is the result of `hanode service try`.
type Rehearsal struct {
	Service string   `json:"service"`
	Node    string   `json:"node"`
	Ready   bool     `json:"ready"`
	TookMS  float64  `json:"took_ms"` // until it was ready, or had failed
	Why     string   `json:"why"`     // it was not ready
	Output  []string `json:"output"`  // of its programs, the last lines
	Left    []string `json:"left"`    // what this cannot show

	Decision *api.Decision `json:"decision,omitempty"` // of its start, if it was ready
}

// rehearsalTakes is how long the sandbox and the service may need until it is ready.
const rehearsalTakes = 90 * time.Second

// Trial is the input of Rehearse.
type Trial struct {
	Text    []byte   // the spec
	Hide    []string // directories that appear empty, in addition to those with the data of services
	Program string   // see Config
}

// Rehearse starts one service of a spec in a sandbox on this machine, which is the node of that name. Its volumes are empty.
func Rehearse(ctx context.Context, c Trial, service, node string) (Rehearsal, error) {
	r := Rehearsal{Service: service, Node: node, Output: []string{}, Left: []string{}}
	s, wrong := spec.Parse("spec", c.Text)
	if len(wrong) > 0 {
		return r, errors.New(wrong[0].What)
	}
	if s.Service(service) == nil {
		return r, fmt.Errorf("the spec has no service %s", service)
	}
	sv := *s.Service(service)
	if all := sv.PersistentProcesses(); len(all) > 0 {
		r.Why = "the sandbox cannot run the OCF agent " + all[0].OCF + ", which manages something outside it"
		return r, nil
	}
	sv.Requires = nil
	sv.Checks = slices.DeleteFunc(slices.Clone(sv.Checks), func(c cluster.CheckSpec) bool { return c.OnlyInDrills() }) // they expect the data
	interfaces, err := HostInterfaces(s.Services)
	if err != nil {
		return r, err
	}
	cfg := Config{Node: node, Services: []cluster.ServiceSpec{sv}, Hide: append(DataDirs(s.Services), c.Hide...), Interfaces: addMissingNetworks(interfaces, &sv),
		Timeout: rehearsalTakes, MemoryMax: max(cluster.DefaultDrillMemory, availableMemory()), Try: true, Program: c.Program}
	if sv.Drill != nil {
		cfg.MemoryMax = sv.Drill.MemoryMax
	}
	result, err := Run(ctx, cfg, nil)
	if err != nil {
		return r, err
	}
	r.Ready, r.TookMS, r.Why, r.Decision = result.Passed, float64(result.Took.Microseconds())/1000, result.Reason, result.Decision
	r.Output, r.Left = append(r.Output, result.Output...), append(r.Left, result.Untested...)
	return r, nil
}

// availableMemory returns how many bytes the machine can spare without swapping, or 0 if that is unknown.
func availableMemory() int64 {
	text, _ := os.ReadFile(meminfo.Path)
	return meminfo.Parse(string(text))["MemAvailable"]
}

// addMissingNetworks gives each virtual IP an interface. The spec may have addresses that only the other site uses.
func addMissingNetworks(have []spec.Interface, sv *cluster.ServiceSpec) []spec.Interface {
	sv.VIPs = slices.Clone(sv.VIPs)
	for i, v := range sv.VIPs {
		if _, err := spec.InterfaceFor(v, have); err == nil || v.Interface == "lo" {
			continue
		}
		if v.Interface == "" {
			sv.VIPs[i].Interface = fmt.Sprintf("vip%d", i)
		}
		have = append(have, spec.Interface{Name: sv.VIPs[i].Interface})
	}
	return have
}
