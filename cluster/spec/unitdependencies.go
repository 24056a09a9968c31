package spec

import (
	"slices"
	"strings"
)

// UnitDependency is a unit that systemd starts because of another one.
type UnitDependency struct{ Directive, Unit string }

// UnitFacts is what the files of a unit say about the work that its start causes.
type UnitFacts struct {
	Starts  []UnitDependency
	Oneshot bool // it runs commands that exit
	OnBus   bool // it has a D-Bus name, so any client can have it started
}

// ReadUnitFacts reads a unit of any type. texts are the unit and its drop-ins.
func ReadUnitFacts(name string, texts []string) (out UnitFacts) {
	c, err := newConverter(name, unitFiles(name, texts), UnitHost{})
	if err != nil {
		return out
	}
	for _, a := range c.all {
		// An empty assignment does not reset a dependency.
		starts := a.section == "Unit" && slices.Contains([]string{"Wants", "Requires", "BindsTo", "Upholds", "OnFailure", "OnSuccess"}, a.key)
		if starts || a.section == "Socket" && a.key == "Service" {
			for _, unit := range strings.Fields(c.expand(a, a.value)) {
				out.Starts = append(out.Starts, UnitDependency{a.key, unit})
			}
		}
	}
	kind := c.last("Type")
	out.Oneshot = kind != nil && kind.value == "oneshot" || kind == nil && len(c.service["ExecStart"]) == 0
	out.OnBus = c.last("BusName") != nil
	return out
}
