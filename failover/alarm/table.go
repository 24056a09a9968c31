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
		Text:   "the voters that are heard here are no majority: nothing can be decided",
		Remedy: "waiting for {members}"})
	NodeSilent = declare(Kind{Code: "node-silent", Severity: Warn, Ends: WithMember,
		Text:   "the node {object} is heard by nobody",
		Remedy: "look at {object} and its network; if it is gone for good: hanode member replace {object}"})
	WitnessLost = declare(Kind{Code: "witness-lost", Severity: Crit, Ends: WithMember,
		Text:   "the witness {object} is heard by nobody: without it the next failure stops the services",
		Remedy: "look at {object} and its network; if it is gone for good: hanode member replace {object}"})
	SetBack = declare(Kind{Code: "set-back", Severity: Crit,
		Text:   "{what}",
		Remedy: "put its state directory aside and let it join anew: hanode member replace {object}"})
	NotAdmitted = declare(Kind{Code: "not-admitted", Severity: Crit, Stays: true,
		Text:   "{refusal}",
		Remedy: "join this member again with a new token: hanode token create"})
	LinkDown = declare(Kind{Code: "link-down", Severity: Warn,
		Text:   "the path from {local} to {remote} is down, while {member} is heard on another one",
		Remedy: "look at the cable, the switch and the firewall (port 7400, tcp and udp) of that network"})
	DuplicateAddress = declare(Kind{Code: "duplicate-address", Severity: Crit, Lasts: time.Minute,
		Text:   "{what}",
		Remedy: "find the machine with this MAC and take the address away from it"})
	MACConflict = declare(Kind{Code: "mac-conflict", Severity: Crit, Lasts: 3 * time.Minute, // another cluster announces once a minute
		Text:   "{what}",
		Remedy: "set mac = \"{free}\" in the vip blocks of {object} and run hanode apply, or change the MAC of the other machine"})
	AddressMissing = declare(Kind{Code: "address-missing", Severity: Crit, Ends: WithMember,
		Text:   "{object} listens on {addresses}, which is on none of its interfaces, so no other member can reach it",
		Remedy: "restore the address; if the cluster has moved to new addresses, see hanode member readdress --help"})
	MoreAlarms = declare(Kind{Code: "more-alarms", Severity: Warn, Worst: Crit,
		Text:   "{count} more alarms stand on {object} than are listed: {codes}",
		Remedy: "mend what is listed: the next ones come up by themselves; the log of that daemon has them all"})
	AlertBroken = declare(Kind{Code: "alert-broken", Severity: Crit,
		Text:   "the alert {object} tells nobody: {error}",
		Remedy: "mend its program, then hanode alert test {object}"})
)

// Of what a member says of itself.
var (
	SlowLog = declare(Kind{Code: "slow-log", Severity: Warn, Ends: WithMember,
		Text:   "the disk of {object} takes {time} (p99) for a write to the log of decisions; {good} is good",
		Remedy: "put the state directory of {object} on a disk of its own, or a faster one"})
	DiskSpace = declare(Kind{Code: "disk-space", Severity: Warn, Worst: Crit, Ends: WithMember,
		Text:   "{free} MiB ({percent} %) are free on the disk of the state directory of {object}",
		Remedy: "make room on {object}"})
	Clock = declare(Kind{Code: "clock", Severity: Warn, Ends: WithMember,
		Text:   "the wall clock of {object} differs from that of {node} by {offset}",
		Remedy: "look at the time service (chrony, systemd-timesyncd) of both; leases do not depend on it, logs and certificates do"})
	ProfileNotKept = declare(Kind{Code: "profile-not-kept", Severity: Warn, Ends: WithMember,
		Text:   "profile {profile} is not kept: {why}",
		Remedy: "choose a slower profile, or find what keeps {object} from being on time"})
	Unwell = declare(Kind{Code: "unwell", Severity: Warn, Ends: WithMember,
		Text:   "{object} says of itself: {note}",
		Remedy: "hanode status, on {object}"})
	OldDaemon = declare(Kind{Code: "old-daemon", Severity: Info, Ends: WithMember,
		Text:   "the daemon on {object} still runs old code: its executable was replaced after it started",
		Remedy: "hanode upgrade status shows the order; when it is the turn of {object}, run there: systemctl restart {unit}"})
	CertExpires = declare(Kind{Code: "cert-expires", Severity: Info, Worst: Crit, Ends: WithMember,
		Text:   "the certificate of {object} {state}",
		Remedy: "it is renewed as soon as {object} is up and hears a node: hanode cert status; its own log says what keeps it"})
)

