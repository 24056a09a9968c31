package api

import (
	"strconv"
	"strings"
	"time"

	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// This is the only file that matches the text of hanode's own messages. Releases 5eec390 and 34251dde wrote some facts
// only as sentences, and those sentences remain in stored logs and in the answers of older daemons. Each function here
// applies only where the typed value is absent. Do not reword the strings: they are what those releases wrote.

// legacyOutlook classifies the if_active_fails or if_lost of a daemon that sends no outlook.
func legacyOutlook(text string) Outlook {
	switch {
	case text == "", text == "-":
		return OutlookNone
	case text == "DOWN: it fails wherever it is started":
		return OutlookFailsEverywhere
	case strings.HasPrefix(text, "DOWN"):
		return OutlookDown
	case strings.HasSuffix(text, " takes over by itself"):
		return OutlookFailover
	case text == "the others go on":
		return OutlookOthersContinue
	case strings.HasPrefix(text, "held: "):
		return OutlookHeld
	case strings.HasSuffix(text, ", after approval"), strings.HasSuffix(text, ", by your order"), strings.Contains(text, `down until "hanode site failover `):
		return OutlookManual
	}
	return OutlookUnknown
}

var legacyMoments = []struct{ prefix, suffix, kind string }{
	{"last beat of ", " heard", MomentHeard},
	{"", " is silent", MomentMissed},
	{"everything shut", "", MomentShut},
	{"promise not to renew the lease of ", "", MomentPromise},
	{"promises suffice", "", MomentQuorum},
	{"grant of epoch ", " committed", MomentGrant},
	{"volumes writable", "", MomentData},
	{"region ", "", MomentData},
	{"", ", announced", MomentAddress},
	{"processes told", "", MomentTold},
	{"", " connections told", MomentTold},
	{"processes run", "", MomentReady},
	{"check", " ok", MomentReady},
}

// LegacyMomentKind classifies a step of a decision that was stored without a kind.
func LegacyMomentKind(what string) string {
	for _, k := range legacyMoments {
		if strings.HasPrefix(what, k.prefix) && strings.HasSuffix(what, k.suffix) {
			return k.kind
		}
	}
	return ""
}

// LegacyGaveUp reports whether a decision that was stored without a cause is a move that the active node itself began.
//
// Older nodes apply this test to new decisions too, to detect a service that fails on every node. The sentence in
// failover/plan therefore keeps the phrase.
func LegacyGaveUp(sentence string) bool { return strings.Contains(sentence, " gave it up: ") }

var legacyLeaseText = lazyregexp.New(`lease (\d{1,9}) ms`)

// legacyLease finds the length of the lease in a decision that has no lease_ms. It returns 0 if there is none.
func legacyLease(d *Decision) time.Duration {
	for _, q := range d.WhyNot {
		if m := legacyLeaseText.FindStringSubmatch(q.Answer); m != nil {
			ms, _ := strconv.Atoi(m[1])
			return time.Duration(ms) * time.Millisecond
		}
	}
	return 0
}

// legacyAddressInUse classifies an obstacle from a node that does not send in_use.
//
// Older nodes apply this test to the answers of new ones too, so the error in netid/vip keeps the phrase.
func legacyAddressInUse(what string) bool { return strings.Contains(what, "is in use already") }

// DeadMount reports whether the obstacle is a FUSE mount without its server. Nodes report that only with the text of
// ENOTCONN or ECONNABORTED.
func (o Obstacle) DeadMount() bool {
	return strings.Contains(o.What, "transport endpoint is not connected") || strings.Contains(o.What, "software caused connection abort")
}

// RevertedMove returns the planned move that a decision rolls back, as in "drain of a", or "". Nodes record that only in its reason.
func RevertedMove(kind, reason string) string {
	move, ok := strings.CutPrefix(reason, "rollback of the ")
	if ok && kind == "switchover" &&
		(move == "switchover" || move == "failback" || strings.HasPrefix(move, "drain of ") || strings.HasPrefix(move, "change to spec version ")) {
		return move
	}
	return ""
}

// ShutdownReason is the reason of a handover at shutdown. Members of other releases compare this text.
func ShutdownReason(node string) string { return "the daemon on " + node + " is shutting down" }

// IsShutdownReason also recognizes the wording of feature levels 3 and 4.
func IsShutdownReason(node, reason string) bool {
	return reason == ShutdownReason(node) || reason == "hanode on "+node+" is being stopped"
}

// OverloadReason is the reason of a handover by a node that keeps missing its timers, or whose state disk has stalled.
func OverloadReason(node, symptom string) string {
	return node + " reported itself unhealthy: " + symptom
}

// IsOverloadReason also recognizes the wording of feature levels 3 and 4.
func IsOverloadReason(node, reason string) bool {
	return strings.HasPrefix(reason, OverloadReason(node, "")) || strings.HasPrefix(reason, node+" accuses itself: ")
}

// FollowsRecovery reports whether a decision is the first start after recover or restore.
func (d *Decision) FollowsRecovery() bool {
	return strings.HasSuffix(d.Sentence, "recovered or restored the cluster")
}

// ArbiterUnreachable reports whether that is what prevents an automatic site failover. Nodes report it only as text.
func (s *SiteService) ArbiterUnreachable() bool {
	return strings.Contains(s.NotAutomatic, "arbiter is unreachable")
}
