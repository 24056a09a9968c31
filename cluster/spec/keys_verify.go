package spec

import (
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
)

func verifyEveryKey() Key {
	return Key{Name: "verify_every", Type: Duration, Min: 10_000 * ms, Max: 366 * day, Class: Live, Example: `"24h"`,
		Doc:   "Interval at which the cluster runs `hanode verify` and raises an alarm for each failure. Defaults to one week.",
		Level: 5, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.VerifyEvery })}
}

func verifyIgnoreKey() Key {
	return Key{Name: "verify_ignore", Type: List, Class: Live, Example: `["network.redundant"]`, syntax: textSyntax,
		Doc:   "Checks that `hanode verify` reports as skipped, and that never refuse a move. Write CHECK@NAME to ignore a check only for one member or service.",
		Level: 5, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.VerifyIgnore })}
}

func verifyKeys() []Key {
	type V = cluster.VerifySpec
	return append([]Key{
		{Name: "exec", Type: Argv, Required: true, Class: Live, Example: `["/usr/bin/test", "-r", "/etc/app/license"]`,
			Doc:   "Command to run. It must not change anything. Exit status 0 means ok, 77 means skipped, and any other status reports a problem.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.Exec })},
		{Name: "timeout", Type: Duration, Default: 3 * time.Second, Min: ms, Max: int64(cluster.MaxVerifyTimeout), Class: Live,
			Doc:   "Time limit for the command. A command that exceeds it is killed, and the check is skipped.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.Timeout })},
		{Name: "severity", Type: Word, Default: "fail", Values: []string{"fail", "warn"}, Class: Live, Doc: "Whether a problem is reported as a failure or as a warning.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.Severity })},
		{Name: "remedy", Type: String, Class: Live, Example: `"install the license file"`, syntax: textSyntax, Doc: "What the report advises if the check finds a problem.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.Remedy })},
	}, accountKeys(nil, func(v *V) *cluster.Account { return &v.Account })...)
}

func clusterVerifyBlock() *Block {
	type V = cluster.VerifySpec
	return listed(&Block{Name: "verify", Label: NameLabel, Level: 5, Class: Live, Keys: verifyKeys(), Doc: "A user-defined check that `hanode verify` runs on every node."},
		func(s *cluster.Spec) *[]V { return &s.Verifies }, func(v *V) *string { return &v.Name })
}

func serviceVerifyBlock() *Block {
	type V = cluster.VerifySpec
	keys := append(verifyKeys(),
		Key{Name: "on", Type: Word, Default: "all", Values: []string{"all", "active", "standby"}, Class: Live, Doc: "Nodes of the service on which the check runs.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.On })},
		Key{Name: "before_move", Type: Bool, Class: Live, Example: "true",
			Doc:   "Also runs the check on the target of each planned move, and refuses the move if the check fails.",
			Level: 5, Scope: PerBlock, field: at(func(v *V) any { return &v.BeforeMove })})
	return listed(&Block{Name: "verify", Label: NameLabel, Level: 5, Class: Live, Keys: keys, Doc: "A user-defined check that `hanode verify` runs on the nodes of the service."},
		func(s *cluster.ServiceSpec) *[]V { return &s.Verifies }, func(v *V) *string { return &v.Name })
}

// verifies refuses verify blocks that are too many, or that could never refuse the move that they ask to guard.
func (d *decoder) verifies(sv *cluster.ServiceSpec) {
	for i, v := range sv.Verifies {
		path := "/verify/" + v.Name
		d.arguments(sv, path, "verify "+v.Name, v.Exec)
		switch {
		case i == cluster.MaxVerifies:
			d.refer(sv, path, fmt.Sprintf("too many verify blocks: %d", len(sv.Verifies)), fmt.Sprintf("a service can have at most %d; combine them in a script", cluster.MaxVerifies))
		case v.BeforeMove && v.On == "active":
			d.refer(sv, path, `before_move cannot be combined with on = "active"`, "the target of a move is a standby; remove one of the keys")
		case v.BeforeMove && v.Severity == "warn":
			d.refer(sv, path, `before_move cannot be combined with severity = "warn"`, "only a failure refuses a move; remove one of the keys")
		}
	}
}
