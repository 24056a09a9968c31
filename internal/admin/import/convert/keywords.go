package convert

import "strings"

// fate is what becomes of keywords that have no counterpart of their own.
type fate struct {
	words string
	kind  Kind // "": the converter reports the line when it knows the result
	how   string
}

// keywords are those of one block.
type keywords struct {
	in    string
	all   []string
	fates map[string]*fate
}

func table(in string, fates ...fate) *keywords {
	k := &keywords{in: in, fates: map[string]*fate{}}
	for i := range fates {
		for _, word := range strings.Fields(fates[i].words) {
			k.all, k.fates[word] = append(k.all, word), &fates[i]
		}
	}
	return k
}

const (
	oneLease  = "the lease in the cluster block applies to all services, and follows the slowest instance"
	noVRRP    = "hanode does not use VRRP: its members authenticate each other with certificates"
	announce  = "hanode announces an address when it moves, and again when another host claims it"
	noRefresh = "hanode does not repeat announcements periodically, so a switch or router that missed them learns the address from its next ARP request"
	itsOwn    = "it configures keepalived's own processes"
	ipvs      = "it configures IPVS, which keepalived continues to manage"
	ipvsSync  = "hanode does not control the IPVS sync daemon. Check with ipvsadm -L --daemon that it runs, or established connections break at a failover"
	strict    = "hanode does not filter traffic to its addresses, so they accept connections that keepalived's strict mode dropped. Use the firewall to block them"
	noSNMP    = "hanode has no SNMP or D-Bus interface, so monitoring that uses it gets no data. Use its metrics or an alert block"
	noFile    = "the file no longer affects failover. Write an exec check that reads it; to take a node out of service, run hanode member drain NODE"
	noBFD     = "hanode does not use BFD, so losing this peer causes no failover. To watch a router, write a check with ping = \"ADDRESS\""
	namespace = "hanode uses the network namespace in which its daemon runs"
)

var globalWords = table("in global_defs",
	fate{words: "notification_email notification_email_from smtp_server smtp_alert smtp_alert_vrrp script_user enable_script_security"},
	fate{"router_id", NotNeeded, "a node keeps the name that it joined the cluster with"},
	fate{"smtp_helo_name smtp_connect_timeout", NotNeeded, "hanode sends email through the local mail server"},
	fate{"no_email_faults", Otherwise, "hanode also sends email for alarms about failures. Set severity in the alert block to receive fewer"},
	fate{"set_supplementary_groups", NotNeeded, "hanode gives a program the supplementary groups of its user"},
	fate{"umask", Otherwise, "hooks and checks do not inherit this umask. Set it in the scripts if they create private files"},
	fate{"vrrp_startup_delay vrrp_delay_after_boot", Otherwise, "a node can take over as soon as it has rejoined the cluster, without this delay"},
	fate{"startup_script shutdown_script", Missing, "the script is not run. Write a systemd unit for it, or a hook (at = \"before-start\" or \"after-stop\")"},
	fate{"notify_fifo notify_fifo_script vrrp_notify_fifo vrrp_notify_fifo_script", Missing, "hanode does not write to this FIFO, so its reader sees no state changes. Use hooks, or hanode events --follow --json"},
	fate{"net_namespace net_namespace_ipvs", Missing, namespace},
	fate{"vrrp_down_timer_adverts", Otherwise, oneLease},
	fate{"vrrp_strict", Otherwise, strict},
	fate{"enable_snmp_vrrp enable_snmp_keepalived enable_snmp_rfc enable_snmp_rfcv2 enable_snmp_rfcv3 enable_traps enable_dbus", Missing, noSNMP},
	fate{"vrrp_mcast_group4 vrrp_mcast_group6 vrrp_version vrrp_check_unicast_src vrrp_skip_check_adv_addr vrrp_lower_prio_no_advert vrrp_higher_prio_send_advert " +
		"v3_checksum_as_v2 vrrp_owner_ignore_adverts", NotNeeded, noVRRP},
	fate{"vrrp_garp_master_delay vrrp_garp_master_repeat vrrp_garp_lower_prio_delay vrrp_garp_lower_prio_repeat vrrp_garp_master_refresh_repeat vrrp_garp_interval vrrp_gna_interval vrrp_min_garp", NotNeeded, announce},
	fate{"vrrp_garp_master_refresh vrrp_garp_extra_if vrrp_vmac_garp_intvl", Otherwise, noRefresh},
	fate{"lvs_sync_daemon", Otherwise, ipvsSync},
	fate{"lvs_timeouts lvs_flush lvs_flush_on_stop lvs_flush_onstop lvs_notify_fifo lvs_notify_fifo_script smtp_alert_checker checker_log_all_failures no_checker_emails rs_init_notifies nftables_ipvs " +
		"nftables_ipvs_priority nftables_ipvs_start_fwmark enable_snmp_checker snmp_vs_stats_update_interval snmp_rs_stats_update_interval", NotNeeded, ipvs},
	fate{"namespace_with_ipsets instance use_pid_dir linkbeat_use_polling child_wait_time tmp_config_directory config_save_dir process_names process_name vrrp_process_name checker_process_name " +
		"lvs_process_name bfd_process_name startup_script_timeout shutdown_script_timeout default_interface nftables nftables_priority nftables_counters nftables_ifindex vrrp_iptables vrrp_ipsets " +
		"disable_local_igmp vrrp_notify_priority_changes max_auto_priority min_auto_priority_delay vrrp_priority checker_priority bfd_priority vrrp_no_swap checker_no_swap bfd_no_swap " +
		"vrrp_cpu_affinity checker_cpu_affinity bfd_cpu_affinity vrrp_rt_priority checker_rt_priority bfd_rt_priority vrrp_rlimit_rttime checker_rlimit_rttime bfd_rlimit_rttime " +
		"vrrp_rlimit_rtime checker_rlimit_rtime bfd_rlimit_rtime snmp_socket dbus_service_name dbus_no_interface_name fifo_write_vrrp_states_on_reload dynamic_interfaces use_symlink_paths " +
		"vrrp_netlink_cmd_rcv_bufs vrrp_netlink_cmd_rcv_bufs_force vrrp_netlink_monitor_rcv_bufs vrrp_netlink_monitor_rcv_bufs_force lvs_netlink_cmd_rcv_bufs lvs_netlink_cmd_rcv_bufs_force " +
		"lvs_netlink_monitor_rcv_bufs lvs_netlink_monitor_rcv_bufs_force process_monitor_rcv_bufs process_monitor_rcv_bufs_force vrrp_rx_bufs_policy vrrp_rx_bufs_multiplier " +
		"log_unknown_vrids vmac_prefix vmac_addr_prefix random_seed reload_check_config include_check reload_time_file reload_repeat reload_file data_use_instance json_version " +
		"iproute_usr_dir iproute_etc_dir state_dump_file stats_dump_file json_dump_file", NotNeeded, itsOwn},
)

