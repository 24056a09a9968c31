package alarm

import (
	"slices"
	"time"
)

var all []*Kind

// All are the alarms that there are. Some codes have several texts.
func All() []*Kind { return all }

// OfMember says whether the object of this code is a member: several nodes may tell the same of it then, each in figures of its own.
func OfMember(code string) bool {
	return slices.ContainsFunc(all, func(k *Kind) bool { return k.Code == code && k.Ends == WithMember })
}

func declare(k Kind) *Kind {
	all = append(all, &k)
	return &k
}

// alike declares another text and remedy for an alarm that there is.
func alike(k *Kind, text, remedy string) *Kind {
	other := *k
	other.Text, other.Remedy = text, remedy
	return declare(other)
}

// Of the cluster and its members.
var (
	NoQuorum = declare(Kind{Code: "no-quorum", Severity: Crit,
		Text:   "this node cannot reach a majority of the voters, so the cluster cannot make decisions",
		Remedy: "restore contact with {members}"})
	NodeSilent = declare(Kind{Code: "node-silent", Severity: Warn, Ends: WithMember,
		Text:   "node {object} is unreachable",
		Remedy: "check power and network on {object}; if it is permanently lost, run hanode member replace {object}"})
	WitnessLost = declare(Kind{Code: "witness-lost", Severity: Crit, Ends: WithMember,
		Text:   "witness {object} is unreachable, so one more failure will stop the services",
		Remedy: "check power and network on {object}; if it is permanently lost, run hanode member replace {object}"})
	SetBack = declare(Kind{Code: "set-back", Severity: Crit,
		Text:   "{what}",
		Remedy: "move the state directory of {object} out of the way; rejoin the member with hanode member replace {object}"})
	NotAdmitted = declare(Kind{Code: "not-admitted", Severity: Crit, Stays: true,
		Text:   "{refusal}",
		Remedy: "rejoin this member with a new token from hanode token create"})
	LinkDown = declare(Kind{Code: "link-down", Severity: Warn,
		Text:   "the link from {local} to {remote} is down, but {member} is still reachable over another link",
		Remedy: "check the cable, switch and firewall (TCP and UDP port 7400) of that network"})
	DuplicateAddress = declare(Kind{Code: "duplicate-address", Severity: Crit, Lasts: time.Minute,
		Text:   "{what}",
		Remedy: "find the machine with that MAC address and remove the IP address from it"})
	MACConflict = declare(Kind{Code: "mac-conflict", Severity: Crit, Lasts: 3 * time.Minute, // another cluster announces once a minute
		Text:   "{what}",
		Remedy: "set mac = \"{free}\" in the vip blocks of {object} and run hanode apply, or change the MAC of the other machine"})
	AddressMissing = declare(Kind{Code: "address-missing", Severity: Crit, Ends: WithMember,
		Text:   "{object} listens on {addresses}, which is not configured on any of its interfaces, so no other member can reach it",
		Remedy: "restore the address; if the cluster has moved to new addresses, see hanode member readdress --help"})
	MoreAlarms = declare(Kind{Code: "more-alarms", Severity: Warn, Worst: Crit,
		Text:   "{object} has more active alarms than can be listed ({count} not shown: {codes})",
		Remedy: "fix the listed alarms, and the others will appear; the daemon's log contains all of them"})
	AlertBroken = declare(Kind{Code: "alert-broken", Severity: Crit,
		Text:   "alert {object} cannot send notifications: {error}",
		Remedy: "fix its program or destination, then run hanode alert test {object}"})
)

// Of what a member says of itself.
var (
	SlowLog = declare(Kind{Code: "slow-log", Severity: Warn, Ends: WithMember,
		Text:   "Raft log writes on {object} take {time} (p99), but should take less than {good}",
		Remedy: "move the state directory of {object} to a dedicated or faster disk"})
	DiskSpace = declare(Kind{Code: "disk-space", Severity: Warn, Worst: Crit, Ends: WithMember,
		Text:   "the state directory of {object} has only {free} MiB ({percent} %) of disk space left",
		Remedy: "free up disk space on {object}"})
	Clock = declare(Kind{Code: "clock", Severity: Warn, Ends: WithMember,
		Text:   "the clock of {object} differs from the clock of {node} by {offset}",
		Remedy: "check time synchronization (chrony, systemd-timesyncd) on both. Leases do not depend on the clock, but logs and certificates do"})
	ProfileNotKept = declare(Kind{Code: "profile-not-kept", Severity: Warn, Ends: WithMember,
		Text:   "the requirements of timing profile {profile} are not met: {why}",
		Remedy: "fix the cause on {object}, or choose a slower profile"})
	Unwell = declare(Kind{Code: "unwell", Severity: Warn, Ends: WithMember,
		Text:   "{object} reports a problem: {note}",
		Remedy: "run hanode status on {object}"})
	OldDaemon = declare(Kind{Code: "old-daemon", Severity: Info, Ends: WithMember,
		Text:   "the daemon on {object} is still running old code, because its executable was replaced after it started",
		Remedy: "see hanode upgrade status for the restart sequence; when {object} is next, run systemctl restart {unit} there"})
	CertExpires = declare(Kind{Code: "cert-expires", Severity: Info, Worst: Crit, Ends: WithMember,
		Text:   "the certificate of {object} {state}",
		Remedy: "make sure that {object} is running and can reach a node, which triggers the renewal; check hanode cert status and the log on {object}"})
)

