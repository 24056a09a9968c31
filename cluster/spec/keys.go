package spec

import (
	"net/netip"
	"path"
	"time"

	"github.com/hanode/hanode/cluster"
)

const (
	hour = int64(time.Hour)
	ms   = int64(time.Millisecond)
	day  = 24 * hour
)

var modes = []string{"sync", "sync-on-fsync", "async"}

// Root is the table of the language: the file as a block of blocks. It is made anew for each caller.
func Root() *Block {
	return &Block{Doc: "The spec of a cluster.", Blocks: []*Block{
		clusterBlock(),
		memberBlock("node", func(s *cluster.Spec) *map[string]cluster.NodeSpec { return &s.Nodes }),
		memberBlock("witness", func(s *cluster.Spec) *map[string]cluster.NodeSpec { return &s.Witnesses }),
		fenceDeviceBlock(),
		serviceBlock(),
		alertBlock(func(s *cluster.Spec) *[]cluster.AlertSpec { return &s.Alerts }),
		clusterVerifyBlock(),
	}}
}

func clusterBlock() *Block {
	return &Block{
		Name: "cluster", Always: true, Level: 3, Class: Live, Doc: "Cluster-wide settings.",
		make: func(parent any) any { return parent },
		put:  func(any, string, any) {},
		each: func(parent any, f func(any)) { f(parent) },
		Keys: []Key{
			{Name: "profile", Type: Word, Default: "auto", Values: append([]string{"auto"}, cluster.ProfileNames()...), Class: NextGrant,
				Doc:   "Timing profile, which sets the heartbeat interval, lease duration and failure detection time. With auto, hanode measures the members and selects the fastest profile that all of them can sustain.",
				Level: 3, Scope: PerBlock, valueLevel: valuesAt(5, cluster.Ultrafast),
				field: at(func(s *cluster.Spec) any { return &s.Profile })},
			{Name: "lease", Type: Duration, Min: int64(cluster.MinLease), Max: 60_000 * ms, Class: NextGrant, Example: `"400ms"`,
				Doc:   "Overrides the lease duration of the profile. It cannot be used with the profile auto.",
				Only:  &Cond{"profile", cluster.ProfileNames()},
				Level: 3, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.Lease })},
			{Name: "max_failovers", Type: Int, Default: 3, Min: 1, Max: 1000, Class: Live,
				Doc:   "Number of automatic failovers of one service within `failovers_within` after which a failed program is restarted in place, and moved only after growing pauses. The loss of a node always causes a failover. Only the last 32 failovers are counted, so a higher value turns the limit off.",
				Level: 3, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.MaxFailovers })},
			{Name: "failovers_within", Type: Duration, Default: 10 * time.Minute, Min: 1000 * ms, Max: 30 * day, Class: Live,
				Doc:   "Time window in which failovers count toward `max_failovers`.",
				Level: 3, Scope: PerBlock, field: at(func(s *cluster.Spec) any { return &s.FailoversWithin })},
			{Name: "apply_needs_admin", Type: Bool, Class: Live, Example: "true",
				Doc:   "Requires the administrator role to apply a spec, and for any operation that replaces or destroys a replica of a volume.",
				Level: 4, Scope: PerBlock, ungated: true,
				field: at(func(s *cluster.Spec) any { return &s.ApplyNeedsAdmin })},
			verifyEveryKey(), verifyIgnoreKey(), consoleURLKey(),
		},
	}
}

