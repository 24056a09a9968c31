package cluster

import (
	"slices"
	"strings"
)

// Feature levels that a spec can need. A member of an older version decodes the compiled spec without the keys that it does not know,
// so a spec may use a key only when the cluster's level guarantees that every member knows it.
const (
	LevelSites    = 4 // second sites and DNS names
	LevelMachines = 5 // accounts for hooks and checks, explicit MAC addresses, addresses behind NAT
)

// LevelNeed is a part of a spec that needs a newer feature level.
type LevelNeed struct {
	Service string // "": the cluster
	What    string // a plural noun phrase, such as "dns blocks and sites"
	Level   uint64
}

// NeedsLevel lists the parts of the spec that a cluster of the given feature level cannot use.
func (s *Spec) NeedsLevel(have uint64) []LevelNeed {
	out := s.verifyNeeds(have)
	for i := range s.Services {
		out = append(out, s.Services[i].NeedsLevel(have)...)
	}
	if have < LevelMachines && s.Profile == Ultrafast {
		out = append(out, LevelNeed{What: "leases of the profile " + Ultrafast, Level: LevelMachines})
	}
	if have < LevelMachines && s.usesFencing() {
		out = append(out, LevelNeed{What: "fence devices and watchdogs", Level: LevelMachines})
	}
	if have < LevelMachines && alertsUseConsole(s.Alerts) {
		out = append(out, LevelNeed{What: consoleAlerts, Level: LevelMachines})
	}
	if have < LevelMachines && s.ConsoleURL != "" {
		out = append(out, LevelNeed{What: "links to the console (console_url)", Level: LevelMachines})
	}
	if have < LevelMachines && alertsHaveAccounts(s.Alerts) {
		out = append(out, LevelNeed{What: alertAccountKeys, Level: LevelMachines})
	}
	return out
}

// NeedsLevel lists the parts of the service that a cluster of the given feature level cannot use.
func (s *ServiceSpec) NeedsLevel(have uint64) []LevelNeed {
	var out []LevelNeed
	need := func(level uint64, what string, used bool) {
		if used && have < level {
			out = append(out, LevelNeed{Service: s.Name, What: what, Level: level})
		}
	}
	need(LevelSites, "dns blocks and sites", s.UsesSites())
	need(LevelMachines, "verify blocks", len(s.Verifies) > 0)
	for _, keys := range s.privilegeKeys() {
		need(LevelMachines, keys, true)
	}
	need(LevelMachines, "drills and backups", s.usesJobs())
	need(LevelMachines, "OCF agents and checks of type mysql, rpc, plugin, file, disk or raid", s.usesAgents())
	need(LevelMachines, "on_partition keys", s.StopsOnPartition())
	need(LevelMachines, consoleAlerts, alertsUseConsole(s.Alerts))
	need(LevelMachines, "email addresses in approvers", slices.ContainsFunc(s.Approvers, IsEmailUser))
	need(LevelMachines, "detection presets", s.DetectsFast())
	need(LevelMachines, "groups", s.Group != "")
	need(LevelMachines, "remote blocks in services without a volume", len(s.Remotes) > 0 && len(s.Volumes) == 0)
	need(LevelMachines, "rewind blocks", s.Rewind != nil)
	need(LevelMachines, "allow_unfenced keys", s.allowsUnfenced())
	need(LevelMachines, "routes, rules, alternate interfaces and host names", s.usesIdentityKeys())
	need(LevelMachines, "explicit MAC addresses", s.usesExplicitMAC())
	need(LevelMachines, "fence keys and disk blocks", s.PowerFenced())
	need(LevelMachines, "volumes with the image layout", slices.ContainsFunc(s.Volumes, VolumeSpec.Image))
	return out
}

// IsEmailUser reports whether a user name is an email address. Such a user logs in with single sign-on, and needs no account on the nodes.
func IsEmailUser(name string) bool { return strings.Contains(name, "@") }
