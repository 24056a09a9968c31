package cluster

import "slices"

// StopsOnPartition reports whether the service runs everywhere, but on only one side of a network partition.
func (s *ServiceSpec) StopsOnPartition() bool { return s != nil && s.OnPartition == "stop" }

const consoleAlerts = "console alerts"

func alertsUseConsole(alerts []AlertSpec) bool {
	return slices.ContainsFunc(alerts, func(a AlertSpec) bool { return a.Kind == "console" })
}
