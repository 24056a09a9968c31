package api

import "cmp"

// The table of operations. To add one, write an entry here, its handler in a package below
// internal/daemon/operate, a line in bind.go there, and its command in cmd/hanode. "make docs" then updates the
// API reference, which takes the description of each request field from its doc tag.

// Inspecting the cluster.
var (
	OpVersion = Define[None, *Version](Operation{Name: "version", Route: "GET /v1/version", Role: RoleRead,
		Summary: "Returns the version and feature level of the daemon."})
	OpStatus = Define[StatusQuery, *Status](Operation{Name: "status", Route: "GET /v1/status", Role: RoleRead, Query: []string{"local"},
		Summary: "Returns the state of the cluster and its services. Works without quorum."})
	OpExplain = Define[string, *Explanation](Operation{Name: "explain", Route: "GET /v1/explain", Role: RoleRead, Query: []string{"target"},
		Summary: "Explains a service, a decision or an alarm code. Without `target`, explains the latest decision."})
	OpEvents = defineFeed(Operation{Name: "events", Route: "POST /v1/events", Role: RoleRead,
		Summary: "Streams the event log, oldest first. With `follow`, waits for new events."})
	OpDecisions = Define[int, []Decision](Operation{Name: "decisions", Route: "GET /v1/decisions", Role: RoleRead, Query: []string{"newest"},
		Summary: "Lists the recorded decisions, oldest first. `newest` limits the list to that many of the latest."})
	OpWait = Define[WaitRequest, *Outcome](Operation{Name: "wait", Route: "POST /v1/wait", Role: RoleRead,
		Summary: "Waits until a service is `active`, `in-sync`, `protected`, `locally-protected` or `remote-in-sync`."})
	OpDebugBundle = defineDownload(Operation{Name: "debug bundle", Route: "GET /v1/debug/bundle", Role: RoleRead,
		Summary: "Collects diagnostics for a bug report. The archive contains no keys or tokens."})
)

// Alarms and checks.
var (
	OpAlarms = Define[None, []Alarm](Operation{Name: "alarm list", Route: "GET /v1/alarms", Role: RoleRead,
		Summary: "Lists the alarms of all reachable nodes."})
	OpAckAlarm = Define[AckRequest, *Outcome](Operation{Name: "alarm ack", Route: "POST /v1/alarms/ack", Role: RoleOperate,
		Summary: "Acknowledges an alarm. The alarm stays active until its cause is fixed."})
	OpAlertTest = Define[AlertRequest, *Outcome](Operation{Name: "alert test", Route: "POST /v1/alerts/test", Role: RoleOperate,
		Button: "Test alerts", Summary: "Sends a test alarm to one alert, or to all alerts if `name` is empty."})
	OpChecks = Define[None, []CheckLine](Operation{Name: "check list", Route: "GET /v1/checks", Role: RoleRead,
		Summary: "Lists all checks with their state on each reachable node."})
	OpCheck = Define[CheckRequest, *Outcome](Operation{Name: "check", Route: "POST /v1/checks/order", Role: RoleOperate,
		Summary: "Runs, pauses or resumes a check.", Actions: []Action{
			{Name: CheckRun, Summary: "Runs the check once."},
			{Name: CheckPause, Confirm: ConfirmPrompt, Summary: "Pauses the check for `for_ms`."},
			{Name: CheckResume, Summary: "Resumes a paused check."},
		}})
)

// The spec.
var (
	OpSpec = Define[uint64, *SpecText](Operation{Name: "spec show", Route: "GET /v1/spec", Role: RoleRead, Query: []string{"version"},
		Summary: "Returns the current spec, or an earlier version."})
	OpSpecLog = Define[None, []SpecChange](Operation{Name: "spec log", Route: "GET /v1/spec/log", Role: RoleRead,
		Summary: "Lists the versions of the spec."})
	OpApply = Define[ApplyRequest, *Outcome](Operation{Name: "apply", Route: "POST /v1/spec/apply", Role: RoleOperate, Strict: true,
		Confirm: ConfirmPrompt, Raise: map[string]Level{"remove": ConfirmTyped},
		Summary: "Validates a spec on every affected node, then applies it. `remove` must list the services that the new spec drops."},
		func(r ApplyRequest) []string { return r.Remove })
	OpValidate = Define[ValidateRequest, *Validation](Operation{Name: "validate", Route: "POST /v1/members/validate", Role: RoleMember,
		Summary: "Checks whether this node can run a spec. Nodes call it on each other during `apply`."})
)

