package alarm

// Entry documents one alarm code in docs/reference/alarms.md. Its texts are Markdown, with links relative to that page.
type Entry struct {
	Kind    *Kind
	Meaning string
	Action  string
	Clears  string // when it clears, if that is not obvious from Lasts, Stays and Ends
}

// Section is a group of entries.
type Section struct {
	Title   string
	Entries []Entry
}

// Reference returns the documentation of all alarm codes.
func Reference() []Section {
	const (
		nodes    = "../troubleshooting/node-failures.md#"
		services = "../troubleshooting/service-failures.md#"
		storage  = "../troubleshooting/storage-failures.md#"
		sites    = "../troubleshooting/site-failures.md#"
	)
	return []Section{
		{"Cluster and members", []Entry{
			{NoQuorum, "This node cannot reach a majority of the voters.", "See [No quorum](" + nodes + "no-quorum).", "When quorum is restored"},
			{NodeSilent, "No member has received a heartbeat from a node for 5 s.", "See [A node is unreachable](" + nodes + "a-node-is-unreachable).", "When the node is reachable again"},
			{WitnessLost, "No member has received a heartbeat from the witness for 5 s. One more failure will stop the services.",
				"See [The witness is unreachable](" + nodes + "the-witness-is-unreachable).", "When the witness is reachable again"},
			{WitnessUnreachable, "No member has received a heartbeat from a witness for 5 s. Enough other voters are reachable for a failover.",
				"See [The witness is unreachable](" + nodes + "the-witness-is-unreachable).", "When the witness is reachable again, or `witness-lost` replaces the alarm"},
			{SetBack, "A member's Raft log is missing entries that it had acknowledged. Its disk or machine was rolled back, or the disk loses fsynced data. The member is isolated.",
				"Move its state directory out of the way and run `hanode member replace MEMBER`. See [The state directory is lost](" + nodes + "the-state-directory-is-lost).", "When the member is replaced"},
			{NotAdmitted, "The cluster refuses this member. It was removed, or a newer instance of it has joined, which happens when a state directory is restored or copied.",
				"Stop the member and [replace it](../guides/members.md#replacing-a-member). If the member works and its state is `up`, the alarm was caused by a repeated join request, and you can acknowledge it.", ""},
			{LinkDown, "A link to a member has been down for 10 s. The member is still reachable over another link, or by other members.", "Check the cable, switch and firewall of that network.", ""},
			{DuplicateAddress, "Another machine responds for a virtual IP.", "Locate the MAC address in the alarm with `ip neigh` or on the switch, and remove the IP address from that machine.", ""},
			{MACConflict, "Another cluster or a VRRP router uses the virtual MAC of a service.", "Set `mac` to the value that the alarm suggests. See [Virtual MACs](../guides/networks.md#virtual-macs).", ""},
			{AlternateInterface, "The interface of a virtual IP has lost its link, and an alternate interface replaces it.", "Check the cable and the switch port. The address returns after the link has been up for 10 s.", ""},
			{RouteFailed, "The kernel of the active node refuses a route or rule of the service. hanode retries every second.", "Correct the spec or the node's network configuration. See [Gateways](../guides/gateways.md).", ""},
			{AddressMissing, "None of the addresses that the node listens on is configured on an interface.", "Restore the address, or [move the cluster](../guides/networks.md#moving-a-whole-cluster).", ""},
			{MoreAlarms, "The services on a node have more alarms than the node lists, and this alarm counts the rest. Alarms about the cluster and its members are always listed.",
				"Fix the listed alarms. The others then appear automatically.", ""},
			{AlertBroken, "An alert cannot deliver its notifications.", "Fix its program or destination, then run `hanode alert test`.", ""},
		}},
		{"Member health", []Entry{
			{SlowLog, "Writes to the Raft log take more than 10 ms (99th percentile).", "Move the state directory to a dedicated or faster disk.", "When writes take less than 5 ms"},
			{DiskSpace, "The file system of the state directory has less than 10 % and less than 1 GiB free. The alarm is critical below 128 MiB.", "Free up disk space.", ""},
			{Clock, "The clocks of two members differ by more than 500 ms. Leases do not depend on these clocks.", "Check time synchronization on both members.", "When the difference is below 250 ms"},
			{ProfileNotKept, "A member's timers or heartbeats are too late for the current timing profile, or a feature that the profile requires is missing.",
				"Fix the cause given in the alarm, or set a slower `profile` in the spec.", ""},
			{Unwell, "A member reports that it is unhealthy.", "Run `hanode status` on that member.", ""},
			{OldDaemon, "A member's executable was replaced, but its daemon has not been restarted.", "Follow `hanode upgrade status`.", "When the daemon has been restarted"},
			{VerifyFailed, "A [scheduled verification](../guides/verify.md#scheduled-runs) found a failure, or a manual one found a failure that blocks a move. The object names the check, the service and the member.",
				"Follow the remedy in the alarm. To accept the finding, add the check to `verify_ignore`.", "When a later verification no longer finds the failure"},
			{CertExpires, "A member's certificate was not renewed in time. The severity is `info` with less than 29 days left, `warn` with less than 7 days, and `crit` on the last day.",
				"See [Certificates](../guides/access-control.md#certificates).", "When the certificate is renewed"},
		}},
		{"The local daemon", []Entry{
			{Late, "The daemon keeps missing its timers, missed one by more than half a lease, or its Raft disk has stalled. The node moves its services to the standby if the standby is healthier. " +
				"If the problem persists, it moves them immediately, even if the standby has also missed a timer once.", "Check the load, the hypervisor and the disk of that machine.", ""},
			{NotRealtime, "The daemon cannot use real-time scheduling or lock its memory.", "See [Without real-time scheduling](../getting-started/install.md#without-real-time-scheduling).", ""},
			{Guard, "The guard process died or did not respond for 4 s, and was restarted.", "Check `dmesg` for a memory shortage. If it happens again, drain the node.", ""},
			{Spec, "Part of the spec could not be applied on this node. The other services keep running.", "Fix the reported problem. hanode retries every 5 s.", ""},
			{StoreStalled, "A write to the Raft log is overdue. Until it completes, this member neither leads nor votes. Services keep running.", "Check the disk that holds the state directory.", "When the write completes"},
			{StoreHopeless, "A write to the Raft log has been stalled for 10 s. The daemon hands over its services and exits.", "Replace the disk.", ""},
			{StoreDiskFull, "The file system of the state directory is full, and the daemon has deleted its reserve file (`ballast`) to keep working.", "Free up disk space immediately.", ""},
			{StoreBallast, "The reserve file could not be created.", "Free up 64 MiB on a node, or 4 MiB on a witness.", ""},
			{LastCopy, "The daemon is shutting down on the node that has the only complete replica of a service, while another replica is catching up. It waits for up to a minute, then hands over.",
				"No action is needed if the other replica catches up in time. Otherwise, start hanode on that node again.", ""},
		}},
		{"Services", []Entry{
			{Down, "No node is serving the service, or it is not running on its active node because its program keeps exiting or was not ready within `start_timeout`. The alarm includes the last line of the program's output.",
				"Run the command in the alarm for details. See [A service fails to start](" + services + "a-service-fails-to-start).", "When the service is running again"},
			{Unreachable, "On the active node, the interface of a virtual IP has no carrier, is down or is missing. The service moves if another node is ready.",
				"Check the cable, switch and interface. If the node has moved to another network, change the virtual IP in the spec.", ""},
			{NotReady, "A node would be unable to take over the service. A program, user, directory, kernel setting or the network of a virtual IP is missing, another program uses its port, " +
				"or the disk of a volume is full, read-only or not mounted.", "Fix the cause on that node. hanode checks again automatically.", ""},
			{Excluded, "A service with `on_partition = \"stop\"` is stopped on this node, because the node is isolated or the other side of a network partition was kept.",
				"Restore the network. If the other side is permanently lost, see [Active/active services](../guides/active-active.md#what-is-guaranteed).", "When the node reaches the kept side again"},
			{Held, "The service has reached its failover limit.", "See [Failover limit reached](" + services + "failover-limit-reached).", "After `hanode service clear`"},
			{FailedOver, "The service was moved to another node because of a fault. A drain, a failback or a graceful stop of the daemon does not raise this alarm.", "Review `hanode explain`, then run `hanode alarm ack failed-over`.", "When it is acknowledged"},
			{SwitchoverMissed, "A [scheduled switchover](../guides/maintenance.md#scheduling-a-switchover) did not take place.", "Run the switchover now, or reschedule it.", "After `hanode switchover SERVICE --cancel`, or when it is rescheduled"},
			{HookFailed, "A hook failed or timed out.", "See [Hooks](../guides/hooks.md#timeouts-and-failures).", ""},
			{DNSLate, "hanode cannot confirm that a name server returns the addresses of the site that runs the service.", "See [A DNS name](../guides/dns-and-routing.md#a-dns-name).", ""},
			{Gate, "The kernel did not accept a new lease deadline. The packet gate blocks traffic automatically at the previous deadline.",
				"Run `systemctl restart hanode` on that node. Look for a program that flushes nftables or detaches eBPF programs.", ""},
			{NotShut, "When the node gave up the service, a process could not be frozen or killed, or the packet gate did not block traffic. The lease was left to expire instead of being released.",
				"Check that node's log, and look for processes in state D. Reboot the node if they remain.", ""},
			{NoGuard, "The node has no cgroup v2, so the processes of the service are not killed at the lease deadline if the daemon hangs. The packet gate still works. A service with processes is not PROTECTED.",
				"Mount cgroup2, and set `Delegate=yes` in the unit.", ""},
			{FenceUnverified, "A node may be unable to fence the service, so it could run on two nodes after a failover. The service is not PROTECTED.", "Follow the remedy in the alarm. See [Fencing](../concepts/fencing.md).", ""},
			{Processes, "Process supervision for the service failed on this node.", "Check the log on that node, then run `systemctl restart hanode`.", ""},
			{OldCode, "A process of the service is still running an executable or library that has been replaced.", "Run the command in the alarm. See [Package upgrades](../guides/systemd.md#package-upgrades).", ""},
			{Checks, "The checks of the service cannot be run.", "Fix the check in the spec.", ""},
			{CheckWarning, "A check reports a [warning](../guides/checks.md#warnings-and-missing-results), such as a degraded RAID array.", "Fix the cause. The service keeps running.", ""},
			{CheckNotRun, "A check ran but could not determine the state of the service, so it may miss a failure.", "Fix the check, and test it with `hanode check run`.", ""},
		}},
		{"Volumes and memory regions", []Entry{
			{Volume, "The volumes of the service are not available on this node. The alarm gives the reason.", "Fix the reported problem. hanode retries automatically.", ""},
			{DiskFailed, "A replica is out of service. Its disk reports errors, is full or has not responded for 2 s, or its volume server was killed by a signal or has not responded for 3 s. " +
				"The service moves if another replica is in sync, and otherwise restarts on the same node.",
				"Fix the reported problem. If the [disk is full](" + storage + "a-volumes-disk-is-full), free up space. After losing a disk, run `hanode volume replace SERVICE/VOLUME --node NODE`.", "When the replica is back in service"},
			{DiskSlow, "The disk of a replica has not responded for 200 ms.", "Check that disk.", "5 s after the last slow request"},
			{DiskFull, "The disk of the active node has no free space or inodes, so writes fail. The service moves if another node is ready. The alarm is also raised when the image of a volume is full, which moves nothing.", "Free up disk space. `hanode volume status` shows the free space on the standby. For an image, delete files or raise its `size`.", ""},
			{ImageGrowthFailed, "The `size` of a volume with the image layout was raised, but its file system could not be enlarged. The volume remains usable at its old size.",
				"Check the kernel log of the active node. hanode tries again every 30 s.", ""},
			{StandbySlow, "Writes have waited more than 200 ms for a replica. After 2 s (20 s while the active node is shutting down), the service continues without that replica.",
				"Check the disk of that node and the links to it.", "5 s after the last slow write"},
			{StandbyBehind, "A replica is not in sync and cannot take over.", "Wait for it to catch up, which it does automatically. Follow its progress with `hanode volume status SERVICE`.", "When the replica is in sync"},
			{Lag, "In mode `async`, the replication lag exceeds `max_lag`, or writes are being throttled to stay within it.", "Check the link to that node.", ""},
			{CheckpointLate, "An application has stopped checkpointing a `timed` memory region. A failover would lose the changes since the last checkpoint.",
				"Check whether the process is hung, and whether it [marks its changes](../guides/replicated-memory.md#checkpoint-modes).", ""},
			{ReplicaHeld, "A replica has stopped replicating from the active node, because continuing would destroy writes that exist nowhere else.", "[Keep or discard those writes](" + storage + "a-replica-is-held).", ""},
			{RewindFailed, "A rewind is committed, but this node cannot apply it, so the service stays down.",
				"See [Point-in-time recovery](../guides/point-in-time-recovery.md#the-alarm-rewind-failed).", "When the rewind has finished"},
			{Divergent, "Writes that no other node has were saved as a divergent set.", "Run `hanode volume divergent list SERVICE/VOLUME`. See [Divergent writes](../troubleshooting/divergent-writes.md).", "When the node has no divergent sets left"},
			{CopiesDiffer, "A scrub found files that differ from those on the active node. No data was changed.",
				"List them with `hanode volume verify SERVICE/VOLUME`. Check the disks and memory of both nodes to find out which side is correct, then run `hanode volume disconnect`, `resync` and `connect` for the other side.", ""},
			{Disconnected, "An operator has disconnected a replica.", "Run `hanode volume connect SERVICE --node NODE`.", "When the replica is reconnected"},
			{DeadMount, "A container still has a volume mounted from before a move, and gets `Transport endpoint is not connected`.",
				"Restart the container. See [Containers](../guides/containers.md#containers-that-hanode-does-not-run).", ""},
		}},
		fenceReference(),
		{"Two sites", []Entry{
			{SiteLost, "The site that owns the service is unreachable, or neither site owns it.", "See [A site is lost](" + sites + "a-site-is-lost).", ""},
			{SiteSilent, "The site that stores the remote replicas is unreachable.", "Check that site and the WAN link.", ""},
			{SiteLag, "The replication lag of a remote replica exceeds its `max_lag`, or writes are being throttled to stay within it.", "Check the WAN link and `max_rate`.", ""},
			{SiteManual, "The service has `site_failover = \"automatic\"`, but automatic failover is currently not possible.", "Check the arbiter and the links to it.", ""},
			{SiteRolledBack, "The site that owns the service was restored from a snapshot. The other site does not confirm its ownership, and keeps its own replica unchanged.",
				"[Choose which data to keep](" + sites + "a-site-was-restored-from-a-snapshot).", ""},
			{SiteSpec, "A service from the other site conflicts with the spec of this site.", "Change the name, address or path given in the alarm.", ""},
			{SiteDiffers, "A user, a group or one of the `same_files` differs between the nodes of the two sites. Planned moves between the sites are refused until this is fixed.", "Make them identical.", ""},
			{SiteClock, "The clocks of the two sites differ by more than a second.", "Check time synchronization at both sites.", ""},
			{SpecReverted, "A spec change had not reached the other site when that site took over the service, so the change was reverted.",
				"Find the change with `hanode spec show VERSION`, and apply it again at the site that owns the service.", "After 24 hours"},
			{ResyncNoSpace, "A replica at the second site does not have enough disk space to [stay promotable during its resync](../internals/replication.md#a-replica-in-repair-stays-promotable). " +
				"It keeps its last consistent state, which falls further behind.", "Free up disk space there, and the resync continues. Alternatively, discard that state with `hanode volume replace SERVICE/VOLUME --node NODE`.", ""},
		}},
		archiveSection(),
		jobsSection(),
	}
}
