package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Values of ServiceSpec.Fence.
const (
	FenceNone     = "none"
	FenceTry      = "try"
	FenceRequired = "required"
)

// DefaultWatchdogTimeout applies if a node block has a watchdog but no watchdog_timeout.
const DefaultWatchdogTimeout = time.Minute

// FenceDeviceSpec is a fence_device block: a fence agent and the nodes whose power it controls.
type FenceDeviceSpec struct {
	Name        string            `json:"name"`
	Agent       string            `json:"agent"` // a name such as fence_ipmilan, or an absolute path
	Nodes       []string          `json:"nodes"`
	Plugs       []string          `json:"plugs,omitempty"` // one for each of Nodes
	Params      map[string]string `json:"params,omitempty"`
	SecretsFile string            `json:"secrets_file,omitempty"`
	Level       int               `json:"level"`
	Action      string            `json:"action"` // off, reboot
	Timeout     time.Duration     `json:"timeout"`
	TestEvery   time.Duration     `json:"test_every"`
}

// Plug returns the device's name for a node, or "" if the block has no plugs.
func (d *FenceDeviceSpec) Plug(node string) string {
	if i := slices.Index(d.Nodes, node); i >= 0 && i < len(d.Plugs) {
		return d.Plugs[i]
	}
	return ""
}

// Digest identifies the settings that a test of the device for one node depends on.
func (d *FenceDeviceSpec) Digest(node string) string {
	b, _ := json.Marshal([]any{d.Agent, d.Plug(node), d.Params, d.SecretsFile}) // strings always encode
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

// FenceLevels returns the devices that control a node, grouped by ascending level. The node is off when all devices of one level
// report so. s may be nil.
func (s *Spec) FenceLevels(node string) (levels [][]*FenceDeviceSpec) {
	if s == nil {
		return nil
	}
	var all []*FenceDeviceSpec
	for i := range s.FenceDevices {
		if slices.Contains(s.FenceDevices[i].Nodes, node) {
			all = append(all, &s.FenceDevices[i])
		}
	}
	slices.SortStableFunc(all, func(a, b *FenceDeviceSpec) int { return a.Level - b.Level })
	for i, d := range all {
		if i == 0 || d.Level != all[i-1].Level {
			levels = append(levels, nil)
		}
		levels[len(levels)-1] = append(levels[len(levels)-1], d)
	}
	return levels
}

// FenceTime bounds one attempt to fence a node. Each device may use its timeout for off and for status.
func (s *Spec) FenceTime(node string) (d time.Duration) {
	for _, dev := range slices.Concat(s.FenceLevels(node)...) {
		d += 2 * dev.Timeout
	}
	return d
}

// Fencers returns the nodes that may have to fence a node: the other nodes of its services that use power fencing. s may be nil.
func (s *Spec) Fencers(node string) (out []string) {
	if s == nil {
		return nil
	}
	for i := range s.Services {
		if v := &s.Services[i]; v.PowerFenced() && slices.Contains(v.Nodes, node) {
			out = append(out, v.Nodes...)
		}
	}
	slices.Sort(out)
	return slices.DeleteFunc(slices.Compact(out), func(n string) bool { return n == node })
}

// IsFenceSecret reports whether a parameter of a fence agent holds a credential, and so belongs in the secrets file. Parameters that only
// name a file or a script do not.
func IsFenceSecret(param string) bool {
	p := strings.ToLower(param)
	if strings.HasSuffix(p, "script") || strings.HasSuffix(p, "file") || strings.HasSuffix(p, "path") {
		return false
	}
	p = strings.NewReplacer("_", "", "-", "").Replace(p)
	return p == "hexadecimalkg" || p == "community" ||
		slices.ContainsFunc([]string{"passw", "passphrase", "secret", "apikey", "accesskey"}, func(s string) bool { return strings.Contains(p, s) }) || strings.HasSuffix(p, "token")
}

// DiskSpec is a disk block: a file system on a block device that all nodes of the service can reach.
type DiskSpec struct {
	Name    string        `json:"name"`
	Device  string        `json:"device"`
	Path    string        `json:"path"`
	Type    string        `json:"type"`
	Options []string      `json:"options,omitempty"`
	Timeout time.Duration `json:"timeout"`
}

// PowerFenced reports whether the service uses fence agents. s may be nil.
func (s *ServiceSpec) PowerFenced() bool {
	return s != nil && (s.Fence == FenceTry || s.Fence == FenceRequired)
}

// RequiresFence reports whether another node may take the service only after the previous one has cleaned up or is off. s may be nil.
func (s *ServiceSpec) RequiresFence() bool { return s != nil && s.Fence == FenceRequired }

// CleanupTime is how long a reachable node may take to unmount the disks and stop the OCF agents of a service, before it is fenced.
func (s *ServiceSpec) CleanupTime() time.Duration {
	d := 10 * time.Second
	for i := range s.Disks {
		d += s.Disks[i].Timeout
	}
	for i := range s.Processes {
		if s.Processes[i].OCF != "" {
			d += s.Processes[i].StopTimeout
		}
	}
	for i := range s.Hooks {
		if s.Hooks[i].At == "after-stop" {
			d += s.Hooks[i].Timeout
		}
	}
	return d
}