// Of this node.
var (
	Late = declare(Kind{Code: "late", Severity: Warn,
		Text:   "{object} is responding too slowly: {note}",
		Remedy: "check for high load, a paused virtual machine or a slow console; collect diagnostics with hanode debug bundle"})
	NotRealtime = declare(Kind{Code: "not-realtime", Severity: Warn, Stays: true,
		Text:   "cannot enable real-time scheduling or lock memory: {error}",
		Remedy: "grant the daemon these privileges, or use profile normal or slower; see docs/getting-started/install.md"})
	NotHurried = alike(NotRealtime,
		"cannot enable real-time scheduling: {error}",
		"restart hanode on this node; see docs/getting-started/install.md")
	Guard = declare(Kind{Code: "guard", Severity: Crit, Lasts: 10 * time.Minute,
		Text:   "the guard process exited or stopped responding, and was restarted",
		Remedy: "check the log for the guard's messages"})
	Spec = declare(Kind{Code: "spec", Severity: Crit,
		Text:   "part of the spec could not be applied on this node: {errors}",
		Remedy: "fix the reported problem; hanode retries every {time}"})
	StoreStalled = declare(Kind{Code: "store-stalled", Severity: Warn,
		Text:   "{what}",
		Remedy: "check the disk that holds the state directory"})
	StoreDiskFull = declare(Kind{Code: "store-disk-full", Severity: Warn, Stays: true,
		Text:   "{what}",
		Remedy: "free up space on the disk that holds the state directory"})
	StoreBallast = declare(Kind{Code: "store-ballast", Severity: Warn, Stays: true,
		Text:   "{what}",
		Remedy: "free up space on the disk that holds the state directory"})
	StoreHopeless = declare(Kind{Code: "store-hopeless", Severity: Crit,
		Text:   "{what}",
		Remedy: "check the disk that holds the state directory; the daemon is handing over its services and will then exit"})
	// LastCopy names a service, and is told as urgently as what is about the cluster: this node ends within a minute.
	LastCopy = declare(Kind{Code: "last-copy", Severity: Crit, Stays: true,
		Text:   "{node} is shutting down but has the only complete replica of {object}. It keeps running for up to {time} while another replica catches up ({copy})",
		Remedy: "if the daemon exits before then, start hanode on {node} again, because no other node can run {object}"})
)

// Of a service.
var (
	Down = declare(Kind{Code: "down", Severity: Crit, Ends: WithService,
		Text:   "{what}",
		Remedy: "{orders}"})
	Unreachable = declare(Kind{Code: "unreachable", Severity: Crit, Ends: WithService,
		Text:   "clients cannot reach {object} on {node}: {why}",
		Remedy: "check the cable, the switch and the interface; if the node has moved to another network, change the VIP in the spec"})
	NotReady = declare(Kind{Code: "not-ready", Severity: Warn, Ends: WithService,
		Text:   "{node} is not ready to run {object}: {why}",
		Remedy: "fix the cause on {node}; hanode checks again automatically"})
	Held = declare(Kind{Code: "held", Severity: Crit, Ends: WithService,
		Text:   "{object} is held: {why}",
		Remedy: "find out why the service keeps failing, then run hanode service clear {object}"})
	// FailedOver stands until somebody acknowledges it.
	FailedOver = declare(Kind{Code: "failed-over", Severity: Warn, Ends: WithService,
		Text:   "{object} failed over automatically from {from} to {to}: {sentence}",
		Remedy: "review hanode explain {decision}, then run hanode alarm ack failed-over"})
	SwitchoverMissed = declare(Kind{Code: "switchover-missed", Severity: Warn, Ends: WithService,
		Text:   "the switchover of {object} to {node} scheduled for {time} did not take place: {why}",
		Remedy: "run hanode switchover {object} now, or reschedule it; to clear this alarm, run hanode switchover {object} --cancel"})
	HookFailed = declare(Kind{Code: "hook-failed", Severity: Warn, Ends: WithService,
		Text:   "{error} (on {node})",
		Remedy: "fix the hook's program, then run hanode alarm ack hook-failed"})
	DNSLate = declare(Kind{Code: "dns-late", Severity: Warn, Worst: Crit, Ends: WithService,
		Text:   "{state}",
		Remedy: "{remedy}; hanode retries every 5 s"})
	Gate = declare(Kind{Code: "gate", Severity: Crit, Ends: WithService,
		Text:   "cannot update the lease deadline in the kernel packet gate: {error}",
		Remedy: "restart hanode on this node"})
	NotShut = declare(Kind{Code: "not-shut", Severity: Crit, Ends: WithService,
		Text:   "cannot confirm that the service was fenced: {error}",
		Remedy: "check the service's processes on this node; the lease will expire automatically"})
	NotLowered = alike(NotShut,
		"cannot shorten the lease deadline in a gate: {error}",
		"check the log on this node; automatic failover will be possible again in {time}")
	NoGuard = declare(Kind{Code: "no-guard", Severity: Warn, Stays: true, Ends: WithService,
		Text:   "the guard cannot freeze or kill the processes of {object}, because cgroup v2 is not available on this node",
		Remedy: "mount cgroup2, or set Delegate=yes in hanode.service"})
	FenceUnverified = declare(Kind{Code: "fence-unverified", Severity: Crit, Ends: WithService,
		Text:   "{node} may be unable to fence {object}, so it could run on two nodes after a failover: {why}",
		Remedy: "fix the cause on {node}; see docs/concepts/fencing.md"})
	Processes = declare(Kind{Code: "processes", Severity: Crit, Ends: WithService,
		Text:   "{error}",
		Remedy: "check the service's processes on this node"})
	OldCode = declare(Kind{Code: "old-code", Severity: Info, Ends: WithService,
		Text:   "{object} is still running old code on {node}, because {file} was replaced after it started",
		Remedy: "{command}"})
	Checks = declare(Kind{Code: "checks", Severity: Warn, Ends: WithService,
		Text:   "cannot run the checks: {error}",
		Remedy: "fix the checks in the spec"})
)

