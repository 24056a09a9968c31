// Package remedy decides what a failed check leads to. An action needs a reason to expect improvement: a program is restarted only if
// that could change the result, and a service moves only if another node can be expected to do better. The package is pure.
package remedy

import (
	"net/netip"
	"slices"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/plan"
)

// Cause is why a run of a check did not succeed.
type Cause int

const (
	Fault      Cause = iota // the target does not respond, or reports that it is broken
	Refusal                 // the server responds, but rejects this client or presents an invalid certificate
	CannotRun               // the check did not get as far as testing its target
	Recovering              // the server looks as it does during a start: it is loading its data, or has no usable socket file
	NotFound                // the server responds, but does not have the page or name that the check asks for
)

// Action is the most that hanode does about a failed check. on_failure can limit it further.
type Action int

const (
	Alarm        Action = iota // the service is left alone
	MoveIfBetter               // the service keeps running, and moves only to a node that passes the check
	FailOver                   // the service has failed on this node, and a restart would not help
	Restart                    // the service is restarted, and fails over when it has used up its restarts
	Wait                       // like Alarm for StartTimeout if the server has responded before, and otherwise like Restart
	Disqualify                 // the service is left alone, but the standby's check counts as failed
)

// For returns the action for a check of a service.
func For(sv *cluster.ServiceSpec, k *cluster.CheckSpec, cause Cause) Action {
	switch {
	case slices.Contains(k.From, "standby") && !slices.Contains(k.From, "active"):
		return Disqualify // it may be the only evidence that the standby's data is current
	case k.Strict:
		return Restart
	case cause == Recovering:
		return Wait // a restart would begin the recovery again
	case cause == NotFound && k.OnFailure == nil && sv.OnFailure.Then == "failover" && sv.Run != "everywhere":
		return FailOver // see WithoutPage
	case cause == NotFound:
		return Restart
	case cause != Fault:
		return Alarm
	case pingsAnotherHost(sv, k) && (k.OnFailure == nil || k.OnFailure.Then != "stop"):
		return MoveIfBetter
	case testsStorage(k) && k.OnFailure == nil:
		return FailOver
	}
	return Restart
}

// OnFailure returns the policy that applies when a check has failed.
func OnFailure(sv *cluster.ServiceSpec, k *cluster.CheckSpec) cluster.OnFailure {
	policy := sv.OnFailure
	if k.OnFailure != nil {
		policy = *k.OnFailure
	}
	if For(sv, k, Fault) != Restart {
		policy.Restarts = 0
	}
	return policy
}

// IsAdvisory reports whether a failure of the check never restarts, moves or stops the service. Its timeout is then no reason for a kill.
func IsAdvisory(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	policy := OnFailure(sv, k)
	return policy.Restarts == 0 && policy.Then == "ignore"
}

// WithoutPage returns what follows for a server that works, but does not have what its checks ask for. A restart cannot bring that back,
// but another node may have it. shared means that another node has had the same result since the service was last ready
// (state.NodesWithoutPage). Further moves would then only interrupt the clients that are still served. If each failover needs
// an approval, that is for the operator to decide.
func WithoutPage(sv *cluster.ServiceSpec, shared bool) (then string) {
	if shared && sv.Failover != "manual" && len(sv.Approvers) == 0 {
		return "ignore"
	}
	return "failover"
}

// ExcusesThrashing reports whether a timeout may be ignored while the machine is out of memory. A program that replicates itself must fail
// promptly, because its standby otherwise counts as outdated.
func ExcusesThrashing(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	return For(sv, k, CannotRun) == Alarm && !plan.KeepsOwnState(sv)
}

// StartTimeout is how long the programs of a service may take to start or to recover.
func StartTimeout(sv *cluster.ServiceSpec) (longest time.Duration) {
	for i := range sv.Processes {
		longest = max(longest, sv.Processes[i].StartTimeout)
	}
	return longest
}

// RunsAs reports whether a node runs a check in a role. A standby also runs the checks that it can pass without the service, so that
// the service does not move to a node with the same problem.
func RunsAs(sv *cluster.ServiceSpec, k *cluster.CheckSpec, role string) bool {
	return slices.Contains(k.From, role) || ComparesNetwork(sv, k) || ComparesStorage(sv, k)
}

func pingsAnotherHost(sv *cluster.ServiceSpec, k *cluster.CheckSpec) bool {
	if k.Kind != "ping" || !slices.Contains(k.From, "active") {
		return false
	}
	addr, _ := netip.ParseAddr(k.Target)
	return !isVIP(sv, addr)
}

func isVIP(sv *cluster.ServiceSpec, addr netip.Addr) bool {
	return slices.ContainsFunc(sv.VIPs, func(v cluster.VIPSpec) bool { return v.Prefix.Addr() == addr })
}
