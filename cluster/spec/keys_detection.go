package spec

import (
	"slices"

	"github.com/hanode/hanode/cluster"
)

func detectionKey() Key {
	return Key{Name: "detection", Type: Word, Values: []string{"normal", "fast"}, Class: Live, Example: `"fast"`,
		Doc: "How quickly failures of the service are detected. The default is normal. With fast, a hung process, a hung disk and a lost link are each detected within half a second. " +
			"Checks of type http, postgres, mysql, redis, dns, smtp and rpc then default to `every = \"100ms\"`, `timeout = \"150ms\"` and `failures = 2`.",
		Level: 5, Scope: PerBlock, valueLevel: valuesAt(3, "normal"),
		field: at(func(s *cluster.ServiceSpec) any { return &s.Detection })}
}

// checkPreset returns the defaults that the service's detection preset gives a check. Checks that start a program are too slow for them, and
// the other kinds cannot detect a hang.
func checkPreset(service, check any) map[string]any {
	c := check.(*cluster.CheckSpec)
	if !service.(*cluster.ServiceSpec).DetectsFast() || !c.QueriesApplication() {
		return nil
	}
	defaults := map[string]any{"every": cluster.FastCheckEvery, "timeout": cluster.FastCheckTimeout}
	if c.For == 0 {
		defaults["failures"] = cluster.FastCheckFailures
	}
	return defaults
}

// presetKeys returns the keys of b, with the defaults that apply to the block v in parent.
func (b *Block) presetKeys(parent, v any) []Key {
	if b.preset == nil {
		return b.Keys
	}
	keys, defaults := slices.Clone(b.Keys), b.preset(parent, v)
	for i := range keys {
		if d, ok := defaults[keys[i].Name]; ok {
			keys[i].Default = d
		}
	}
	return keys
}