// memberBlock is node or witness: they are kept in a map, which has no order.
func memberBlock(name string, of func(*cluster.Spec) *map[string]cluster.NodeSpec) *Block {
	type member = namedMember
	b := &Block{
		Name: name, Label: NameLabel, Level: 3, Class: Live, implicit: true, Doc: "Settings of a " + name + " that has joined the cluster.",
		make: func(any) any { return &member{NodeSpec: cluster.NodeSpec{Vote: true}} },
		put: func(parent any, l string, v any) {
			m := of(parent.(*cluster.Spec))
			if *m == nil {
				*m = map[string]cluster.NodeSpec{}
			}
			(*m)[l] = v.(*member).NodeSpec
		},
		each: func(parent any, f func(any)) {
			m := *of(parent.(*cluster.Spec))
			for _, n := range sortedKeys(m) {
				f(&member{n, m[n]})
			}
		},
		label: func(v any) string { return v.(*member).name },
		name:  func(v any, l string) { v.(*member).name = l },
		Keys: []Key{
			{Name: "site", Type: String, Default: "default", Class: Live, Doc: "Accepted for compatibility with older specs. To set the site of a member, use `--site` with `hanode init` or `hanode join`.", Example: `"paris"`,
				syntax: siteSyntax,
				Level:  3, Scope: PerBlock, field: at(func(n *member) any { return &n.Site })},
		},
	}
	if name == "node" {
		b.Keys = append(b.Keys,
			Key{Name: "capacity", Type: Int, Default: 100, Max: 1_000_000, Class: Live, Doc: "Total `load` of the services that the node can run.",
				Level: 3, Scope: PerBlock, field: at(func(n *member) any { return &n.Capacity })},
			Key{Name: "vote", Type: Bool, Default: true, Class: Live, Doc: "Whether the node may vote. A node without a vote still runs services. At least three other members must be able to vote; if fewer remain later, the node votes again.",
				Level: 3, Scope: PerBlock, field: at(func(n *member) any { return &n.Vote })})
		b.Keys = append(b.Keys, watchdogKeys()...)
	}
	return b
}

type namedMember struct {
	name string
	cluster.NodeSpec
}