const watching = "track_script track_process track_interface smtp_alert notify notify_master notify_backup notify_fault notify_stop"

var instanceWords = table("in vrrp_instance",
	fate{words: watching + " state priority interface virtual_router_id virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules nopreempt preempt preempt_delay use_vmac use_vmac_addr"},
	fate{"authentication auth_hmac unicast_src_ip unicast_peer mcast_src_ip mcast_dst_ip version native_ipv6 check_unicast_src unicast_fault_no_peer unicast_ttl old_unicast_checksum " +
		"track_src_ip skip_check_adv_addr lower_prio_no_advert higher_prio_send_advert v3_checksum_as_v2 owner_ignore_adverts timer_expired_backup thread_timer_expired vmac_xmit_base", NotNeeded, noVRRP},
	fate{"advert_int down_timer_adverts", Otherwise, oneLease},
	fate{"garp_master_delay garp_master_repeat garp_lower_prio_delay garp_lower_prio_repeat garp_master_refresh_repeat", NotNeeded, announce},
	fate{"garp_master_refresh garp_extra_if vmac_garp_intvl", Otherwise, noRefresh},
	fate{"promote_secondaries debug notify_priority_changes kernel_rx_buf_size linkbeat_use_polling", NotNeeded, itsOwn},
	fate{"accept", NotNeeded, "the addresses of a service always accept traffic"},
	fate{"no_virtual_ipaddress", NotNeeded, "a service does not need an address"},
	fate{"dont_track_primary", Otherwise, "hanode moves the service when the interface of one of its addresses loses its link"},
	fate{"strict_mode", Otherwise, strict},
	fate{"lvs_sync_daemon_interface", Otherwise, ipvsSync},
	fate{"track_file", Missing, noFile},
	fate{"track_bfd", Missing, noBFD},
	fate{"no_accept", Missing, "the addresses accept connections on every port that a program listens on. Use the firewall to block them"},
	fate{"vrf use_ipvlan", Missing, "hanode does not create or select this device. Set interface in the vip block"},
	fate{"notify_master_rx_lower_pri notify_deleted", Missing, "hanode has no such event, so the script is never run"},
)

var groupWords = table("in vrrp_sync_group",
	fate{words: watching + " group"},
	fate{"global_tracking sync_group_tracking_weight notify_priority_changes", NotNeeded, "a failed check moves the whole service"},
	fate{"track_file", Missing, noFile},
	fate{"track_bfd", Missing, noBFD},
)

var scriptWords = table("in vrrp_script", fate{words: "script interval timeout weight rise fall user init_fail"})

var processWords = table("in vrrp_track_process", fate{words: "process param_match weight quorum quorum_max fork_delay terminate_delay delay full_command"})

var authWords = table("in authentication", fate{words: "auth_type auth_pass"})

var topWords = table("at the top level",
	fate{words: "global_defs vrrp_instance vrrp_script vrrp_sync_group vrrp_track_process track_process virtual_server virtual_server_group"},
	fate{"static_ipaddress static_routes static_rules track_group", Missing, "it does not move with a service, and disappears when keepalived stops. Put it in the network configuration of each node"},
	fate{"track_file vrrp_track_file", Missing, noFile},
	fate{"bfd_instance", Missing, noBFD},
	fate{"garp_group", NotNeeded, announce},
	fate{"interface_up_down_delays", Otherwise, "hanode applies its own delay to link changes, so a short loss of link can cause a failover"},
	fate{"SSL", NotNeeded, ipvs},
	fate{"net_namespace net_namespace_ipvs", Missing, namespace},
	fate{"linkbeat_interfaces namespace_with_ipsets instance use_pid_dir linkbeat_use_polling child_wait_time", NotNeeded, itsOwn},
)

// meantBy is the keyword that was probably meant; "": none is near.
func (t *keywords) meantBy(word string) string {
	best, near := 3, ""
	for _, k := range t.all {
		if d := distance(word, k); d < best && d < len(word)/2 {
			best, near = d, k
		}
	}
	return near
}

// distance counts the letters that were typed wrongly, left out or added.
func distance(a, b string) int {
	if len(a) > len(b)+3 || len(b) > len(a)+3 {
		return 4
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		last := row[0]
		row[0] = i + 1
		for j := range len(b) {
			d := last
			if a[i] != b[j] {
				d = 1 + min(last, row[j], row[j+1])
			}
			last, row[j+1] = row[j+1], d
		}
	}
	return row[len(b)]
}