// Of this node.
var (
	Late = declare(Kind{Code: "late", Severity: Warn,
		Text:   "{object} was not on time: {note}",
		Remedy: "find what kept it: the load, a machine that was paused, a slow console; hanode debug bundle"})
	NotRealtime = declare(Kind{Code: "not-realtime", Severity: Warn, Stays: true,
		Text:   "real-time scheduling or locked memory was refused: {error}",
		Remedy: "profile normal at best; see docs/getting-started/install.md"})
	NotHurried = alike(NotRealtime,
		"real-time scheduling was refused: {error}",
		"restart hanode on this node; see docs/concepts/fencing.md")
	Guard = declare(Kind{Code: "guard", Severity: Crit, Lasts: 10 * time.Minute,
		Text:   "the guard ended, or hung; it is started again",
		Remedy: "look at the log of the guard"})
	Spec = declare(Kind{Code: "spec", Severity: Crit,
		Text:   "a part of the spec could not be put in force here: {errors}",
		Remedy: "mend what it names; it is tried again every {time}"})
	StoreStalled = declare(Kind{Code: "store-stalled", Severity: Warn,
		Text:   "{what}",
		Remedy: "look at the disk of the state directory"})
	StoreDiskFull = declare(Kind{Code: "store-disk-full", Severity: Warn, Stays: true,
		Text:   "{what}",
		Remedy: "look at the disk of the state directory"})
	StoreBallast = declare(Kind{Code: "store-ballast", Severity: Warn, Stays: true,
		Text:   "{what}",
		Remedy: "look at the disk of the state directory"})
	StoreHopeless = declare(Kind{Code: "store-hopeless", Severity: Crit,
		Text:   "{what}",
		Remedy: "the services are handed over and this daemon ends: look at the disk of the state directory"})
	// LastCopy names a service, and is told as urgently as what is about the cluster: this node ends within a minute.
	LastCopy = declare(Kind{Code: "last-copy", Severity: Crit, Stays: true,
		Text:   "{node} is being stopped and has the only whole copy of {object}. It goes on for up to {time} for that on {copy}",
		Remedy: "if it has ended before that: start hanode on {node}, for nobody else can serve {object}"})
)

// Of a service.
var (
	Down = declare(Kind{Code: "down", Severity: Crit, Ends: WithService,
		Text:   "{what}",
		Remedy: "{orders}"})
	Unreachable = declare(Kind{Code: "unreachable", Severity: Crit, Ends: WithService,
		Text:   "clients do not reach {object} on {node}: {why}",
		Remedy: "check the cable, the switch and the interface; if the node has moved to another network, change the VIP in the spec"})
	NotReady = declare(Kind{Code: "not-ready", Severity: Warn, Ends: WithService,
		Text:   "{node} could not run {object}: {why}",
		Remedy: "mend that on {node}: it is looked at again by itself"})
	Held = declare(Kind{Code: "held", Severity: Crit, Ends: WithService,
		Text:   "{object} is held: {why}",
		Remedy: "find out why it failed so often, then hanode service clear {object}"})
	// FailedOver stands until somebody acknowledges it.
	FailedOver = declare(Kind{Code: "failed-over", Severity: Warn, Ends: WithService,
		Text:   "{object} was moved from {from} to {to} by itself: {sentence}",
		Remedy: "read hanode explain {decision}, then hanode alarm ack failed-over"})
	SwitchoverMissed = declare(Kind{Code: "switchover-missed", Severity: Warn, Ends: WithService,
		Text:   "{object} was not switched over to {node} at {time}: {why}",
		Remedy: "hanode switchover {object}, or another time for it; hanode switchover {object} --cancel ends this alarm"})
	HookFailed = declare(Kind{Code: "hook-failed", Severity: Warn, Ends: WithService,
		Text:   "{error}, on {node}",
		Remedy: "mend its program; hanode alarm ack hook-failed"})
	DNSLate = declare(Kind{Code: "dns-late", Severity: Warn, Worst: Crit, Ends: WithService,
		Text:   "{state}",
		Remedy: "{remedy}; hanode tries again every 5 s"})
	Gate = declare(Kind{Code: "gate", Severity: Crit, Ends: WithService,
		Text:   "the kernel's gate did not take a deadline: {error}",
		Remedy: "restart hanode on this node"})
	NotShut = declare(Kind{Code: "not-shut", Severity: Crit, Ends: WithService,
		Text:   "could not make sure that everything is shut: {error}",
		Remedy: "the lease runs out by itself; look at the processes of the service"})
	NotLowered = alike(NotShut,
		"a gate did not take a lower deadline: {error}",
		"a standby takes over by itself again in {time}: look at the log of this node")
	NoGuard = declare(Kind{Code: "no-guard", Severity: Warn, Stays: true, Ends: WithService,
		Text:   "the processes of {object} cannot be frozen or killed by the guard: there is no cgroup v2 here",
		Remedy: "mount cgroup2, or give hanode.service Delegate=yes"})
	FenceUnverified = declare(Kind{Code: "fence-unverified", Severity: Crit, Ends: WithService,
		Text:   "{node} may be unable to fence {object}, so it could run on two nodes after a failover: {why}",
		Remedy: "fix the cause on {node}; see docs/concepts/fencing.md"})
	Processes = declare(Kind{Code: "processes", Severity: Crit, Ends: WithService,
		Text:   "{error}",
		Remedy: "look at the processes of the service on this node"})
	OldCode = declare(Kind{Code: "old-code", Severity: Info, Ends: WithService,
		Text:   "{object} still runs old code on {node}: {file} was replaced after it started",
		Remedy: "{command}"})
	Checks = declare(Kind{Code: "checks", Severity: Warn, Ends: WithService,
		Text:   "the checks do not run: {error}",
		Remedy: "mend the checks in the spec"})
)

