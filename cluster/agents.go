package cluster

import (
	"maps"
	"slices"
	"strings"
)

// AgentEffect says what remains of an OCF resource after all of its processes have been killed.
type AgentEffect string

const (
	// EffectProcesses means that nothing remains, so the lease alone fences the resource.
	EffectProcesses AgentEffect = "processes"
	// EffectPersistent means that something remains, such as a mount or a route. Only the agent's stop action or a power-off removes it.
	EffectPersistent AgentEffect = "persistent"
)

// AgentClass is what hanode knows about an OCF resource agent without running it.
type AgentClass struct {
	Known   bool        // the agent is in the table
	Effect  AgentEffect // never empty
	Leaves  string      // with EffectPersistent: what remains, as a noun phrase such as "a mount"
	Refused string      // why hanode cannot run the agent, as a clause that starts with "it"; "": it can
	Instead string      // with Refused: what to use instead
}

// The tables describe the provider "heartbeat" of the resource-agents project, version 4.12. Names are separated by spaces.

const processAgents = `AudibleAlarm Delay Dummy Evmsd MailTo Pure-FTPd SendArp SphinxSearchDaemon Squid WAS WAS6 WinPopup
	anything apache asterisk azure-lb corosync-qnetd dhcpd dovecot dummypy eDir88 fio garbd gcp-ilb ids jboss jira kamailio minio mysql mysql-proxy
	nagios named nfsnotify nginx oracle oralsnr pgagent pgsql postfix pound proftpd redis rsyncd rsyslog slapd sybaseASE syslog-ng tomcat varnish
	vsftpd zabbixserver`

var persistentAgents = map[string]string{
	"a mount":                    "Filesystem smb-share",
	"an active volume group":     "LVM LVM-activate EvmsSCC",
	"an imported storage pool":   "ZFS",
	"an active block device":     "ManageRAID Raid1 mdraid crypt vdo-vol ServeRAID LinuxSCSI iscsi",
	"a disk reservation":         "ICP scsi2reservation sfex",
	"an export":                  "exportfs AoEtarget iSCSITarget iSCSILogicalUnit nvmet-namespace nvmet-port nvmet-subsystem",
	"an IP address":              "CTDB IPaddr IPaddr2 IPv6addr VIPArip",
	"a route":                    "Route IPsrcaddr",
	"a network interface":        "iface-bridge iface-macvlan iface-vlan",
	"rules in the kernel":        "portblock ldirectord ipsec",
	"a symbolic link":            "symlink",
	"a DNS record":               "dnsupdate aws-vpc-route53",
	"an entry in another daemon": "Xinetd",
	"a database that another daemon has started": "SAPDatabase",
	"a container":                       "docker docker-compose podman rkt lxc ManageVE",
	"a virtual machine":                 "VirtualDomain Xen vmware",
	"an assignment at a cloud provider": "aliyun-vpc-move-ip aws-vpc-move-ip awseip awsvip gcp-pd-move gcp-vpc-move-ip gcp-vpc-move-route gcp-vpc-move-vip ocivip",
}

type agentRefusal struct{ names, why, instead string }

const useStart = "run the server with start or systemd"

var refusedAgents = []agentRefusal{
	{"Stateful conntrackd db2 galera mariadb rabbitmq-cluster rabbitmq-server-ha SAPInstance",
		"it needs Pacemaker's tools (crm_attribute, crm_master) to keep track of roles", useStart + ", and keep its data on a volume"},
	{"mpathpersist sg_persist", "it needs Pacemaker's tools (crm_attribute, crm_node) to keep track of roles", `protect the disk with fence = "required"`},
	{"ethmonitor ovsmonitor pingd storage-mon", "it reports its result only as a Pacemaker node attribute (attrd_updater)", "use a ping, disk or plugin check"},
	{"NodeUtilization SysInfo lxd-info machine-info", "it only sets Pacemaker node attributes (attrd_updater, crm_attribute)", "remove it"},
	{"ClusterMon", "it runs Pacemaker's crm_mon", "use an alert block"},
	{"azure-events azure-events-az", "it controls Pacemaker (crm_attribute, crm_resource)", "run hanode node drain before scheduled maintenance"},
	{"openstack-cinder-volume openstack-floating-ip openstack-info openstack-virtual-ip",
		"it keeps its state in Pacemaker node attributes (attrd_updater)", "call the cloud's API from a hook"},
	{"clvm lvmlockd", "it needs the Corosync lock manager (DLM)", `use heartbeat:LVM-activate with vg_access_mode = "system_id"`},
	{"nfsserver", "it starts the server with systemctl, outside the service's cgroup", "run the NFS server with start or systemd"},
	{"oraasm", "it starts the server through the init system, outside the service's cgroup", useStart},
}

