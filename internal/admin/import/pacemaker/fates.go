package pacemaker

import (
	"strings"

	"github.com/hanode/hanode/internal/admin/import/convert"
)

// fate is the report for a setting that does not affect the spec.
type fate struct {
	kind convert.Kind
	how  string
}

func notNeeded(how string) fate { return fate{convert.NotNeeded, how} }
func missing(how string) fate   { return fate{convert.Missing, how} }

// byName expands keys that are lists of names.
func byName(groups map[string]fate) map[string]fate {
	out := map[string]fate{}
	for list, f := range groups {
		for name := range strings.FieldsSeq(list) {
			out[name] = f
		}
	}
	return out
}

const unused = "no converted resource uses it, or another setting takes precedence"

var otherElements = byName(map[string]fate{
	"status":                                 notNeeded("it is the state of the running cluster, not configuration"),
	"template op":                            notNeeded(unused),
	"tag":                                    notNeeded("a tag only names resources, and constraints that use it are reported separately"),
	"alert":                                  missing("an alert agent expects Pacemaker's CRM_alert variables. Write an alert block with mail, webhook, syslog or exec"),
	"bundle":                                 missing("hanode has no bundles. See the guide on containers"),
	"fencing-level":                          notNeeded("no fence device is in use"),
	"acl_target acl_group acl_role acl_user": missing("hanode has fixed roles, and the import grants no access. See the guide on access control"),
})

var properties = byName(map[string]fate{
	"dc-version cluster-infrastructure have-watchdog last-lrm-refresh expected-quorum-votes": notNeeded("Pacemaker maintains this value for itself"),
	"cluster-name": notNeeded("set the name with hanode init --cluster"),
	`batch-limit migration-limit load-threshold node-action-limit cluster-delay transition-idle-timeout dc-deadtime cluster-recheck-interval election-timeout shutdown-escalation
	 join-integration-timeout join-finalization-timeout crmd-integration-timeout crmd-finalization-timeout transition-delay crmd-transition-delay
	 pe-error-series-max pe-warn-series-max pe-input-series-max cluster-ipc-limit enable-startup-probes node-pending-timeout
	 stop-orphan-resources stop-orphan-actions stop-removed-resources cancel-removed-actions remove-after-stop`: notNeeded("it tunes Pacemaker's own daemons"),
	"startup-fencing concurrent-fencing stonith-max-attempts fencing-max-attempts fence-reaction fencing-reaction priority-fencing-delay": notNeeded(
		"hanode fences from the side that has a quorum, and a node without one stops its own services"),
	"stonith-action fencing-action stonith-timeout fencing-timeout":                                              notNeeded("no converted fence device uses it"),
	"symmetric-cluster default-resource-stickiness default-action-timeout is-managed-default stop-all-resources": notNeeded(unused),
	"node-health-strategy node-health-base node-health-green node-health-yellow node-health-red":                 missing("hanode has no node health scores. Add checks to the services"),
	"stonith-watchdog-timeout fencing-watchdog-timeout":                                                          missing("hanode does not use SBD. To arm a hardware watchdog, set watchdog in a node block"),
	"placement-strategy":                missing("set capacity in the node blocks and load in the services"),
	"enable-acl":                        notNeeded("hanode always checks the role of a user"),
	"maintenance-mode":                  missing("maintenance is not part of the spec. End it before you run the steps, or Pacemaker stops nothing. In hanode, use hanode pause --all"),
	"shutdown-lock shutdown-lock-limit": missing("a node hands over its services when it shuts down. Run hanode pause before a reboot to prevent that"),
	"start-failure-is-fatal":            {convert.Otherwise, "a failed start counts toward restarts in on_failure, like any other failure"},
	"no-quorum-policy":                  {convert.Otherwise, "a node without a quorum always stops its services when their leases expire"},
})

func (c *converter) propertyFate(name, value string) fate {
	switch {
	case name == "no-quorum-policy" && value == "ignore":
		return notNeeded("hanode always requires a quorum, and the witness provides the third vote. Ignoring quorum is not safe without fencing")
	case name == "no-quorum-policy" && value == "stop":
		return fate{convert.Carried, "a node without a quorum stops its services"}
	case oneOf(name, "maintenance-mode shutdown-lock") && !isTrue(value), name == "placement-strategy" && value == "default",
		name == "node-health-strategy" && value == "none", strings.HasSuffix(name, "-watchdog-timeout") && strings.TrimRight(value, "s") == "0":
		return notNeeded("it is disabled")
	}
	return properties[name]
}

func nodeAttributeFate(name, value string) fate {
	switch {
	case strings.HasSuffix(name, "-data-status") || strings.HasPrefix(name, "master-"):
		return notNeeded("an agent records the state of its replica in it, and hanode keeps its own record")
	case oneOf(name, "standby maintenance") && !isTrue(value):
		return notNeeded("it is disabled")
	case oneOf(name, "standby maintenance"):
		return missing("this state is not part of the spec. Run hanode node drain before you apply it")
	}
	return missing("hanode has no node attributes, and no converted rule uses this one")
}