// Services.
var (
	OpSwitchover = Define[MoveRequest, *Outcome](Operation{Name: "switchover", Route: "POST /v1/switchover", Role: RoleOperate, Confirm: ConfirmPrompt,
		Button: "Switch over", Args: "{service} --to {to}", Summary: "Moves a service to another node without data loss."})
	OpFailover = Define[MoveRequest, *Outcome](Operation{Name: "failover", Route: "POST /v1/failover", Role: RoleOperate, Confirm: ConfirmPrompt,
		Button: "Fail over", Args: "{service} --to {to}", Summary: "Moves a service from an unhealthy or unreachable node to a node that is in sync."})
	OpFailback = Define[MoveRequest, *Outcome](Operation{Name: "failback", Route: "POST /v1/failback", Role: RoleOperate, Confirm: ConfirmPrompt,
		Button: "Fail back", Args: "{service}", Summary: "Moves a service, or all services, back to the preferred node."})
	OpForce = Define[ForceRequest, *Outcome](Operation{Name: "force", Route: "POST /v1/force", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Promotes a node that is not in sync. Acknowledged writes may be lost. Set `loses` to the `risk` of the plan."},
		func(r ForceRequest) []string { return []string{r.Service} })
	OpApprove = Define[ApproveRequest, *Outcome](Operation{Name: "approve", Route: "POST /v1/approve", Role: RoleOperate, Confirm: ConfirmPrompt,
		Summary: "Approves a pending failover, or declines it if `yes` is false."})
	OpService = Define[ServiceRequest, *Outcome](Operation{Name: "service", Route: "POST /v1/service", Role: RoleOperate,
		Summary: "Starts or stops a service, or changes where it may run.", Actions: []Action{
			{Name: ActionStart, Summary: "Starts a stopped service."},
			{Name: ActionStop, Confirm: ConfirmRequired, Summary: "Stops the service on all nodes."},
			{Name: ActionRestart, Confirm: ConfirmRequired, Summary: "Restarts the service on its active node."},
			{Name: ActionClear, Summary: "Resets the failure and failover counts."},
			{Name: ActionAvoid, Confirm: ConfirmPrompt, Summary: "Keeps the service off `node`, optionally for `for_ms`."},
			{Name: ActionAllow, Summary: "Allows the service on `node` again, or on all its nodes."},
			{Name: ActionMoveAt, Summary: "Schedules a switchover to `node` for the time `at`."},
			{Name: ActionMoveCancel, Summary: "Cancels the scheduled switchover."},
		}})
	OpPause = Define[PauseRequest, *Outcome](Operation{Name: "pause", Route: "POST /v1/pause", Role: RoleOperate,
		Summary: "Suspends automatic restarts and failovers for `for_ms`."})
	OpResume = Define[PauseRequest, *Outcome](Operation{Name: "resume", Route: "POST /v1/resume", Role: RoleOperate,
		Button: "Resume", Args: "{service}", Summary: "Resumes automatic restarts and failovers."})
)

// Volumes. Callers use CallVolume, which also works with older daemons.
var (
	OpVolumeStatus = Define[VolumeRequest, *VolumeAnswer](Operation{Name: "volume status", Route: "GET /v1/volume", Role: RoleRead,
		Query: []string{"service", "volume"}, Actions: []Action{{Name: VolumeStatus}},
		Summary: "Returns the position and replication lag of each replica of a service."})
	OpVolume = Define[VolumeRequest, *VolumeAnswer](Operation{Name: "volume", Route: "POST /v1/volume", Role: RoleOperate,
		Summary: "Manages the replicas and divergent sets of a service.", Actions: []Action{
			{Name: VolumeStatus, Summary: "Returns the state of the replicas."},
			{Name: VolumeVerify, Summary: "Compares the replicas with the active node, byte for byte."},
			{Name: VolumeResync, Confirm: ConfirmPrompt, Strict: true, Summary: "Resynchronizes a replica from the active node."},
			{Name: VolumeReplace, Confirm: ConfirmTyped, Strict: true, Summary: "Recreates a replica, for example after a disk failure."},
			{Name: VolumeDisconnect, Confirm: ConfirmRequired, Summary: "Stops replication to `node`."},
			{Name: VolumeConnect, Summary: "Resumes replication to `node`."},
			{Name: VolumeAdopt, Confirm: ConfirmRequired, Strict: true, Summary: "Turns the directory `dir` into a volume."},
			{Name: VolumeRelease, Confirm: ConfirmRequired, Strict: true, Summary: "Turns a former volume into a plain directory."},
			{Name: VolumeDivergent, Summary: "Lists the divergent sets."},
			{Name: VolumeDiff, Summary: "Compares `set` with the volume."},
			{Name: VolumeRestore, Strict: true, Summary: "Copies `file` from `set` to `dir`."},
			{Name: VolumeMerge, Confirm: ConfirmRequired, Strict: true, Summary: "Merges `set` into the volume."},
			{Name: VolumeDiscard, Confirm: ConfirmTyped, Strict: true, Summary: "Permanently deletes the files of `volume` from `set`, or the whole set if `volume` is empty."},
			{Name: VolumeRead, Summary: "Reads part of a set. Nodes use it during a merge."},
		}},
		func(r VolumeRequest) []string { return []string{r.Service} })
)

// Members.
var (
	OpMembers = Define[None, []Member](Operation{Name: "member list", Route: "GET /v1/members", Role: RoleRead,
		Summary: "Lists the members with their votes, addresses and links."})
	OpTokenCreate = Define[TokenRequest, *Token](Operation{Name: "token create", Route: "POST /v1/token", Role: RoleAdmin, NoPlan: true,
		Summary: "Creates a single-use token with which a node or a witness joins the cluster."})
	OpMemberSet = Define[MemberRequest, *Outcome](Operation{Name: "member set", Route: "POST /v1/members/set", Role: RoleOperate,
		Summary: "Changes the address and links of a member."})
	OpMemberReplace = Define[MemberRequest, *Outcome](Operation{Name: "member replace", Route: "POST /v1/members/replace", Role: RoleAdmin, Confirm: ConfirmRequired,
		Summary: "Returns a token with which a new member replaces the member of the same name."})
	OpMemberRemove = Define[MemberRequest, *Outcome](Operation{Name: "member remove", Route: "POST /v1/members/remove", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Permanently removes a member and revokes its certificate."},
		func(r MemberRequest) []string { return []string{r.Name} })
	OpDrain = Define[MemberRequest, *Outcome](Operation{Name: "member drain", Route: "POST /v1/members/drain", Role: RoleOperate, Confirm: ConfirmPrompt,
		Summary: "Moves all services off a node and keeps them off it."})
	OpUndrain = Define[MemberRequest, *Outcome](Operation{Name: "member undrain", Route: "POST /v1/members/undrain", Role: RoleOperate,
		Summary: "Allows a drained node to run services again."})
	OpLeave = Define[LeaveRequest, *Outcome](Operation{Name: "leave", Route: "POST /v1/leave", Role: RoleAdmin, Confirm: ConfirmRequired,
		Summary: "Removes this node from the cluster. Its daemon then exits."})
	OpLeader = Define[None, *Leadership](Operation{Name: "leader", Route: "GET /v1/leader", Role: RoleRead,
		Summary: "Returns the Raft leader."})
	OpTransferLeader = Define[LeaderRequest, *Outcome](Operation{Name: "leader transfer", Route: "POST /v1/leader/transfer", Role: RoleOperate,
		Summary: "Transfers Raft leadership to another member. No service moves."})
	OpRecover = Define[RecoverRequest, *Outcome](Operation{Name: "recover", Route: "POST /v1/recover", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Creates a new single-node cluster from this node after a permanent loss of quorum."},
		func(r RecoverRequest) []string { return []string{r.Keep} })
)

// Sites.
var (
	OpSiteStatus = Define[SiteQuery, *SiteStatus](Operation{Name: "site status", Route: "GET /v1/sites", Role: RoleRead, Query: []string{"local", "fresh", "replica", "claimant"},
		Summary: "Returns the site that owns each service, the WAN links and the replication lag of each remote replica."})
	OpSiteInvite = Define[SiteRequest, *Token](Operation{Name: "site invite", Route: "POST /v1/sites/invite", Role: RoleAdmin, NoPlan: true,
		Summary: "Creates a single-use token with which another site links to this one."})
	OpSiteJoin = Define[SiteRequest, *Outcome](Operation{Name: "site join", Route: "POST /v1/sites/join", Role: RoleAdmin, NoPlan: true,
		Summary: "Links this site to the site that created `token`."})
	OpSiteRemove = Define[SiteRequest, *Outcome](Operation{Name: "site remove", Route: "POST /v1/sites/remove", Role: RoleAdmin, Confirm: ConfirmTyped,
		Button: "Remove site", Args: "{site}", Summary: "Removes the link to a site, or only the remote node `name`."},
		func(r SiteRequest) []string {
			if r.GoneForGood {
				return []string{r.Site + " is gone for good"} // released name
			}
			return []string{cmp.Or(r.Name, r.Site)}
		})
	OpSiteSwitchover = Define[SiteMoveRequest, *Outcome](Operation{Name: "site switchover", Route: "POST /v1/sites/switchover", Role: RoleOperate,
		Confirm: ConfirmPrompt, Raise: map[string]Level{"accept_loss": ConfirmRequired},
		Button: "Switch sites", Args: "{service}", Summary: "Moves a service to its other site. Either site accepts the request."})
	OpSiteFailback = Define[SiteMoveRequest, *Outcome](Operation{Name: "site failback", Route: "POST /v1/sites/failback", Role: RoleOperate,
		Confirm: ConfirmPrompt, Raise: map[string]Level{"accept_loss": ConfirmRequired},
		Button: "Fail back to home site", Args: "{service}", Summary: "Moves a service back to its home site. Either site accepts the request."})
	OpSiteFailover = Define[SiteMoveRequest, *Outcome](Operation{Name: "site failover", Route: "POST /v1/sites/failover", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Takes over a service from a site that is powered off. The latest writes may be lost."}, serviceOrAll)
	OpSiteClaim = Define[SiteMoveRequest, *Outcome](Operation{Name: "site claim", Route: "POST /v1/sites/claim", Role: RoleAdmin, Confirm: ConfirmTyped,
		Summary: "Lets this site run a service after a restart while the other site is unreachable."}, serviceOrAll)
	OpArbiterStatus = Define[None, *ArbiterStatus](Operation{Name: "site arbiter status", Route: "GET /v1/sites/arbiter", Role: RoleRead,
		Summary: "Checks whether each site can reach the arbiter."})
	OpArbiterJoin = Define[SiteRequest, *Outcome](Operation{Name: "site arbiter join", Route: "POST /v1/sites/arbiter/join", Role: RoleAdmin,
		Summary: "Connects the linked sites to the arbiter that created `token`. Without a token, shares this site's arbiter with the linked sites."})
	OpArbiterRemove = Define[SiteRequest, *Outcome](Operation{Name: "site arbiter remove", Route: "POST /v1/sites/arbiter/remove", Role: RoleAdmin, Confirm: ConfirmRequired,
		Summary: "Removes the arbiter from the linked sites."})
)

func serviceOrAll(r SiteMoveRequest) []string { return []string{cmp.Or(r.Service, "all")} }

// Maintenance and access.
var (
	OpUpgradeStatus = Define[None, *UpgradeStatus](Operation{Name: "upgrade status", Route: "GET /v1/upgrade", Role: RoleRead,
		Summary: "Returns the version of each member and the feature level of the cluster."})
	OpUpgradeFinish = Define[UpgradeRequest, *Outcome](Operation{Name: "upgrade finish", Route: "POST /v1/upgrade/finish", Role: RoleAdmin, Confirm: ConfirmTyped,
		Button: "Finish upgrade", Summary: "Raises the feature level to the highest that all members support. Members cannot be downgraded afterwards."})
	OpBackup = defineDownload(Operation{Name: "backup", Route: "GET /v1/backup", Role: RoleAdmin,
		Summary: "Returns a backup of the cluster state. It contains the private key of the certificate authority."})
	OpCertStatus = Define[None, *CertStatus](Operation{Name: "cert status", Route: "GET /v1/cert", Role: RoleRead,
		Summary: "Returns the expiry date of each member's certificate."})
	OpCertRenew = Define[CertRequest, *Outcome](Operation{Name: "cert renew", Route: "POST /v1/cert/renew", Role: RoleAdmin, Confirm: ConfirmPrompt,
		Button: "Renew certificates", Summary: "Renews the certificate of one member, or of all members if `member` is empty."})
	OpKeyRotate = Define[KeyRequest, *Outcome](Operation{Name: "key rotate", Route: "POST /v1/keys/rotate", Role: RoleAdmin, Confirm: ConfirmPrompt,
		Button: "Rotate gossip key", Summary: "Replaces the gossip encryption key."})
	OpOperators = Define[None, []RemoteOperator](Operation{Name: "operator list", Route: "GET /v1/operators", Role: RoleRead,
		Summary: "Lists the remote operators."})
	OpOperatorCreate = Define[OperatorRequest, *Pass](Operation{Name: "operator create", Route: "POST /v1/operators/create", Role: RoleAdmin, NoPlan: true,
		Summary: "Creates a credential for a remote operator. It replaces any earlier credential with that name."})
	OpOperatorRemove = Define[OperatorRequest, *Outcome](Operation{Name: "operator remove", Route: "POST /v1/operators/remove", Role: RoleAdmin, Confirm: ConfirmPrompt,
		Summary: "Revokes the credential of a remote operator."})
)