func serviceBlock() *Block {
	type S = cluster.ServiceSpec
	auto := []string{"automatic", "manual"}
	b := &Block{
		Name: "service", Label: NameLabel, Level: 3, Class: Live, Doc: "A set of virtual IPs, volumes and processes that fail over together, like a resource group in Pacemaker.",
		Keys: []Key{
			{Name: "nodes", Type: List, Required: true, Class: Live, Example: `["a", "b"]`, Doc: "Nodes that can run the service, in order of preference.",
				syntax: nameSyntax,
				Level:  3, Scope: PerBlock, field: at(func(s *S) any { return &s.Nodes })},
			{Name: "run", Type: Word, Default: "active", Values: []string{"active", "everywhere"}, Class: NeedsStop,
				Doc:   "With active, the service runs on one node at a time. With everywhere, it runs on all of its nodes, like a Pacemaker clone, and has no lease, virtual IP or volume.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Run })},
			onPartitionKey(),
			{Name: "failover", Type: Word, Default: "automatic", Values: auto, Class: Live, Doc: "Whether the service fails over automatically or waits for an operator.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Failover })},
			{Name: "failback", Type: Word, Default: "manual", Values: auto, Class: Live, Doc: "Whether the service moves back to its preferred node automatically.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Failback })},
			{Name: "site_failover", Type: Word, Default: "manual", Values: auto, Class: Live, Doc: "Whether the service fails over to the other site automatically. Automatic site failover requires an arbiter and `max_loss`.",
				Level: 4, Scope: PerBlock, field: at(func(s *S) any { return &s.SiteFailover })},
			{Name: "failback_after", Type: Duration, Default: 10 * time.Minute, Max: 30 * day, Class: Live,
				Doc:   "How long the preferred node must be stable and in sync before an automatic failback.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.FailbackAfter })},
			{Name: "max_loss", Type: Duration, laterMin: int64(cluster.MinMaxLoss), Max: 30 * day, Class: Live, Example: `"5s"`, Only: &Cond{"site_failover", []string{"automatic"}},
				Doc:   "Maximum data loss (RPO) that an automatic site failover may cause, measured as a duration of writes. Required for automatic site failover.",
				Level: 4, Scope: PerBlock, field: at(func(s *S) any { return &s.MaxLoss })},
			{Name: "site_timeout", Type: Duration, Min: 5000 * ms, Max: 600_000 * ms, Class: Live, Example: `"10s"`, Only: &Cond{"site_failover", []string{"automatic"}},
				Doc:   "How long a site keeps serving when it can reach neither the other site nor the arbiter. After this time, the other site may take over. Defaults to 30s.",
				Level: 4, Scope: PerBlock, field: at(func(s *S) any { return &s.SiteTimeout })},
			{Name: "approvers", Type: List, Class: Live, Example: `["alice"]`, Doc: "Users who can approve a failover. If set, each failover waits until one of them approves it.", syntax: approverSyntax,
				Level: 3, Scope: PerBlock, valueLevel: approverLevel, field: at(func(s *S) any { return &s.Approvers })},
			{Name: "requires", Type: List, Class: Live, Example: `["nginx"]`, Doc: "Colocation: services that must run on the same node as this service. It starts only where they are active, but keeps running while they are stopped or have no node. A running service that violates a new rule is moved or stopped.", syntax: nameSyntax,
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Requires })},
			{Name: "apart", Type: List, Class: Live, Example: `["batch"]`, Doc: "Anti-affinity: services that must not run on the same node as this service. A running service that violates a new rule is moved or stopped.", syntax: nameSyntax,
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Apart })},
			{Name: "group", Type: String, Class: Live, Example: `"shop"`, syntax: nameSyntax,
				Doc:   "Name of the group that the service belongs to. A group starts and stops in the order that `after` and `requires` define, and moves between sites as a unit.",
				Level: 5, Scope: PerBlock, feature: "groups", field: at(func(s *S) any { return &s.Group })},
			{Name: "after", Type: List, Class: Live, Example: `["db"]`, syntax: nameSyntax,
				Doc:   "Start order: services that must be ready, on any node, before this service starts. When the group stops or leaves its site, they stop after it. They are in the same group as this service.",
				Level: 5, Scope: PerBlock, feature: "groups", field: at(func(s *S) any { return &s.After })},
			{Name: "same_files", Type: List, Class: Live, Example: `["/etc/nginx/nginx.conf"]`, Doc: "Files that must have identical content on all nodes, such as configuration files. hanode compares them to detect configuration drift, but does not replicate them.", syntax: pathSyntax,
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.SameFiles })},
			hostnameKey(),
			{Name: "priority", Type: Int, Default: 100, Max: 1_000_000, Class: Live, Doc: "Decides which service runs when `capacity` or `apart` does not allow all of them to. A higher number takes precedence.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Priority })},
			{Name: "load", Type: Int, Max: 1_000_000, Class: Live, Example: "40", Doc: "How much of a node's `capacity` the service uses.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Load })},
			{Name: "healthy", Type: Count, Default: "all", Values: []string{"all", "any"}, Min: 1, Max: 1000, Class: Live, Doc: "Number of checks that must succeed for the service to be healthy.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.Healthy })},
			detectionKey(),
			{Name: "cold_start_wait", Type: Duration, Default: time.Minute, Max: day, Class: Live,
				Doc:   "After all nodes were down, how long a service with data waits for its previous active node before it starts on another in-sync node that has not rebooted.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.ColdStartWait })},
			{Name: "alone_ack", Type: Word, Default: "disk", Values: []string{"disk", "memory"}, Class: NextGrant,
				Doc:   "Write durability while no standby is in sync. With disk, a write is acknowledged after the local journal has been flushed to disk. With memory, it is acknowledged before the flush, so a power loss can lose it.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.AloneAck })},
			{Name: "witness_lost", Type: Word, Default: "protect", Values: []string{"protect", "hold"}, Class: Live,
				Doc:   "What to do while the witness is unreachable. With protect, the active node stops depending on a quorum, so it keeps serving if the standby also fails, but no other node can take over. With hold, it always needs a quorum.",
				Level: 3, Scope: PerBlock, field: at(func(s *S) any { return &s.WitnessLost })},
			{Name: "fence", Type: Word, Default: "none", Values: []string{"none", "try", "required"}, Class: Live, Doc: "Power fencing (STONITH), in addition to the leases. With try, an unreachable active node is powered off, but the failover does not wait for that. With required, another node takes over only after the previous one has cleaned up or is confirmed to be off.",
				Level: 5, Scope: PerBlock, field: at(func(s *S) any { return &s.Fence })},
		},
		Blocks: []*Block{
			vipBlock(), dnsBlock(), volumeBlock(), replicationBlock(), readersBlock(), diskBlock(), remoteBlock(), rewindBlock(), memoryBlock(), processBlock(), checkBlock(),
			{
				Name: "on_failure", Always: true, Level: 3, Class: Live, Doc: "What to do when a process exits or a check fails.",
				Keys: onFailureKeys(NeedsStop), done: onFailureDone,
				make: func(parent any) any { return &parent.(*S).OnFailure },
				put:  func(any, string, any) {},
				each: func(parent any, f func(any)) { f(&parent.(*S).OnFailure) },
			},
			hookBlock(), drillBlock(), backupBlock(),
			serviceVerifyBlock(),
			alertBlock(func(s *S) *[]cluster.AlertSpec { return &s.Alerts }),
		},
	}
	return listed(b, func(s *cluster.Spec) *[]S { return &s.Services }, func(s *S) *string { return &s.Name })
}

func vipBlock() *Block {
	type V = cluster.VIPSpec
	b := listed(&Block{
		Name: "vip", Label: CIDRLabel, Level: 3, Class: NeedsStop, Doc: "A virtual IP that moves with the service. The label is the address with its prefix length.",
		Keys: []Key{
			{Name: "interface", Type: String, Class: NeedsStop, Example: `"eth0"`, syntax: interfaceSyntax,
				Doc:   "Network interface for the address. By default, each node uses its interface in the same subnet. Use lo for an address that a routing daemon announces.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Interface })},
			{Name: "mac", Type: Word, Default: "own", Values: macWords, Class: NeedsStop, syntax: macSyntax,
				Doc:   "MAC address of the virtual IP. With own, the node's MAC address is used. With virtual, hanode generates one that moves with the virtual IP. You can also specify a unicast address, such as 00:00:5e:00:01:33, which also moves.",
				Level: 3, Scope: PerBlock, valueLevel: macLevel, field: at(func(v *V) any { return &v.MAC })},
			{Name: "announce", Type: Word, Default: "start", Values: []string{"start", "ready"}, Class: NeedsStop, Doc: "When to announce the address on the network: when the service starts, or when it is ready and its checks succeed.",
				Level: 3, Scope: Uniform, field: at(func(v *V) any { return &v.Announce })},
			{Name: "sites", Type: List, Class: Live, Example: `["paris"]`, Doc: "Sites at which the address is used. Defaults to all sites.", syntax: siteSyntax,
				Level: 4, Scope: PerBlock, field: at(func(v *V) any { return &v.Sites })},
			alternatesKey(), routesKey(), rulesKey(),
		},
	}, func(s *cluster.ServiceSpec) *[]V { return &s.VIPs }, func(*V) *string { return nil })
	b.label = func(v any) string { return v.(*V).Prefix.String() }
	b.name = func(v any, l string) { v.(*V).Prefix, _ = netip.ParsePrefix(l) }
	return b
}

func volumeBlock() *Block {
	type V = cluster.VolumeSpec
	return listed(&Block{
		Name: "volume", Label: NameLabel, Level: 3, Class: NeedsStop, Doc: "A replicated directory tree.",
		done: func(v any) { omitDefaultLayout(v.(*V)) },
		Keys: []Key{
			{Name: "path", Type: String, Required: true, Class: NeedsStop, Example: `"/var/lib/app"`, Doc: "Mount point of the volume, the same on all nodes.", syntax: mountSyntax,
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Path })},
			{Name: "backing", Type: String, Class: Refused, Example: `"/srv/app-data"`, syntax: mountSyntax,
				Doc: "Directory that stores the data on each node. Defaults to `.hanode-NAME` next to the mount point, where NAME is the last element of `path`.",
				derive: func(v any) string {
					p := v.(*V).Path
					return path.Join(path.Dir(p), ".hanode-"+path.Base(p))
				},
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Backing })},
			{Name: "mode", Type: Word, Default: "sync", Values: modes, Class: NextGrant,
				Doc:   "Replication mode. With sync, every write reaches the standby before it is acknowledged. With sync-on-fsync, only fsync waits for the standby, so a failover can lose writes made since the last completed fsync. With async, nothing waits, so a failover can also lose fsynced writes. The system calls sync(2) and syncfs(2) count as an fsync only with Linux 6.18 and a loop device; `hanode volume status` reports when they do not.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Mode })},
			layoutKey(), imageSizeKey(),
			{Name: "max_lag", Type: Duration, Default: 30 * time.Second, Min: ms, Max: 30 * day, Class: Live, Only: &Cond{"mode", []string{"async"}},
				Doc: "Maximum replication lag of the standby. Exceeding it raises an alarm. To stay below it, writers are throttled to half of the standby's throughput. " +
					"The lowest value of the service's asynchronous volumes applies to all of them.",
				Level: 3, Scope: PerService, shared: ofVolumes(cluster.SharedMaxLag),
				field: at(func(v *V) any { return &v.MaxLag })},
			{Name: "journal_size", Type: Size, Default: cluster.DefaultJournalSize, Min: 16 << 20, Max: 1 << 44, Class: NeedsStop, Doc: "Size of the journal, which keeps recent writes so that a replica can catch up without a resync. " +
				"All volumes of a service share one journal, which is stored with the first volume. " +
				"The largest value applies, but the default size counts only on the first volume.",
				Level: 3, Scope: PerService, shared: ofVolumes(cluster.SharedJournalSize),
				field: at(func(v *V) any { return &v.JournalSize })},
			{Name: "resync_rate", Type: Size, Max: 1 << 44, Class: Live, Example: `"50MiB"`, Doc: "Maximum resync rate per second. With 0, the rate adapts automatically. " +
				"The lowest limit that any volume of the service sets applies to all of them.",
				Level: 3, Scope: PerService, shared: ofVolumes(cluster.SharedResyncRate),
				field: at(func(v *V) any { return &v.ResyncRate })},
			{Name: "scrub", Type: Duration, Default: 7 * 24 * time.Hour, Max: 366 * day, Class: Live,
				Doc: "Interval at which every replica is verified against the active node. 0s disables scrubbing. " +
					"A rewind archive is verified at the shortest interval of the service's volumes.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Scrub })},
			{Name: "passthrough", Type: Bool, Class: Live, Example: "true",
				Doc:   "Accepted for compatibility with older specs. All reads use the kernel's cache of the volume.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Passthrough })},
			{Name: "compress", Type: Bool, Class: Live, Example: "true",
				Doc:   "Compresses replication traffic, for slow or metered links. All volumes of a service share one stream, which is compressed if any of them sets this key.",
				Level: 3, Scope: PerService, shared: ofVolumes(cluster.SharedCompress),
				field: at(func(v *V) any { return &v.Compress })},
			{Name: "suid", Type: Bool, Class: NextGrant, Example: "true", Doc: "Honors set-user-ID bits, set-group-ID bits and file capabilities on the volume. By default, it is mounted with nosuid.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Suid })},
			{Name: "dev", Type: Bool, Class: NextGrant, Example: "true", Doc: "Allows device files on the volume to be opened. By default, it is mounted with nodev.",
				Level: 3, Scope: PerBlock, field: at(func(v *V) any { return &v.Dev })},
		},
	}, func(s *cluster.ServiceSpec) *[]V { return &s.Volumes }, func(v *V) *string { return &v.Name })
}

func remoteBlock() *Block {
	type R = cluster.RemoteSpec
	return listed(&Block{
		Name: "remote", Label: SiteLabel, Level: 4, Class: Live, Doc: "A second site that can run the service, for disaster recovery. The service's volumes are replicated to it asynchronously. Memory regions are not.",
		levelIn: func(service any) (uint64, string) {
			if len(service.(*cluster.ServiceSpec).Volumes) == 0 {
				return 5, "remote blocks in services without a volume"
			}
			return 0, ""
		},
		Keys: []Key{
			{Name: "nodes", Type: List, Class: Live, Example: `["c"]`, Doc: "Remote nodes that keep a replica. Defaults to all nodes of that site.", syntax: nameSyntax,
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.Nodes })},
			{Name: "mode", Type: Word, Default: "async", Values: modes, Class: NextGrant, Doc: "Replication mode for the remote site. Only async is supported.",
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.Mode })},
			{Name: "max_lag", Type: Duration, Default: 30 * time.Second, Min: ms, Max: 30 * day, Class: Live, Only: &Cond{"mode", []string{"async"}},
				Doc:   "Maximum replication lag of the remote site. Exceeding it raises an alarm.",
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxLag })},
			{Name: "max_rate", Type: Size, Max: 1 << 44, Class: Live, Example: `"10MiB"`, Doc: "Maximum amount of data sent to each remote node per second. 0 means unlimited.",
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.MaxRate })},
			{Name: "compress", Type: Bool, Class: Live, Example: "true", Doc: "Compresses the traffic to this site, regardless of the volumes' `compress` setting.",
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.Compress })},
			{Name: "on_lag", Type: Word, Default: "alarm", Values: []string{"alarm", "slow"}, Class: Live,
				Doc:   "How to handle replication lag. With alarm, exceeding `max_lag` only raises an alarm. With slow, writers are also throttled to half of the remote replica's throughput before the limit is reached.",
				Level: 4, Scope: PerBlock, field: at(func(r *R) any { return &r.OnLag })},
		},
	}, func(s *cluster.ServiceSpec) *[]R { return &s.Remotes }, func(r *R) *string { return &r.Site })
}