// Of a service's data.
var (
	Volume = declare(Kind{Code: "volume", Severity: Crit, Ends: WithCopy,
		Text:   "the data of {object} is not available on this node: {error}",
		Remedy: "fix the reported problem; hanode retries automatically"})
	DiskFailed = declare(Kind{Code: "disk-failed", Severity: Crit, Ends: WithCopy,
		Text:   "this node cannot serve the data of {object}: {why}",
		Remedy: "check the disk and the log on this node, remount its file system if that has shut down, then run hanode volume status {object}"})
	CopyFailed = alike(DiskFailed,
		"the replica of {object} on this node has failed: {why}",
		"check the disk and the log on this node, remount its file system if that has shut down, then run hanode volume status {object}")
	WriteFailed = alike(DiskFailed,
		"this node cannot write the data of {object}: {why}",
		"check the disk on this node")
	ResyncNoSpace = declare(Kind{Code: "resync-no-space", Severity: Crit, Ends: WithCopy,
		Text:   "the resync of {object} has paused because there is not enough disk space to keep this replica promotable: {space}. The replica keeps its last consistent state, which falls further behind",
		Remedy: "free up space on that disk, and the resync will continue; or discard the old state and copy everything again with hanode volume replace {object}/{volume} --node {node}"})
	DiskSlow = declare(Kind{Code: "disk-slow", Severity: Warn, Ends: WithCopy,
		Text:   "{what}",
		Remedy: "hanode volume status {object}"})
	DiskFull = declare(Kind{Code: "disk-full", Severity: Crit, Ends: WithCopy,
		Text:   "writes to {object} are failing because {disk}",
		Remedy: "free up space on that file system or enlarge it; see hanode volume status {object}"})
	ImageGrowthFailed = declare(Kind{Code: "image-growth-failed", Severity: Warn, Ends: WithCopy,
		Text:   "{what}",
		Remedy: "check the kernel log of the active node; the volume keeps its size, and the attempt is repeated"})
	StandbySlow = declare(Kind{Code: "standby-slow", Severity: Warn, Ends: WithService,
		Text:   "writes to {service} are waiting for the replica on {node}",
		Remedy: "check the disk of {node} and the links to it; after {time}, the service continues without that replica"})
	StandbyBehind = declare(Kind{Code: "standby-behind", Severity: Warn, Ends: WithCopy,
		Text:   "the replica of {object} on {state}",
		Remedy: "keep this node running until the replica has caught up, because it may have the only complete data; see hanode volume status {object}"})
	Lag = declare(Kind{Code: "lag", Severity: Warn, Ends: WithCopy,
		Text:   "the replica of {object} on {state}",
		Remedy: "check the disk of that node and the link to it; see hanode volume status {object}"})
	SiteLag = declare(Kind{Code: "site-lag", Severity: Warn, Ends: WithCopy,
		Text:   "the replica of {object} on {state}",
		Remedy: "check the WAN link, and that max_rate in the remote block is higher than the write rate; see hanode volume status {object}"})
	SiteLost = declare(Kind{Code: "site-lost", Severity: Crit, Ends: WithService,
		Text:   "{object} may be down: {why}",
		Remedy: "check hanode site status; if {site} is powered off or does not own the service, run hanode site failover {object} --plan"})
	SiteSilent = declare(Kind{Code: "site-silent", Severity: Warn,
		Text:   "site {object} is unreachable. Its replicas are falling behind, and no service can move there",
		Remedy: "check that site and the WAN link; see hanode site status"})
	SiteRolledBack = declare(Kind{Code: "site-rolled-back", Severity: Crit, Ends: WithService,
		Text:   "site {site} was restored from a snapshot, and its data for {object} may be out of date. This node does not confirm its ownership, and keeps the local replica unchanged",
		Remedy: "to continue from this site's data, run hanode site switchover {object} --accept-loss; to continue from the restored data, run hanode volume resync {object} --node {node} --discard {object}"})
	OwnSiteRolledBack = alike(SiteRolledBack,
		"this site was restored from a snapshot, and its data for {object} may be out of date. Site {site} does not confirm this site's ownership, and keeps its replica unchanged",
		"to continue from the data at {site}, run hanode site switchover {object} --to {site} --accept-loss; to continue from the restored data, run hanode volume resync {object} --discard {object} on each node at {site}")
	SiteManual = declare(Kind{Code: "site-manual", Severity: Warn, Ends: WithService,
		Text:   "{object} would not fail over to its other site automatically: {why}",
		Remedy: "make sure that both sites and the arbiter can reach each other, and that the other site can take over; see hanode site status"})
	SiteSpec = declare(Kind{Code: "site-spec", Severity: Warn,
		Text:   "a service from site {object} cannot be added to the spec of this site: {why}",
		Remedy: "change the spec at either site; hanode retries automatically"})
	SiteDiffers = declare(Kind{Code: "site-differs", Severity: Warn, Ends: WithService,
		Text:   "{object} might fail to start at its other site: {why}",
		Remedy: "make users, groups and same_files identical on the nodes of both sites; see hanode site status"})
	SiteClock = declare(Kind{Code: "site-clock", Severity: Warn,
		Text:   "the clocks of this site and site {object} differ: {how}",
		Remedy: "check time synchronization (chrony, systemd-timesyncd) at both sites"})
	SpecReverted = declare(Kind{Code: "spec-reverted", Severity: Warn, Ends: WithService,
		Text:   "{what}",
		Remedy: "if you still want the change, apply it again with hanode spec edit at the site that owns {object}"})
	CheckpointLate = declare(Kind{Code: "checkpoint-late", Severity: Warn, Ends: WithCopy,
		Text:   "{what}",
		Remedy: "check whether that process is hung; check that it marks its changes with hanode_begin and hanode_end in C, or update in Python (see docs/guides/replicated-memory.md)"})
	ReplicaHeld = declare(Kind{Code: "replica-held", Severity: Crit, Ends: WithCopy,
		Text:   "{node} has stopped replicating {object}: {why}",
		Remedy: "to see what exists only on this replica and how to keep it, run hanode volume resync {object} --node {node} --plan; to overwrite it, run hanode volume resync {object} --node {node} --discard {object}"})
	Divergent = declare(Kind{Code: "divergent", Severity: Warn, Ends: WithCopy,
		Text:   "{node} has divergent writes of {object} that exist on no other node: {operations}",
		Remedy: "review them with hanode volume divergent list {object}"})
	CopiesDiffer = declare(Kind{Code: "copies-differ", Severity: Crit, Ends: WithCopy,
		Text:   "{object} has files that differ from the active node ({count} on {node}). The first is {path}: {what}",
		Remedy: "list the differences with hanode volume verify {object} --node {node}; check the disks of both nodes, then run hanode volume resync {object} --node {node}"})
	// Disconnected is kept over restarts, as what it is about is.
	Disconnected = declare(Kind{Code: "disconnected", Severity: Warn, Ends: WithService,
		Text:   "the replica of {object} on this node was disconnected by an operator",
		Remedy: "hanode volume connect {object} --node {node}"})
	DeadMount = declare(Kind{Code: "dead-mount", Severity: Warn, Ends: WithService,
		Text:   "a container on {node} has a stale mount of a volume of {object} and cannot access its files: {holders}",
		Remedy: "restart that container; to prevent this, run it as a process of {object}, or mount the parent directory with rslave propagation"})
)

// RewindFailed is raised by a node whose promotion cannot apply a committed patch.
var RewindFailed = declare(Kind{Code: "rewind-failed", Severity: Crit,
	Text:   "{object} is down because its rewind cannot be completed: {why}",
	Remedy: "fix the cause on this node, for example by freeing disk space; hanode retries automatically. To see the attempts, run hanode explain {object}"})
