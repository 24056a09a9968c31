package spec

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
)

// settleFencing makes the fence devices and disks of a random spec consistent.
func settleFencing(s *cluster.Spec) {
	for i := range s.Services {
		sv := &s.Services[i]
		if sv.Run == "everywhere" || sv.RequiresFence() && (len(sv.Remotes) > 0 || len(s.FenceDevices) == 0) {
			sv.Fence = cluster.FenceNone
		}
		if sv.RequiresFence() {
			f := &s.FenceDevices[0]
			f.Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.Nodes, sv.Nodes))))
		}
		if !sv.RequiresFence() || sv.Hot() {
			sv.Disks = nil
		}
		for j := range sv.Disks {
			sv.Disks[j].Device = fmt.Sprintf("/dev/disk%d-%d", i, j)
		}
		if !sv.RequiresFence() {
			for _, p := range sv.PersistentProcesses() {
				p.OCF, p.Params = "heartbeat:apache", nil
				p.Effect = ""
			}
		}
	}
	for i := range s.FenceDevices {
		f := &s.FenceDevices[i]
		f.Plugs = slices.Clone(f.Nodes)
		maps.DeleteFunc(f.Params, func(k, v string) bool {
			_, w := lineSyntax(v)
			return w != nil || cluster.IsFenceSecret(k) || slices.Contains([]string{"action", "option", "plug", "port"}, k)
		})
		if len(f.Params) == 0 {
			f.Params = nil
		}
	}
}

func TestUnsafeFencingIsRefused(t *testing.T) {
	const good = `fence_device "pdu" {
  agent  = "fence_apc"
  nodes  = ["a", "b"]
  plugs  = ["1", "2"]
  params = { ip = "10.0.9.1" }
}
service "db" {
  nodes = ["b", "a"]
  fence = "required"
  disk "data" {
    device = "/dev/sdb"
    path   = "/srv/data"
  }
  #more
}`
	if got := NeedsLevel(mustParse(t, good), cluster.LevelSites); len(got) != 3 {
		t.Errorf("the device, the fence key and the disk must each need a newer feature level: %v", got)
	}
	if _, ds := Parse("x.hcl", []byte(strings.Replace(good, `"2"`, `"1"`, 1))); len(ds) != 1 {
		t.Errorf("a duplicate plug must be reported once: %v", ds)
	}
	for _, x := range []struct{ old, new, want string }{
		{`"required"`, `"try"`, "needs power fencing"},
		{`["b", "a"]`, `["b", "c"]`, "no fence device can power off c"},
		{`["1", "2"]`, `["1"]`, "plugs (1) differ"},
		{`ip =`, `password =`, "is a secret"},
		{`ip =`, `action =`, "hanode sets the parameter"},
		{`ip =`, `missing_as_off =`, "would count as a node that is off"},
		{`10.0.9.1`, `x\naction=on`, "line break"},
		{`service "db"`, "fence_device \"copy\" {\nagent = \"fence_apc\"\nnodes = [\"c\"]\nplugs = [\"2\"]\nparams = { ip = \"10.0.9.1\" }\n}\nservice \"db\"", "power off the same machine"},
		{`fence_apc`, `fence_scsi`, "does not control the power"},
		{`fence_apc`, `../bin/sh`, "not the name of a fence agent"},
		{`/dev/sdb`, `/root/image`, "not a device"},
		{`#more`, "disk \"two\" {\ndevice = \"/dev/sdb\"\npath = \"/srv/two\"\n}", "already the device"},
		{`#more`, `volume "v" { path = "/srv/data/v" }`, "overlaps with volume"},
		{`#more`, `remote "lyon" {}`, "site failover does not run fence agents"},
		{`#more`, "}\nservice \"fs\" {\nnodes = [\"a\"]\nprocess \"p\" { ocf = \"heartbeat:Filesystem\" }", "behind when a lease expires"},
	} {
		_, ds := Parse("x.hcl", []byte(strings.Replace(good, x.old, x.new, 1)))
		if !slices.ContainsFunc(ds, func(d Diagnostic) bool { return strings.Contains(d.What, x.want) }) {
			t.Errorf("with %s: want %q, got %v", x.new, x.want, ds)
		}
	}
}