func memoryBlock() *Block {
	type M = cluster.MemorySpec
	return listed(&Block{
		Name: "memory", Label: NameLabel, Level: 3, Class: NeedsStop, Doc: "A region of application memory that is replicated at checkpoints.",
		Keys: []Key{
			{Name: "size", Type: Size, Required: true, Min: 4096, Max: 1 << 40, Class: NeedsStop, Example: `"64MiB"`, Doc: "Size of the region.",
				Level: 3, Scope: PerBlock, field: at(func(m *M) any { return &m.Size })},
			{Name: "checkpoint", Type: Word, Default: "sync", Values: []string{"sync", "timed", "async"}, Class: NextGrant,
				Doc:   "Checkpoint mode. With sync, the application waits until the standby has each checkpoint. With timed, checkpoints are taken at the interval `every`. With async, the application does not wait.",
				Level: 3, Scope: PerBlock, field: at(func(m *M) any { return &m.Checkpoint })},
			{Name: "every", Type: Duration, Required: true, Min: ms, Max: day, Class: NextGrant, Example: `"100ms"`, Only: &Cond{"checkpoint", []string{"timed"}},
				Doc:   "Interval between timed checkpoints.",
				Level: 3, Scope: PerBlock, field: at(func(m *M) any { return &m.Every })},
		},
	}, func(s *cluster.ServiceSpec) *[]M { return &s.Memories }, func(m *M) *string { return &m.Name })
}
