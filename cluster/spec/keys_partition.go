package spec

import "github.com/hanode/hanode/cluster"

func onPartitionKey() Key {
	return Key{Name: "on_partition", Type: Word, Values: []string{"continue", "stop"}, Class: Live, Example: `"stop"`, Only: &Cond{"run", []string{"everywhere"}},
		Doc:   "What to do when the nodes cannot reach each other. With continue, which is the default, the service keeps running on all of them. With stop, the quorum keeps one side, and the other nodes kill the service until they can reach that side again.",
		Level: 5, Scope: PerBlock, valueLevel: valuesAt(3, "continue"),
		field: at(func(s *cluster.ServiceSpec) any { return &s.OnPartition })}
}
