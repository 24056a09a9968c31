package alarm

const askStatus = "hanode status {object} shows the command that starts it"

// Alarms about a second site.
var (
	SiteLost = declare(Kind{Code: "site-lost", Severity: Crit, Ends: WithService, Part: Outage,
		Text: "{object} may be down: {why}",
		Remedy: "check hanode site status; if {site} is powered off, run " +
			"hanode site failover {object} --plan",
		Section: SiteSection,
		Meaning: "The site that owns the service is unreachable, or neither site owns it.",
		Action:  "See [A site is lost](../troubleshooting/site-failures.md#a-site-is-lost)."})
	SiteUnowned = variant(SiteLost, SiteLost.Text, askStatus)

	SiteSilent = declare(Kind{Code: "site-silent", Severity: Warn, Part: Cause,
		Text:    "site {object} is unreachable. Its replicas are falling behind, and no service can move there",
		Remedy:  "check that site and the WAN link; see hanode site status",
		Section: SiteSection,
		Meaning: "The site that stores the remote replicas is unreachable.",
		Action:  "Check that site and the WAN link."})
	SiteNotLinked = variant(SiteSilent,
		"site {object} is up, but has not linked with {node}",
		"check the WAN link from {node}; if {node} replaces a node with the same name, run {command} at {object}")
	SiteUnlinked = variant(SiteSilent,
		"site {object} is not linked to this site, so nothing is replicated and no service can move there",
		"to link the sites again, {commands}")

	SiteLag = declare(Kind{Code: "site-lag", Severity: Warn, Ends: WithCopy, Part: Consequence,
		Text: "the replica of {object} on {state}",
		Remedy: "check the WAN link, and that max_rate in the remote block is higher than the write rate; see " +
			"hanode volume status {object}",
		Section: SiteSection,
		Meaning: "The replication lag of a remote replica exceeds its `max_lag`, or writes are being throttled to " +
			"stay within it.",
		Action: "Check the WAN link and `max_rate`."})

	SiteManual = declare(Kind{Code: "site-manual", Severity: Warn, Ends: WithService, Part: Consequence,
		Text: "{object} would not fail over to its other site automatically: {why}",
		Remedy: "make sure that both sites and the arbiter can reach each other, and that the other site can take " +
			"over; see hanode site status",
		Section: SiteSection,
		Meaning: "The service has `site_failover = \"automatic\"`, but automatic failover is currently not possible.",
		Action:  "Check the arbiter and the links to it."})

	SiteRolledBack = declare(Kind{Code: "site-rolled-back", Severity: Crit, Ends: WithService,
		Text: "site {site} was restored from a snapshot, and its data for {object} may be out of date. This node " +
			"does not confirm its ownership, and keeps the local replica unchanged",
		Remedy: "to continue from this site's data, run hanode site switchover {object} --accept-loss; to continue " +
			"from the restored data, run hanode volume resync {object} --node {node} --discard {object}",
		Section: SiteSection,
		Meaning: "The site that owns the service was restored from a snapshot. The other site does not confirm its " +
			"ownership, and keeps its own replica unchanged.",
		Action: "[Choose which data to keep](../troubleshooting/site-failures.md#a-site-was-restored-from-a-snapshot)."})
	SiteRolledBackBeforeService = variant(SiteRolledBack, SiteRolledBack.Text, askStatus)
	OwnSiteRolledBack           = variant(SiteRolledBack,
		"this site was restored from a snapshot, and its data for {object} may be out of date. Site {site} "+
			"does not confirm this site's ownership, and keeps its replica unchanged",
		"to continue from the data at {site}, run hanode site switchover {object} --to {site} --accept-loss; "+
			"to continue from the restored data, run hanode volume resync {object} --discard {object} on each "+
			"node at {site}")

	SiteSpec = declare(Kind{Code: "site-spec", Severity: Warn,
		Text:    "a service from site {object} cannot be added to the spec of this site: {why}",
		Remedy:  "change the spec at either site; hanode retries automatically",
		Section: SiteSection,
		Meaning: "A service from the other site conflicts with the spec of this site, or has an older block that could delete restore points. The site that owns the service raises the alarm too.",
		Action:  "Change the name, address or path given in the alarm, or apply the newer block at the other site."})
	SiteSpecNotCopied = variant(SiteSpec,
		"the latest spec of {object} has not been accepted by site {site}. Planned moves are refused, and a site failover would not use that spec",
		"run hanode status at {site} to see the cause")

	SiteDiffers = declare(Kind{Code: "site-differs", Severity: Warn, Ends: WithService,
		Text:    "{object} might fail to start at its other site: {why}",
		Remedy:  "correct that on the named nodes; hanode verify {object} shows the details",
		Section: SiteSection,
		Meaning: "A user, a group or one of the `same_files` differs between the nodes of the two sites, or a node of the second site has failed verification. Planned " +
			"moves between the sites may be refused until this is fixed.",
		Action: "Make them identical, or follow the remedy of `hanode verify`."})

	SiteClock = declare(Kind{Code: "site-clock", Severity: Warn,
		Text:    "the clocks of this site and site {object} differ: {how}",
		Remedy:  "check time synchronization (chrony, systemd-timesyncd) at both sites",
		Section: SiteSection,
		Meaning: "The clocks of the two sites differ by more than a second.",
		Action:  "Check time synchronization at both sites."})

	SpecReverted = declare(Kind{Code: "spec-reverted", Severity: Warn, Ends: WithService,
		Text:    "{what}",
		Remedy:  "if you still want the change, apply it again with hanode spec edit at the site that owns {object}",
		Section: SiteSection,
		Meaning: "A spec change had not reached the other site when that site took over the service, so the change " +
			"was reverted. Restoring a site from an older backup has the same effect.",
		Action: "Find the change with `hanode spec show VERSION`, and apply it again at the site that owns the " +
			"service.",
		Clears: "When the replaced lines are applied again, or after 24 hours"})

	ResyncNoSpace = declare(Kind{Code: "resync-no-space", Severity: Crit, Ends: WithCopy,
		Text: "the resync of {object} has paused because there is not enough disk space to keep this replica " +
			"promotable: {space}. The replica keeps its last consistent state, which falls further behind",
		Remedy: "free up space on that disk, and the resync will continue; or discard the old state and copy " +
			"everything again with hanode volume replace {object} --node {node}",
		Section: SiteSection,
		Meaning: "A replica at the second site does not have enough disk space to " +
			"[stay promotable during its resync](../internals/replication.md#a-replica-in-repair-stays-promotable). " +
			"It keeps its last consistent state, which falls further behind.",
		Action: "Free up disk space there, and the resync continues. Alternatively, discard that state with " +
			"`hanode volume replace SERVICE --node NODE`."})
)
