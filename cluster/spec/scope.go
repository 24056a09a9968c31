package spec

import (
	"fmt"

	"github.com/hanode/hanode/cluster"
)

// Scope says what a key applies to. The zero value is invalid.
type Scope int

const (
	PerBlock   Scope = iota + 1 // each block has its own value
	PerService                  // a rule in package cluster combines the values of a service's blocks into one
	Uniform                     // all blocks of a service must have the same value
)

// ofVolumes adapts the rule that combines a key of a service's volumes.
func ofVolumes[T any](rule func([]cluster.VolumeSpec) T) func(any) any {
	return at(func(s *cluster.ServiceSpec) any {
		value := rule(s.Volumes)
		return &value
	})
}

// CheckScopes compares the keys that the blocks of a service share. It refuses different values of a Uniform key, and
// warns about each value of a PerService key that another block overrides.
func CheckScopes(s *cluster.Spec) (refused, warnings []Problem) {
	for _, b := range serviceBlock().Blocks {
		for _, k := range b.Keys {
			for i := range s.Services {
				switch k.Scope {
				case Uniform:
					refused = append(refused, b.differing(&k, &s.Services[i])...)
				case PerService:
					warnings = append(warnings, b.overridden(&k, &s.Services[i])...)
				}
			}
		}
	}
	return refused, warnings
}

// differing reports the first block of a service in which k differs from the blocks before it.
func (b *Block) differing(k *Key, sv *cluster.ServiceSpec) []Problem {
	blocks, labels := b.labelled(sv)
	for _, label := range labels {
		if own, first := b.text(k, blocks[label]), b.text(k, blocks[labels[0]]); own != first {
			return []Problem{{Service: sv.Name, Where: b.Name + " " + quote(label),
				What:   fmt.Sprintf("%s is %s here, but %s in the first %s block of the service", k.Name, own, first, b.Name),
				Remedy: fmt.Sprintf("use the same %s value in all %s blocks of a service", k.Name, b.Name)}}
		}
	}
	return nil
}

// overridden reports the blocks of a service that have a value for k other than the one in effect. That includes
// defaults, because the compiled spec does not say whether the file spelled them out.
func (b *Block) overridden(k *Key, sv *cluster.ServiceSpec) (problems []Problem) {
	shared := literalOf(k, k.shared(sv))
	b.each(sv, func(v any) {
		own, block := literalOf(k, k.field(v)), b.Name+" "+quote(b.label(v))
		if own == shared || k.Default == nil && !b.given(k, v) || k.Only != nil && !b.holds(k.Only, v) {
			return
		}
		problems = append(problems, Problem{Service: sv.Name, Where: block + " " + k.Name,
			What: fmt.Sprintf("%s uses %s = %s instead of %s, because the %ss of a service share this setting",
				block, k.Name, shared, own, b.Name),
			Remedy: fmt.Sprintf("set the same %s in each %s block", k.Name, b.Name)})
	})
	return problems
}
