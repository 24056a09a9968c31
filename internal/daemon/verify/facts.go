package verify

import (
	"net/netip"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/internal/api"
)

// Fact is a collected value, or the reason why it is unknown. The zero Fact is unknown, so a fact that
// a node of another version does not send makes its checks skipped.
type Fact[T any] struct {
	Value T      `json:"value,omitzero"`
	Known bool   `json:"known,omitempty"`
	Why   string `json:"why,omitempty"`
}

// Known wraps a value.
func Known[T any](v T) Fact[T] { return Fact[T]{Value: v, Known: true} }

// Of wraps the result of a call that may have failed.
func Of[T any](v T, err error) Fact[T] {
	if err != nil {
		return Fact[T]{Why: err.Error()}
	}
	return Known(v)
}

// Facts are the input of all checks.
type Facts struct {
	Now       time.Time
	Service   string // the service that was asked for; "": all
	Spec      *cluster.Spec
	Status    *api.Status
	Health    map[string]Fact[Health] // by member
	Nodes     []*Node                 // of both sites
	Certs     Fact[*api.CertStatus]
	Operators Fact[[]api.RemoteOperator]
	Upgrade   Fact[*api.UpgradeStatus]
	Sites     Fact[*api.SiteStatus]
	Arbiter   Fact[*api.ArbiterStatus]
	Decisions Fact[[]api.Decision]
	Fencing   map[string][]Fencer // by the node to be fenced
	Tokens    []time.Time         // when each unused join token expires
}

// Fencer is a node that may have to power off another one, with the result of its last test.
type Fencer struct {
	Node           string
	Tested, Broken bool
	Detail         string
}

// Health is what a member, which may be a witness, reports about itself by gossip.
type Health struct {
	Fsync       time.Duration // p99 of the Raft log; 0: not measured yet
	Lateness    time.Duration // 0: not measured yet
	ClockOffset time.Duration
	FreeBytes   uint64
	FreePercent uint8
	Realtime    bool
	EBPF        bool
	OldCode     bool
	Unhealthy   string // what the member reports as wrong with itself
	Unfit       string // why it cannot sustain the timing profile
}

// Node is what one node has collected.
type Node struct {
	Name     string
	Remote   bool   // it belongs to the other site
	Why      string // why it has not answered; nothing else is known then
	Host     Host
	Services map[string]*Deployment
	User     map[string]Fact[Exit] // results of the cluster's verify blocks

	Interrupted bool `json:"-"` // a command did not run to its end, so another attempt may find more
}

// Host describes a machine, whatever runs on it.
type Host struct {
	Why          string                  // why nothing could be collected
	Kernel       map[string]Fact[string] // the content of each of KernelFiles
	Arch         Fact[string]
	CPUs         Fact[int]
	Memory       Fact[map[string]int64] // /proc/meminfo, in bytes or as a count
	StealPercent Fact[float64]          // since boot
	MemoryStall  Fact[float64]          // percent of the last five minutes in which all tasks waited
	IOStall      Fact[float64]
	OOMKills     Fact[int64]
	OpenFiles    Fact[int64]    // the daemon's hard limit
	DegradedRAID Fact[[]string] // md devices
	FSErrors     Fact[[]string] // ext4 file systems with errors in their superblock
	MemoryErrors Fact[int64]    // uncorrectable
	NoCgroups    Fact[string]
	Unit         Fact[map[string]string] // settings of the daemon's systemd unit
	UnitEnabled  Fact[bool]
	AutoReboot   Fact[string] // the time at which unattended-upgrades reboots; "": never
	NeedsReboot  Fact[bool]
	MachineID    Fact[string] // a digest
	ClockSynced  Fact[bool]
	BootOffset   Fact[bool]   // the daemon's time namespace shifts CLOCK_BOOTTIME
	Suspends     Fact[string] // the setting that suspends an idle machine
	TimeZone     Fact[string]
	Locale       Fact[string]
	TrustStore   Fact[string] // a digest
	Confinement  Fact[string] // the state of SELinux and AppArmor
	FlushesRules Fact[string] // the enabled firewall configuration that flushes all nftables rules
	Interfaces   Fact[[]Interface]
	Watchdog     Fact[string] // why the watchdog of the spec cannot be used
	Routing      Fact[bool]   // a routing daemon is running
	StateFS      Fact[FileSystem]
	StateMode    Fact[uint32]
	CAKeyMode    Fact[uint32] // 0: the node has no ca.key
	AdminGroup   Fact[bool]
	Operators    Fact[[]string] // members of the operators' group
}

// Interface is a network interface that has an address.
type Interface struct {
	Name           string
	Prefixes       []netip.Prefix
	MTU            Fact[int64]
	Speed          Fact[int64] // Mbit/s
	Duplex         Fact[string]
	ErrorsPPM      Fact[int64] // per million packets
	CarrierChanges Fact[int64]
	DownPorts      Fact[[]string] // of a bond
	RPFilter       Fact[int64]    // the effective value
	ARPIgnore      Fact[int64]
	IPv6Disabled   Fact[bool]
}

// FileSystem is the file system of a directory.
type FileSystem struct {
	Point, Type, Device string
	Options             []string // of the mount and of the superblock
	Free, Size          int64
	FreeInodes, Inodes  int64 // 0 inodes: no limit
	NoJournal           bool  // it is known to be ext4 without a journal
}

// Aspect is one of the groups into which the validation of `apply` is divided.
type Aspect string

