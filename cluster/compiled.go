package cluster

import (
	"encoding/json"
	"net/netip"
	"slices"
	"time"
)

// Spec is the compiled form of the cluster's spec: what cluster/spec makes of the file that operators write, with all
// defaults filled in. It is what the replicated state machine keeps and what every member decides by; its JSON keys are
// only ever added to.
type Spec struct {
	Profile         string              `json:"profile"`         // auto, ultrafast, fastest, fast, normal, wan
	Lease           time.Duration       `json:"lease,omitempty"` // overrides the profile's TTL; 0: the profile's
	MaxFailovers    int                 `json:"max_failovers"`
	FailoversWithin time.Duration       `json:"failovers_within"`
	ApplyNeedsAdmin bool                `json:"apply_needs_admin,omitempty"` // and so do orders that change or destroy a copy of a volume
	Nodes           map[string]NodeSpec `json:"nodes,omitempty"`
	Witnesses       map[string]NodeSpec `json:"witnesses,omitempty"`
	Services        []ServiceSpec       `json:"services"`
	Alerts          []AlertSpec         `json:"alerts,omitempty"` // for alarms of the cluster and of every service

	VerifyEvery  time.Duration `json:"verify_every,omitempty"` // 0: DefaultVerifyEvery
	VerifyIgnore []string      `json:"verify_ignore,omitempty"`
	Verifies     []VerifySpec  `json:"verifies,omitempty"`

	FenceDevices []FenceDeviceSpec `json:"fence_devices,omitempty"`

	ConsoleURL string `json:"console_url,omitempty"` // without a trailing slash
}

// NodeSpec is a node or witness block.
type NodeSpec struct {
	Site     string `json:"site"`
	Capacity int    `json:"capacity"` // % units of load
	Vote     bool   `json:"vote"`

	Watchdog        string        `json:"watchdog,omitempty"`
	WatchdogTimeout time.Duration `json:"watchdog_timeout,omitempty"` // 0: DefaultWatchdogTimeout
}

// ServiceSpec is a service block. Durations are nanoseconds in JSON.
type ServiceSpec struct {
	Name          string        `json:"name"`
	Nodes         []string      `json:"nodes"` // order of preference
	Run           string        `json:"run"`   // active, everywhere
	OnPartition   string        `json:"on_partition,omitempty"`
	Failover      string        `json:"failover"`
	Failback      string        `json:"failback"`
	SiteFailover  string        `json:"site_failover"`
	FailbackAfter time.Duration `json:"failback_after"`
	MaxLoss       time.Duration `json:"max_loss"`
	SiteTimeout   time.Duration `json:"site_timeout,omitempty"` // see TicketTime
	Approvers     []string      `json:"approvers,omitempty"`
	Requires      []string      `json:"requires,omitempty"`
	Apart         []string      `json:"apart,omitempty"`
	Group         string        `json:"group,omitempty"` // also set where After or Requires implies a group
	Joins         string        `json:"joins,omitempty"` // replaces Group while this site defers the membership
	After         []string      `json:"after,omitempty"`
	SameFiles     []string      `json:"same_files,omitempty"`
	Priority      int           `json:"priority"`
	Load          int           `json:"load"`
	Healthy       string        `json:"healthy"`             // all, any, N
	Detection     string        `json:"detection,omitempty"` // normal, fast; "": normal
	ColdStartWait time.Duration `json:"cold_start_wait"`
	AloneAck      string        `json:"alone_ack"`
	WitnessLost   string        `json:"witness_lost"` // protect, hold
	Fence         string        `json:"fence"`
	VIPs          []VIPSpec     `json:"vips,omitempty"`     // of this site
	FarVIPs       []VIPSpec     `json:"far_vips,omitempty"` // that only the other site takes
	Home          string        `json:"home,omitempty"`     // the site whose nodes the block lists; "": this one
	Hostname      string        `json:"hostname,omitempty"` // that its programs see; "": the node's
	DNS           []DNSSpec     `json:"dns,omitempty"`
	Volumes       []VolumeSpec  `json:"volumes,omitempty"`
	Disks         []DiskSpec    `json:"disks,omitempty"`
	Remotes       []RemoteSpec  `json:"remotes,omitempty"`
	Rewind        *RewindSpec   `json:"rewind,omitempty"`
	Memories      []MemorySpec  `json:"memories,omitempty"`
	Processes     []ProcessSpec `json:"processes,omitempty"`
	Checks        []CheckSpec   `json:"checks,omitempty"`
	OnFailure     OnFailure     `json:"on_failure"`
	Hooks         []HookSpec    `json:"hooks,omitempty"`
	Verifies      []VerifySpec  `json:"verifies,omitempty"`
	Drill         *DrillSpec    `json:"drill,omitempty"`
	Backups       []BackupSpec  `json:"backups,omitempty"`
	Alerts        []AlertSpec   `json:"alerts,omitempty"`

	Replication *ReplicationSpec `json:"replication,omitempty"`
	Readers     *ReadersSpec     `json:"readers,omitempty"`
}

