package cluster

import "slices"

const alertAccountKeys = "the user and group keys of an alert"

// privilegeKeys names the keys of the service that limit what a program may do, and that need LevelMachines. An older member would
// ignore them, and run the program as root.
func (s *ServiceSpec) privilegeKeys() (used []string) {
	if slices.ContainsFunc(s.Processes, func(p ProcessSpec) bool { return len(p.Groups) > 0 || p.Umask != "" || p.NoNewPrivs }) {
		used = append(used, "the groups, umask and no_new_privileges keys of a process")
	}
	if slices.ContainsFunc(s.Hooks, func(h HookSpec) bool { return h.Account != Account{} || h.Process != "" || h.MayFail }) {
		used = append(used, "the user, group, process and may_fail keys of a hook")
	}
	if slices.ContainsFunc(s.Checks, func(c CheckSpec) bool { return c.Account != Account{} }) {
		used = append(used, "the user and group keys of a check")
	}
	if alertsHaveAccounts(s.Alerts) {
		used = append(used, alertAccountKeys)
	}
	return used
}

func alertsHaveAccounts(alerts []AlertSpec) bool {
	return slices.ContainsFunc(alerts, func(a AlertSpec) bool { return a.Account != Account{} })
}