// The aspects of Deployment.Problems.
const (
	Programs    Aspect = "programs"
	Accounts    Aspect = "accounts"
	Directories Aspect = "directories"
	Units       Aspect = "units"
	UnitFencing Aspect = "unit-fencing"
	Subnets     Aspect = "subnets"
	Regions     Aspect = "regions"
	Disks       Aspect = "disks"
	Agents      Aspect = "agents"
	Others      Aspect = "others" // whatever else apply validates
	Features    Aspect = "features"
	Limits      Aspect = "limits"
	Rivals      Aspect = "rivals" // systemd also starts the program
	DNSUpdates  Aspect = "dns-updates"
)

// Deployment is what one node has of one service.
type Deployment struct {
	Why         string // why only Active, Unready and User are known
	Active      bool
	Unready     Fact[string] // the verdict of standby readiness
	Problems    map[Aspect]Fact[[]spec.Problem]
	Setup       Fact[spec.Facts] // users and same_files, as apply compares them
	Programs    []Program
	Volumes     []Volume
	StaticVIPs  Fact[[]string] // network configuration files that name a virtual IP
	HeldVIPs    Fact[[]string] // virtual IPs that are on an interface
	VIPDevices  Fact[[]string] // the interface of each virtual IP, in the order of the spec
	CronJobs    Fact[[]string] // crontabs that name the path of a volume
	ExposedKeys Fact[[]string] // TSIG keys that every user can read
	Approvers   Fact[[]string] // approvers that are not local users
	Denials     Fact[[]Denial] // by SELinux or AppArmor, latest first
	Enforcing   Fact[bool]     // SELinux
	User        map[string]Fact[Exit]

	Inputs map[string]string `json:"-"` // versions of the files that these facts depend on, by path
}

// Program is the program of one process on one node. The string facts are empty if nothing is wrong.
type Program struct {
	Process     string
	Argv        []string     // Podman only: the options that checks read
	Build       Fact[string] // build ID or digest
	Interpreter Fact[string]
	Format      Fact[string]
	Libraries   Fact[string]
	NoExec      Fact[string]
	Access      Fact[string] // the user cannot execute it
	WorkDir     Fact[string] // the user cannot enter it
	Writable    Fact[string] // any user can replace it
	EnvFile     Fact[string] // the environment file cannot be read
	EnvDigest   Fact[string]
	Agent       Fact[Agent]
	App         *App // nil: no application pack knows the program
}

// App is what an application pack collects about a program.
type App struct {
	Kind      string
	Config    string                  // path of the main configuration file
	Missing   Fact[[]string]          // configuration files, and files that they refer to
	Digest    Fact[string]            // of the configuration outside the volumes
	Files     map[string]string       // digests of the files with access rules, which Digest omits; nil from older versions
	Settings  Fact[map[string]string] // only the settings that checks read; never secrets
	Rejected  Fact[string]            // the message of the program's own configuration test
	DataDirs  Fact[[]string]          // where it keeps its data, without symbolic links
	Binds     Fact[[]netip.Addr]      // specific addresses that it listens on
	NoRunDir  Fact[string]            // the missing directory of its socket
	Versions  Fact[[2]string]         // PostgreSQL: major version of the program and of the data
	DataMode  Fact[uint32]            // PostgreSQL
	PIDReused Fact[int]               // PostgreSQL: the PID in postmaster.pid, if another process of its user has it here

	Unreadable bool // PostgreSQL: Rejected is about a file that it could not open
}

// Volume is one node's replica of a volume.
type Volume struct {
	Name      string
	FS        Fact[FileSystem]
	Mode      Fact[uint32]   // of the backing directory
	Unlisted  Fact[bool]     // its file system is in neither fstab nor a mount unit
	Links     Fact[[]string] // symbolic links to directories outside the volumes
	WriteRate Fact[int64]    // bytes per second, on the active node

	Label      Fact[string] // the SELinux label of its mount; empty without SELinux
	ImageBytes Fact[int64]  // disk space that its image occupies
}

// Exit is the result of a command.
type Exit struct {
	Code   int
	Output string
}

// Kernel settings and counters that checks read, as keys of Host.Kernel.
const (
	Release       = "/proc/sys/kernel/osrelease"
	BootID        = "/proc/sys/kernel/random/boot_id"
	LoadAverage   = "/proc/loadavg"
	ThreadsMax    = "/proc/sys/kernel/threads-max"
	PIDMax        = "/proc/sys/kernel/pid_max"
	Panic         = "/proc/sys/kernel/panic"
	FileNr        = "/proc/sys/fs/file-nr"
	NrOpen        = "/proc/sys/fs/nr_open"
	Overcommit    = "/proc/sys/vm/overcommit_memory"
	Conntracks    = "/proc/sys/net/netfilter/nf_conntrack_count"
	ConntrackMax  = "/proc/sys/net/netfilter/nf_conntrack_max"
	NonlocalBind  = "/proc/sys/net/ipv4/ip_nonlocal_bind"
	NonlocalBind6 = "/proc/sys/net/ipv6/ip_nonlocal_bind"
	LocalPorts    = "/proc/sys/net/ipv4/ip_local_port_range"
	ClockSource   = "/sys/devices/system/clocksource/clocksource0/current_clocksource"
)

// comparedSysctls affect applications, and so should be equal on all nodes of a service.
var comparedSysctls = []string{Overcommit, NrOpen, NonlocalBind, LocalPorts, "/proc/sys/vm/max_map_count", "/proc/sys/kernel/shmmax", "/proc/sys/kernel/sem",
	"/proc/sys/fs/aio-max-nr", "/proc/sys/net/core/somaxconn", "/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv4/ip_unprivileged_port_start"}

// KernelFiles are the files that Host.Kernel holds.
var KernelFiles = append([]string{Release, BootID, LoadAverage, ThreadsMax, PIDMax, Panic, FileNr, Conntracks, ConntrackMax, NonlocalBind6, ClockSource}, comparedSysctls...)