var agentClasses = func() map[string]AgentClass {
	all := map[string]AgentClass{}
	add := func(names string, c AgentClass) {
		c.Known = true
		for _, name := range strings.Fields(names) {
			all["heartbeat:"+name] = c
		}
	}
	add(processAgents, AgentClass{Effect: EffectProcesses})
	for leaves, names := range persistentAgents {
		add(names, AgentClass{Effect: EffectPersistent, Leaves: leaves})
	}
	for _, r := range refusedAgents {
		add(r.names, AgentClass{Effect: EffectPersistent, Leaves: unknownEffect, Refused: r.why, Instead: r.instead})
	}
	return all
}()

const unknownEffect = "changes that hanode does not know about"

// KnownAgents returns the sorted names of the agents in the table.
func KnownAgents() []string { return slices.Sorted(maps.Keys(agentClasses)) }

// ClassifyAgent looks up an agent, given as provider:name. Some agents need Pacemaker or systemctl only with certain parameters. An agent that is
// not in the table is assumed to be persistent.
func ClassifyAgent(agent string, params map[string]string) AgentClass {
	c, known := agentClasses[agent]
	switch {
	case strings.HasPrefix(agent, "pacemaker:"):
		return AgentClass{Known: true, Effect: EffectPersistent, Leaves: unknownEffect, Refused: "it is part of Pacemaker and needs its daemons", Instead: "use a check or a process with start"}
	case agent == "linbit:drbd":
		return AgentClass{Known: true, Effect: EffectPersistent, Leaves: unknownEffect, Refused: "it needs Pacemaker's tools (crm_master) to keep track of roles", Instead: "use a volume block"}
	case !known:
		return AgentClass{Effect: EffectPersistent, Leaves: unknownEffect}
	case agent == "heartbeat:pgsql" && params["rep_mode"] != "" && params["rep_mode"] != "none":
		c.Refused, c.Instead = "it needs Pacemaker's tools (crm_attribute) when rep_mode is set", "remove rep_mode, and keep the data directory on a volume"
	case agent == "heartbeat:tomcat" && AgentTrue(params["force_systemd"]):
		c.Refused, c.Instead = "it starts the server with systemctl when force_systemd is set, outside the service's cgroup", "remove force_systemd, or use systemd instead of ocf"
	}
	return c
}

// AgentTrue reports whether agents read a boolean parameter as true.
func AgentTrue(value string) bool {
	return slices.Contains([]string{"yes", "true", "1", "on", "ja"}, strings.ToLower(value))
}

// AgentClass classifies the agent of a process. The effect key decides for an agent that is not in the table, and can only make the table's
// entry stricter. A process without an agent has EffectProcesses.
func (p *ProcessSpec) AgentClass() AgentClass {
	if p.OCF == "" {
		return AgentClass{Known: true, Effect: EffectProcesses}
	}
	c := ClassifyAgent(p.OCF, p.Params)
	switch {
	case AgentEffect(p.Effect) == EffectProcesses && !c.Known:
		c.Effect, c.Leaves = EffectProcesses, ""
	case AgentEffect(p.Effect) == EffectPersistent && c.Effect != EffectPersistent:
		c.Effect, c.Leaves = EffectPersistent, unknownEffect
	}
	return c
}

// PersistentProcesses returns the processes of the service whose effect outlives a kill, in start order.
func (s *ServiceSpec) PersistentProcesses() []*ProcessSpec {
	var out []*ProcessSpec
	for i := range s.Processes {
		if p := &s.Processes[i]; p.AgentClass().Effect == EffectPersistent {
			out = append(out, p)
		}
	}
	return out
}

// ExclusiveAgents returns the processes with an OCF agent whose resource must not be active on a standby, in start order.
func (s *ServiceSpec) ExclusiveAgents() []*ProcessSpec {
	var out []*ProcessSpec
	for i := range s.Processes {
		if p := &s.Processes[i]; p.OCF != "" && s.Run != "everywhere" {
			out = append(out, p)
		}
	}
	return out
}

// PreparesFor reports whether the service sets something up before a process starts, which therefore exists only on the active node.
func (s *ServiceSpec) PreparesFor(process string) bool {
	return len(s.Volumes)+len(s.Disks) > 0 || len(s.Processes) > 0 && s.Processes[0].Name != process ||
		slices.ContainsFunc(s.Hooks, func(h HookSpec) bool { return h.At == "before-start" })
}

// FileSystems returns the disks of a service, and what it mounts with the agent Filesystem.
func (s *ServiceSpec) FileSystems() []DiskSpec {
	out := slices.Clone(s.Disks)
	for _, p := range s.ExclusiveAgents() {
		if fstype := p.Params["fstype"]; p.OCF == "heartbeat:Filesystem" && slices.Contains([]string{"ext3", "ext4", "xfs", "btrfs"}, fstype) {
			out = append(out, DiskSpec{Name: p.Name, Device: p.Params["device"], Path: p.Params["directory"], Type: fstype})
		}
	}
	return out
}
