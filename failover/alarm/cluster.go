package alarm

import "time"

// A member is also unreachable if its daemon has exited, for example because its state disk became read-only.
const (
	checkMember          = "check power and network on {object}; if it is up, check the daemon's log and state disk there"
	checkOrReplaceMember = checkMember + "; if it is permanently lost, run hanode member replace {object}"
)

// Alarms about the cluster, its members and its networks.
var (
	NoQuorum = declare(Kind{Code: "no-quorum", Severity: Crit, Part: Cause,
		Text:    "this node cannot reach a majority of the voters, so the cluster cannot make decisions",
		Remedy:  "restore contact with {members}",
		Section: ClusterSection,
		Meaning: "This node cannot reach a majority of the voters.",
		Action:  "See [No quorum](../troubleshooting/node-failures.md#no-quorum).",
		Clears:  "When quorum is restored"})

	NodeSilent = declare(Kind{Code: "node-silent", Severity: Warn, Ends: WithMember, Part: Cause,
		Text:    "node {object} is unreachable",
		Remedy:  checkOrReplaceMember,
		Section: ClusterSection,
		Meaning: "No member has received a heartbeat from a node for 5 s. For a drained node, the severity is `info`.",
		Action:  "See [A node is unreachable](../troubleshooting/node-failures.md#a-node-is-unreachable).",
		Clears:  "When the node is reachable again"})
	// NodeNotReplaceable applies while member replace would be refused.
	NodeNotReplaceable = variant(NodeSilent, NodeSilent.Text, checkMember)
	NodeShutDown       = variant(NodeSilent,
		"node {object} is unreachable because its daemon was shut down",
		"start hanode on {object}; if the shutdown was not planned, check the daemon's log there")
	DrainedNodeOffline = variant(NodeSilent,
		"node {object} is drained and offline",
		"after the maintenance, start {object} and run hanode member undrain {object}")

	WitnessLost = declare(Kind{Code: "witness-lost", Severity: Crit, Ends: WithMember, Part: Cause,
		Text:    "witness {object} is unreachable, so one more failure will stop the services",
		Remedy:  checkOrReplaceMember,
		Section: ClusterSection,
		Meaning: "No member has received a heartbeat from the witness for 5 s. One more failure will stop the " +
			"services.",
		Action: "See [The witness is unreachable](../troubleshooting/node-failures.md#the-witness-is-unreachable).",
		Clears: "When the witness is reachable again"})
	WitnessAndQuorumLost = variant(WitnessLost,
		"witness {object} is unreachable, and this node has no quorum",
		checkMember)

	WitnessUnreachable = declare(Kind{Code: "witness-unreachable", Severity: Warn, Ends: WithMember, Part: Cause,
		Text:    "witness {object} is unreachable; the other voters can still tolerate one more failure",
		Remedy:  checkOrReplaceMember,
		Section: ClusterSection,
		Meaning: "No member has received a heartbeat from a witness for 5 s. Enough other voters are reachable for a " +
			"failover.",
		Action: "See [The witness is unreachable](../troubleshooting/node-failures.md#the-witness-is-unreachable).",
		Clears: "When the witness is reachable again, or `witness-lost` replaces the alarm"})

	SetBack = declare(Kind{Code: "set-back", Severity: Crit,
		Text: "{what}",
		Remedy: "move the state directory of {object} out of the way; rejoin the member with " +
			"hanode member replace {object}",
		Section: ClusterSection,
		Meaning: "A member's Raft log is missing entries that it had acknowledged. Its disk or machine was rolled " +
			"back, or the disk loses fsynced data. The member is isolated.",
		Action: "Move its state directory out of the way and run `hanode member replace MEMBER`. See " +
			"[The state directory is lost](../troubleshooting/node-failures.md#the-state-directory-is-lost).",
		Clears: "When the member is replaced"})

	NotAdmitted = declare(Kind{Code: "not-admitted", Severity: Crit, Stays: true,
		Text:    "{refusal}",
		Remedy:  "rejoin this member with a new token from hanode token create",
		Section: ClusterSection,
		Meaning: "The cluster refuses this member. It was removed, or a newer instance of it has joined, which " +
			"happens when a state directory is restored or copied.",
		Action: "Stop the member and [replace it](../guides/members.md#replacing-a-member). If the member works and " +
			"its state is `up`, the alarm was caused by a repeated join request, and you can acknowledge it."})

	LinkDown = declare(Kind{Code: "link-down", Severity: Warn, Part: Consequence,
		Text:    "the link from {local} to {remote} is down, but {member} is still reachable over another link",
		Remedy:  "check the cable, switch and firewall (TCP and UDP port 7400) of that network",
		Section: ClusterSection,
		Meaning: "A link to a member has been down for 10 s. The member is still reachable over another link, or by " +
			"other members.",
		Action: "Check the cable, switch and firewall of that network."})
	LastLinkDown = variant(LinkDown,
		"the link from {local} to {remote} is down, and only other members can reach {member}",
		LinkDown.Remedy)

	DuplicateAddress = declare(Kind{Code: "duplicate-address", Severity: Crit, Lasts: time.Minute,
		Text:    "{what}",
		Remedy:  "find the machine with that MAC address and remove the IP address from it",
		Section: ClusterSection,
		Meaning: "Another machine responds for a virtual IP.",
		Action: "Locate the MAC address in the alarm with `ip neigh` or on the switch, and remove the IP address " +
			"from that machine."})

	// MACConflict lasts for several announcements of the other cluster, which sends one each minute.
	MACConflict = declare(Kind{Code: "mac-conflict", Severity: Crit, Lasts: 3 * time.Minute,
		Text: "{what}",
		Remedy: "set mac = \"{free}\" in the vip blocks of {object} and run hanode apply, or change the MAC of the " +
			"other machine",
		Section: ClusterSection,
		Meaning: "Another cluster or a VRRP router uses the virtual MAC of a service.",
		Action: "Set `mac` to the value that the alarm suggests. See " +
			"[Virtual MACs](../guides/networks.md#virtual-macs)."})

	AlternateInterface = declare(Kind{Code: "alternate-interface", Severity: Warn,
		Text:    "on {node}, {what}",
		Remedy:  "check the cable and switch port of that interface",
		Section: ClusterSection,
		Meaning: "The interface of a virtual IP has lost its link, and an alternate interface replaces it.",
		Action:  "Check the cable and the switch port. The address returns after the link has been up for 10 s."})

	RouteFailed = declare(Kind{Code: "route-failed", Severity: Crit,
		Text:    "{object} is active on {node} with incomplete routing: {what}",
		Remedy:  "correct the routes and rules in the spec, or the network configuration of that node",
		Section: ClusterSection,
		Meaning: "The kernel of the active node refuses a route or rule of the service. hanode retries every second.",
		Action:  "Correct the spec or the node's network configuration. See [Gateways](../guides/addresses.md)."})

	AddressMissing = declare(Kind{Code: "address-missing", Severity: Crit, Ends: WithMember,
		Text: "{object} listens on {addresses}, which is not configured on any of its interfaces, so no other " +
			"member can reach it",
		Remedy:  "restore the address; if the cluster has moved to new addresses, see hanode member readdress --help",
		Section: ClusterSection,
		Meaning: "None of the addresses that the node listens on is configured on an interface.",
		Action:  "Restore the address, or [move the cluster](../guides/networks.md#moving-a-whole-cluster)."})

	MoreAlarms = declare(Kind{Code: "more-alarms", Severity: Warn, Worst: Crit, Part: Consequence,
		Text:    "{object} has more active alarms than can be listed ({count} not shown: {codes})",
		Remedy:  "fix the listed alarms, and the others will appear; the daemon's log contains all of them",
		Section: ClusterSection,
		Meaning: "The services on a node have more alarms than the node lists, and this alarm counts the rest. Alarms " +
			"about the cluster and its members are always listed.",
		Action: "Fix the listed alarms. The others then appear automatically."})

	AlertBroken = declare(Kind{Code: "alert-broken", Severity: Crit,
		Text:    "alert {object} cannot send notifications: {error}",
		Remedy:  "fix its program or destination, then run hanode alert test {object}",
		Section: ClusterSection,
		Meaning: "An alert cannot deliver its notifications.",
		Action:  "Fix its program or destination, then run `hanode alert test`."})
)