// HasData says that the service has a volume, a region or a replication block, so that only an in-sync member may be granted it. How a region's checkpoints are made does
// not matter: one that has returned is held by every in-sync member.
func (s *ServiceSpec) HasData() bool { return s.HasFiles() || len(s.Memories) > 0 }

// HasFiles reports whether the service's replicas are on disk, in volumes or in a database's data directory. s may be nil.
func (s *ServiceSpec) HasFiles() bool {
	return s != nil && (len(s.Volumes) > 0 || s.Replication != nil)
}

// Process returns the named process, or nil.
func (s *ServiceSpec) Process(name string) *ProcessSpec {
	for i := range s.Processes {
		if s.Processes[i].Name == name {
			return &s.Processes[i]
		}
	}
	return nil
}

// Hot says that the service's processes run on the standby too and are promoted in place.
func (s *ServiceSpec) Hot() bool {
	for i := range s.Processes {
		if s.Processes[i].Standby == "hot" {
			return true
		}
	}
	return false
}

// VIPSpec is a vip block.
type VIPSpec struct {
	Prefix    netip.Prefix `json:"prefix"` // the address itself with its network's length
	Interface string       `json:"interface,omitempty"`
	MAC       string       `json:"mac"`      // own, virtual
	Announce  string       `json:"announce"` // start, ready
	Sites     []string     `json:"sites,omitempty"`

	Alternates []string `json:"alternate_interfaces,omitempty"` // used, in this order, while Interface has no link
	Routes     []string `json:"routes,omitempty"`               // see cluster/iproute
	Rules      []string `json:"rules,omitempty"`
}

// VolumeSpec is a volume block.
type VolumeSpec struct {
	Name        string        `json:"name"`
	Path        string        `json:"path"`
	Backing     string        `json:"backing"`
	Mode        string        `json:"mode"`
	MaxLag      time.Duration `json:"max_lag"`
	JournalSize int64         `json:"journal_size"`
	ResyncRate  int64         `json:"resync_rate"`
	Scrub       time.Duration `json:"scrub"` // between two comparisons of all copies; 0: never
	Passthrough bool          `json:"passthrough,omitempty"`
	Compress    bool          `json:"compress,omitempty"` // what goes to other nodes; one volume that asks for it is enough for all of the service
	Suid        bool          `json:"suid,omitempty"`     // mounted without nosuid
	Dev         bool          `json:"dev,omitempty"`      // mounted without nodev
	Layout      string        `json:"layout,omitempty"`   // "image"; empty: files
	Size        int64         `json:"size,omitempty"`     // of the image, in bytes
}

// Image reports whether the volume is a file system in one replicated image file.
func (v VolumeSpec) Image() bool { return v.Layout == "image" }

// RemoteSpec is a remote block: how the service's stream goes to the guests of another site.
type RemoteSpec struct {
	Site     string        `json:"site"`
	Nodes    []string      `json:"nodes,omitempty"` // guests that hold a copy; none: all of that site
	Mode     string        `json:"mode"`            // sync, sync-on-fsync, async
	MaxLag   time.Duration `json:"max_lag"`
	MaxRate  int64         `json:"max_rate"` // bytes/s; 0: no limit
	Compress bool          `json:"compress"`
	OnLag    string        `json:"on_lag,omitempty"` // alarm, slow
}

// RemoteOf is the remote block by which a guest of that site holds a copy of the service's data; nil: it holds none.
func (s *ServiceSpec) RemoteOf(guest, site string) *RemoteSpec {
	for i := range s.Remotes {
		if r := &s.Remotes[i]; r.Site == site && (len(r.Nodes) == 0 || slices.Contains(r.Nodes, guest)) {
			return r
		}
	}
	return nil
}

// MemorySpec is a memory block: a region that applications map and that the standby receives as checkpoints.
type MemorySpec struct {
	Name       string        `json:"name"`
	Size       int64         `json:"size"`
	Checkpoint string        `json:"checkpoint"`      // sync, timed, async
	Every      time.Duration `json:"every,omitempty"` // timed only
}

// ProcessSpec is a process block. Exactly one of Start, Systemd and OCF is set.
type ProcessSpec struct {
	Name         string            `json:"name"`
	Start        []string          `json:"start,omitempty"`
	Systemd      string            `json:"systemd,omitempty"`
	OCF          string            `json:"ocf,omitempty"`
	Params       map[string]string `json:"params,omitempty"`
	Stop         []string          `json:"stop,omitempty"`
	StopSignal   string            `json:"stop_signal"` // TERM, INT, ...
	StopTimeout  time.Duration     `json:"stop_timeout"`
	StartTimeout time.Duration     `json:"start_timeout"`
	Ready        string            `json:"ready"`   // checks, started, notify
	Standby      string            `json:"standby"` // cold, hot
	Promote      []string          `json:"promote,omitempty"`
	User         string            `json:"user,omitempty"`
	Group        string            `json:"group,omitempty"`
	Groups       []string          `json:"groups,omitempty"` // in addition to those of User
	Umask        string            `json:"umask,omitempty"`  // four octal digits; "": 0022
	NoNewPrivs   bool              `json:"no_new_privileges,omitempty"`
	Dir          string            `json:"dir"`
	Env          map[string]string `json:"env,omitempty"`
	EnvFile      string            `json:"environment_file,omitempty"` // read at each start; Env wins
	RuntimeDir   string            `json:"runtime_directory,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"` // names as in Capabilities
	MemoryMax    int64             `json:"memory_max"`
	FilesMax     int               `json:"files_max"`

	Effect         string        `json:"effect,omitempty"`          // OCF: an AgentEffect; "": as in the table of agents
	MonitorEvery   time.Duration `json:"monitor_every,omitempty"`   // OCF; 0: as the metadata advises
	MonitorTimeout time.Duration `json:"monitor_timeout,omitempty"` // OCF; 0: as the metadata advises

	AllowUnfenced bool `json:"allow_unfenced,omitempty"` // it may hand work to another daemon

	SignalAfterStop bool `json:"signal_after_stop,omitempty"`
}

