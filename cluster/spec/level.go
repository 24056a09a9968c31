package spec

import (
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster"
)

// baseLevel is the feature level of the first release. Every cluster can use its keys.
const baseLevel = 3

// LevelNeed is a part of a spec that needs a newer feature level.
type LevelNeed struct {
	Service string // "": the cluster
	What    string // a plural noun phrase, such as "dns blocks"
	Level   uint64
}

// NeedsLevel lists the parts of a spec that a cluster at the given feature level cannot use. A member of an older
// version decodes the compiled spec without the keys that it does not know, and would silently ignore them.
func NeedsLevel(s *cluster.Spec, have uint64) []LevelNeed {
	var needs []LevelNeed
	walk(Root(), withFarVIPs(s), "", "", func(b *Block, v any, service, _ string) {
		need := func(level uint64, what string) {
			if n := (LevelNeed{service, what, level}); level > max(have, baseLevel) && !slices.Contains(needs, n) {
				needs = append(needs, n)
			}
		}
		need(b.Level, b.Name+" blocks")
		for i := range b.Keys {
			if level, what := b.levelOf(&b.Keys[i], v); level > b.Level {
				need(level, what)
			}
		}
		for _, child := range b.Blocks {
			if child.levelIn != nil {
				child.each(v, func(any) { need(child.levelIn(v)) })
			}
		}
	})
	return needs
}

// withFarVIPs returns a copy of s in which the table also reaches the vip blocks of the other site.
func withFarVIPs(s *cluster.Spec) *cluster.Spec {
	all := *s
	all.Services = slices.Clone(s.Services)
	for i := range all.Services {
		sv := &all.Services[i]
		sv.VIPs = slices.Concat(sv.VIPs, sv.FarVIPs)
	}
	return &all
}

// levelOf returns the feature level that the value of k in the block v needs. It is 0 for a default.
func (b *Block) levelOf(k *Key, v any) (level uint64, what string) {
	if k.ungated || !b.given(k, v) {
		return 0, ""
	}
	level, what = k.Level, b.Name+" blocks with "+k.Name
	if k.feature != "" {
		what = k.feature
	}
	if k.valueLevel == nil {
		return level, what
	}
	switch field := k.field(v).(type) {
	case *string:
		if l := k.valueLevel(*field); l != 0 {
			return l, what + " = " + quote(*field)
		}
	case *[]string:
		for _, value := range *field {
			if l := k.valueLevel(value); l > level {
				level, what = l, fmt.Sprintf("%s blocks with %s in %s", b.Name, quote(value), k.Name)
			}
		}
	}
	return level, what
}

// valuesAt returns a valueLevel for a list of values.
func valuesAt(level uint64, values ...string) func(string) uint64 {
	return func(value string) uint64 {
		if slices.Contains(values, value) {
			return level
		}
		return 0
	}
}