// Of a service's data.
var (
	Volume = declare(Kind{Code: "volume", Severity: Crit, Ends: WithCopy,
		Text:   "the data of {object} are not served here: {error}",
		Remedy: "mend what it names; it is tried again by itself"})
	DiskFailed = declare(Kind{Code: "disk-failed", Severity: Crit, Ends: WithCopy,
		Text:   "the data of {object} cannot be served here: {why}",
		Remedy: "look at the disk and the log of this node, then hanode volume status {object}"})
	CopyFailed = alike(DiskFailed,
		"the copy of {object} here cannot be kept: {why}",
		"look at the disk and the log of this node, then hanode volume status {object}")
	WriteFailed = alike(DiskFailed,
		"the data of {object} cannot be written here: {why}",
		"look at the disk of this node")
	ResyncNoSpace = declare(Kind{Code: "resync-no-space", Severity: Crit, Ends: WithCopy,
		Text:   "the resync of {object} has no disk space to keep this replica promotable, and has stopped: {space}. The replica keeps its last consistent state, which gets older",
		Remedy: "free space on that disk; the resync then continues. Or give up the old state and copy everything again: hanode volume replace {object}/{volume} --node {node}"})
	DiskSlow = declare(Kind{Code: "disk-slow", Severity: Warn, Ends: WithCopy,
		Text:   "{what}",
		Remedy: "hanode volume status {object}"})
	DiskFull = declare(Kind{Code: "disk-full", Severity: Crit, Ends: WithCopy,
		Text:   "writers of {object} are told that there is no space: {disk}",
		Remedy: "make room on that file system, or give it more: hanode volume status {object}"})
	StandbySlow = declare(Kind{Code: "standby-slow", Severity: Warn, Ends: WithService,
		Text:   "writes of {service} wait for the copy on {node}",
		Remedy: "look at the disk of {node} and at the links to it; after {time} it is left behind"})
	StandbyBehind = declare(Kind{Code: "standby-behind", Severity: Warn, Ends: WithCopy,
		Text:   "the copy of {object} on {state}",
		Remedy: "wait, and leave this node on: nobody else may have everything; hanode volume status {object}"})
	Lag = declare(Kind{Code: "lag", Severity: Warn, Ends: WithCopy,
		Text:   "the copy of {object} on {state}",
		Remedy: "look at the link to that node and at its disk: hanode volume status {object}"})
	SiteLag = declare(Kind{Code: "site-lag", Severity: Warn, Ends: WithCopy,
		Text:   "the copy of {object} on {state}",
		Remedy: "look at the line to that site, and whether max_rate in its remote block leaves room for what is written: hanode volume status {object}"})
	SiteLost = declare(Kind{Code: "site-lost", Severity: Crit, Ends: WithService,
		Text:   "{object} may be down: {why}",
		Remedy: "hanode site status; if {site} is off or does not hold it: hanode site failover {object} --plan"})
	SiteSilent = declare(Kind{Code: "site-silent", Severity: Warn,
		Text:   "the site {object} is not heard: its copies grow old, and no service can move there",
		Remedy: "look at that site and at the line: hanode site status"})
	SiteRolledBack = declare(Kind{Code: "site-rolled-back", Severity: Crit, Ends: WithService,
		Text:   "{site} was restored from a snapshot, and its data of {object} may be old. This node does not confirm that site, and keeps its replica unchanged",
		Remedy: "to continue from this site's data: hanode site switchover {object} --accept-loss. To continue from the restored data: hanode volume resync {object} --node {node} --discard {object}"})
	OwnSiteRolledBack = alike(SiteRolledBack,
		"this site was restored from a snapshot, and its data of {object} may be old. {site} does not confirm it, and keeps its replica unchanged",
		"to continue from the data at {site}: hanode site switchover {object} --to {site} --accept-loss. To continue from the restored data, run on each node at {site}: hanode volume resync {object} --discard {object}")
	SiteManual = declare(Kind{Code: "site-manual", Severity: Warn, Ends: WithService,
		Text:   "{object} would not move to its other site by itself: {why}",
		Remedy: "both sites and the arbiter must reach each other, and the other site must be able to take over: hanode site status"})
	SiteSpec = declare(Kind{Code: "site-spec", Severity: Warn,
		Text:   "a service of {object} cannot be copied to this site: {why}",
		Remedy: "change the spec there or here; it is tried again by itself"})
	SiteDiffers = declare(Kind{Code: "site-differs", Severity: Warn, Ends: WithService,
		Text:   "{object} may not start at its other site: {why}",
		Remedy: "make users, groups and same_files equal on the nodes of both sites: hanode site status"})
	SiteClock = declare(Kind{Code: "site-clock", Severity: Warn,
		Text:   "the clocks of this site and of {object} differ: {how}",
		Remedy: "check the time service (chrony, systemd-timesyncd) at both sites"})
	SpecReverted = declare(Kind{Code: "spec-reverted", Severity: Warn, Ends: WithService,
		Text:   "{what}",
		Remedy: "if the change is still wanted, apply it again at the site that holds {object}: hanode spec edit"})
	CheckpointLate = declare(Kind{Code: "checkpoint-late", Severity: Warn, Ends: WithCopy,
		Text:   "{what}",
		Remedy: "look whether that process hangs, and whether it says when it changes the region: hanode_begin and hanode_end in C, update in Python (docs/guides/replicated-memory.md)"})
	ReplicaHeld = declare(Kind{Code: "replica-held", Severity: Crit, Ends: WithCopy,
		Text:   "{node} does not replicate {object}: {why}",
		Remedy: "see what only this replica has, and how to keep it: hanode volume resync {object} --node {node} --plan. To overwrite it: hanode volume resync {object} --node {node} --discard {object}"})
	Divergent = declare(Kind{Code: "divergent", Severity: Warn, Ends: WithCopy,
		Text:   "set aside on {node}: {operations} of {object} that nobody else has",
		Remedy: "look at them: hanode volume divergent list {object}"})
	CopiesDiffer = declare(Kind{Code: "copies-differ", Severity: Crit, Ends: WithCopy,
		Text:   "{count} files of {object} on {node} are not what the active has, first {path}: {what}",
		Remedy: "look at them: hanode volume verify {object} --node {node}; then check the disks of both nodes, and hanode volume resync {object} --node {node}"})
	// Disconnected is kept over restarts, as what it is about is.
	Disconnected = declare(Kind{Code: "disconnected", Severity: Warn, Ends: WithService,
		Text:   "the copy of {object} here was disconnected by an operator",
		Remedy: "hanode volume connect {object} --node {node}"})
	DeadMount = declare(Kind{Code: "dead-mount", Severity: Warn, Ends: WithService,
		Text:   "a container on {node} holds a disconnected mount of a volume of {object}, and cannot access its files: {holders}",
		Remedy: "restart that container; to prevent this, run it as a process of {object}, or mount the parent directory with rslave propagation"})
)