// Account is the user and group that a hook, an exec check or an alert program runs as. The zero value is the daemon's own account.
type Account struct {
	User  string `json:"user,omitempty"`
	Group string `json:"group,omitempty"` // "": the user's primary group
}

// CheckSpec is a check block. Exactly one kind is set; Target or Argv goes with it.
type CheckSpec struct {
	Name      string        `json:"name"`
	Kind      string        `json:"kind"`             // tcp, http, postgres, mysql, redis, dns, smtp, rpc, ping, exec, systemd, ocf, heartbeat, plugin, file, disk, raid
	Target    string        `json:"target,omitempty"` // tcp "host:port", http URL, ...
	Argv      []string      `json:"argv,omitempty"`   // exec
	Every     time.Duration `json:"every"`
	Timeout   time.Duration `json:"timeout"`
	Failures  int           `json:"failures"`
	For       time.Duration `json:"for,omitempty"`
	From      []string      `json:"from"`
	OnFailure *OnFailure    `json:"on_failure,omitempty"`
	Strict    bool          `json:"strict,omitempty"` // see package failover/remedy
	Account                 // exec

	Params       map[string]string `json:"params,omitempty"`        // ocf
	Depth        int               `json:"depth,omitempty"`         // ocf: OCF_CHECK_LEVEL
	PasswordFile string            `json:"password_file,omitempty"` // mysql, redis
	Program      string            `json:"program,omitempty"`       // rpc: a name or number; "": rpcbind
	MaxAge       time.Duration     `json:"max_age,omitempty"`       // file
	MinFree      int64             `json:"min_free,omitempty"`      // disk

	AllowUnfenced bool `json:"allow_unfenced,omitempty"` // exec: it may hand work to another daemon
}

// OnFailure says what happens when a process exits or a check fails.
type OnFailure struct {
	Restarts   int           `json:"restarts"`
	Within     time.Duration `json:"within"`
	Backoff    time.Duration `json:"backoff"`
	BackoffMax time.Duration `json:"backoff_max"`
	Then       string        `json:"then"` // failover, stop, ignore
}

// HookSpec is a hook block.
type HookSpec struct {
	Name    string        `json:"name"`
	At      string        `json:"at"` // before-start, after-start, before-stop, ...
	Exec    []string      `json:"exec"`
	Timeout time.Duration `json:"timeout"`
	Account
	Process string `json:"process,omitempty"` // runs with the account, environment and directory of this process
	MayFail bool   `json:"may_fail,omitempty"`

	AllowUnfenced bool `json:"allow_unfenced,omitempty"` // it may hand work to another daemon
}

// AlertSpec is an alert block.
type AlertSpec struct {
	Name     string        `json:"name"`
	Kind     string        `json:"kind"` // exec, mail, webhook, syslog, console
	Target   string        `json:"target,omitempty"`
	Argv     []string      `json:"argv,omitempty"`
	Severity string        `json:"severity"` // info, warn, crit
	Repeat   time.Duration `json:"repeat"`
	Combine  bool          `json:"combine,omitempty"` // exec, webhook
	Account                // exec
}

// ExcludesVote reports whether the block of a node says vote = false.
func (s *Spec) ExcludesVote(node string) bool {
	n, ok := s.Nodes[node]
	return ok && !n.Vote
}

// Service returns the named service, or nil. s may be nil, as it is before the first spec is applied.
func (s *Spec) Service(name string) *ServiceSpec {
	if s == nil {
		return nil
	}
	for i := range s.Services {
		if s.Services[i].Name == name {
			return &s.Services[i]
		}
	}
	return nil
}

// OtherSite names the site that this one shares the service with; "": none, or s is nil.
func (s *ServiceSpec) OtherSite() string {
	if s == nil || len(s.Remotes) == 0 {
		return ""
	}
	return s.Remotes[0].Site
}

// Encode is the form in which the log keeps the compiled spec.
func (s *Spec) Encode() ([]byte, error) { return json.Marshal(s) }

// DecodeSpec reads what Encode wrote.
func DecodeSpec(b []byte) (*Spec, error) {
	s := new(Spec)
	if err := json.Unmarshal(b, s); err != nil {
		return nil, err
	}
	return s, nil
}