var metaAttributes = byName(map[string]fate{
	`target-role is-managed maintenance resource-stickiness migration-threshold failure-timeout priority promotable globally-unique
	 clone-max clone-node-max master-max promoted-max master-node-max promoted-node-max collocated ordered`: notNeeded(unused),
	"notify interleave":   notNeeded("it only affects how Pacemaker coordinates the instances of a clone"),
	"multiple-active":     {convert.Otherwise, "hanode probes the standbys and stops a resource that it finds there, as with stop_unexpected. It does not restart the one on the active node"},
	"requires":            notNeeded("a service always needs a quorum, and its fence key says whether it needs power fencing"),
	"description comment": notNeeded("a description has no effect"),
	"allow-migrate":       {convert.Otherwise, "hanode has no live migration. It stops the service and starts it on the other node"},
	"critical":            {convert.Otherwise, "every process is critical, so its failure can move the whole service"},
	"clone-min":           missing("hanode does not wait for a number of instances"),
})

var operationOptions = byName(map[string]fate{
	"timeout on-fail enabled interval role": notNeeded(unused),
	"record-pending":                        notNeeded("hanode always shows operations that are in progress"),
})

var addressParameters = byName(map[string]fate{
	"arp_interval arp_count arp_count_refresh arp_bg arp_sender send_arp_opts run_arping flush_routes nodad": notNeeded("hanode checks and announces the address itself"),
	"iflabel": missing("the address has no label. Update scripts that look for one"),
})

var filesystemParameters = byName(map[string]fate{
	"statusfile_prefix fast_stop force_unmount force_clones term_signals kill_signals signal_delay": notNeeded("hanode mounts and unmounts the file system itself"),
})

var fenceParameters = byName(map[string]fate{
	"delay pcmk_delay_base pcmk_delay_max": notNeeded("only the side with a quorum fences, so two nodes cannot fence each other"),
	`pcmk_action_limit pcmk_host_check pcmk_list_timeout pcmk_list_retries pcmk_monitor_timeout pcmk_monitor_retries pcmk_status_timeout
	 pcmk_status_retries pcmk_reboot_retries pcmk_off_retries pcmk_off_timeout pcmk_on_timeout pcmk_reboot_timeout stonith-timeout`: notNeeded("hanode has one timeout for all actions, and retries automatically"),
	"action option":  missing("hanode sends off, status and on itself. Set action in the fence_device block"),
	"missing_as_off": missing("a wrong plug would count as a node that is off"),
})

var drbdOptions = byName(map[string]fate{
	"usage-count minor-count dialog-refresh disable-ip-verification udev-always-use-vnr cmd-timeout-short cmd-timeout-medium cmd-timeout-long": notNeeded("it configures DRBD's own tools"),
	"disk meta-disk flexible-meta-disk size device":      notNeeded("a volume stores plain files next to its mount point, so it needs no block device"),
	"address node-id host hosts port transport":          notNeeded("replication uses the addresses of the cluster members"),
	"shared-secret cram-hmac-alg tls data-integrity-alg": notNeeded("replication is always authenticated and encrypted"),
	"verify-alg csums-alg csums-after-crash-only":        notNeeded("hanode verifies every replica weekly, and resynchronizes only what differs"),
	`after-sb-0pri after-sb-1pri after-sb-2pri rr-conflict always-asbp fencing on-suspended-primary-outdated
	 on-no-data-accessible auto-promote become-primary-on allow-two-primaries`: notNeeded("hanode has one active node, and promotes only a replica that is in sync"),
	"quorum on-no-quorum":       {convert.Otherwise, "hanode needs a majority of its voters, not of the replicas, and stops the service without one. It keeps writing while only one replica is in sync"},
	"quorum-minimum-redundancy": missing("a volume keeps accepting writes while only one replica is in sync. An alert on the state of protection reports that"),
	"wfc-timeout degr-wfc-timeout outdated-wfc-timeout wait-after-sb stacked-timeouts": {convert.Otherwise, "after a restart of all nodes, the service waits for its previous active node for cold_start_wait"},
	"on-io-error disk-timeout": {convert.Otherwise, "a failed disk raises an alarm and takes its replica out of use"},
	"rate resync-rate c-max-rate c-min-rate c-plan-ahead c-fill-target c-delay-target resync-after after": {convert.Otherwise, "the resync rate adapts automatically. To limit it, set resync_rate in the volume"},
	`al-extents al-updates max-buffers max-epoch-size sndbuf-size rcvbuf-size unplug-watermark timeout ping-int ping-timeout connect-int ko-count tcp-cork no-tcp-cork
	 use-rle cpu-mask disk-barrier disk-flushes disk-drain md-flushes no-disk-barrier no-disk-flushes no-disk-drain no-md-flushes read-balancing use-bmbv
	 rs-discard-granularity discard-zeroes-if-aligned disable-write-same on-congestion congestion-fill congestion-extents socket-check-timeout
	 peer-ack-window peer-ack-delay twopc-timeout twopc-retry-timeout max-bio-bvecs bitmap block-size`: notNeeded("it tunes DRBD's block device or network protocol"),
	"protocol":                             notNeeded(unused),
	"skip":                                 notNeeded("DRBD ignores this section"),
	"fence-peer unfence-peer outdate-peer": notNeeded("hanode records which replicas are in sync, and promotes only those"),
	"proxy stacked-on-top-of":              missing("for a second site, write a remote block"),
	"include template-file":                missing("no matching file was read. If the cluster has any, add them to the command line"),
	`after-resync-target before-resync-target before-resync-source pri-on-incon-degr pri-lost-after-sb pri-lost local-io-error split-brain initial-split-brain
	 out-of-sync quorum-lost disconnected`: missing("hanode does not run DRBD handlers. It raises alarms, which an alert block can deliver"),
})
