package api

import (
	"slices"

	"github.com/hanode/hanode/failover/claim"
)

// Protection of a service, and of the cluster: the worst of its services.
const (
	Protected = "protected" // survives the next failure by itself
	Degraded  = "degraded"  // serving, but would not
	Down      = "down"      // not serving

	ProtectionUnknown = "unknown" // in a last known status (see Status.Unconfirmed), and until a daemon has the cluster's state
)

// Reasons of Degraded.
const (
	ReasonNoStandby      = "no-standby"
	ReasonStandbyBehind  = "standby-behind"
	ReasonWitnessLost    = "witness-lost"
	ReasonNoSpareVote    = "no-spare-vote" // the failure of one more member could leave no quorum
	ReasonApprovalNeeded = "approval-needed"
	ReasonPaused         = "paused"
	ReasonHeld           = "held"
	ReasonSiteSilent     = "site-silent" // it is away, and its site does not say that it holds it
	ReasonStartOrder     = "start-order" // a failover would wait for another member of its group
	ReasonDiskFull       = "disk-full"   // writes fail, because the active node's disk or the image of a volume is full
	ReasonOneVote        = "one-vote"    // the votes have not gone from 1 to 3 yet: any loss stops all

	ReasonFenceUnverified = "fence-unverified" // a node cannot be sure to fence it: after a failover it may run on two nodes
)

// States of a service.
const (
	StateStopped   = "stopped"
	StateStarting  = "starting"
	StateActive    = "active"
	StateMoving    = "moving"
	StateStopping  = "stopping"
	StateSuspended = "suspended"
	StateHeld      = "held"
	StateFailed    = "failed"
	StateAway      = "away" // another site holds it: Service.Site
)

// States of a member.
const (
	MemberUp       = "up"
	MemberSilent   = "silent"   // not heard; it may live
	MemberDown     = "down"     // known to be gone (it left, its daemon ended, or it was fenced)
	MemberJoining  = "joining"  // catching up, no vote yet
	MemberDraining = "draining" // its services are moving away
	MemberDrained  = "drained"  // carries no service until undrain
)

// Where a Status comes from.
const (
	SourceLive      = "live"       // the daemon, with a quorum behind it
	SourceLocal     = "local"      // the daemon, from what it knows by itself (--local, or no quorum)
	SourceLastKnown = "last-known" // the file that the daemon left; see LoadLastStatus
)

// Status is what `hanode status --json` prints. Keys are only ever added.
type Status struct {
	At       Time          `json:"at"`     // when it was true
	Node     string        `json:"node"`   // who answers
	Source   string        `json:"source"` // live, local, last-known
	AgeMs    Millis        `json:"age_ms"` // 0 unless last-known
	Cluster  Cluster       `json:"cluster"`
	Members  List[Member]  `json:"members"`
	Services List[Service] `json:"services"`
	Alarms   List[Alarm]   `json:"alarms"`
	Next     List[string]  `json:"next"` // commands that an operator would want now; may be empty

	Headline  *Headline  `json:"headline,omitempty"`  // for scripts; screens call incident.Headline, which also works with older daemons
	Incidents []Incident `json:"incidents,omitempty"` // active or not yet acknowledged, the most important first, without Services and Timeline
}

// Cluster is the group as a whole.
type Cluster struct {
	Name           string `json:"name"`
	ID             string `json:"id"`
	Protection     string `json:"protection"`
	LastProtection string `json:"last_protection,omitempty"` // in a last known status: the protection at Status.At
	Quorum         bool   `json:"quorum"`
	Votes          Votes  `json:"votes"`
	Leader         string `json:"leader"` // "" when there is none
	Profile        string `json:"profile"`
	LeaseMs        Millis `json:"lease_ms"`
	SpecVersion    uint64 `json:"spec_version"`
	FeatureLevel   uint64 `json:"feature_level"`
	Awaiting       string `json:"awaiting"` // without quorum: "w or b (2 of 3 votes needed)"; else ""

	MissingAddresses []string `json:"missing_addresses,omitempty"` // without quorum: the node's own addresses, if none of them is on an interface
	NotAdmitted      string   `json:"not_admitted,omitempty"`      // with quorum: why the cluster has not admitted this node since its daemon started

	QuorumLostAt Time        `json:"quorum_lost_at,omitzero"` // without quorum: when this node lost it, or started
	Partitions   [][2]string `json:"partitions,omitempty"`    // pairs of reachable members that cannot reach each other

	UnreachableSites []UnreachableSite `json:"unreachable_sites,omitempty"` // among those that share a service with this one
}

// UnreachableSite is another site that does not respond.
type UnreachableSite struct {
	Name     string `json:"name"`
	LastSeen Time   `json:"last_seen"` // null: not since the daemon started
}

// Votes counts the voters.
type Votes struct {
	Heard  int `json:"heard"`
	Total  int `json:"total"`
	Needed int `json:"needed"`
}

// Member is a node or a witness.
type Member struct {
	Name          string         `json:"name"`
	Role          string         `json:"role"` // node, witness
	Site          string         `json:"site"`
	State         string         `json:"state"`
	Vote          bool           `json:"vote"`
	Leader        bool           `json:"leader"`
	HeardMs       Millis         `json:"heard_ms"` // since it was last heard; -1: never; 0 for the member that answers
	Version       string         `json:"version"`
	ClockOffsetMs Millis         `json:"clock_offset_ms"`
	Links         List[Link]     `json:"links"`
	Operator      *OperatorState `json:"operator_state"` // drained, by whom and when; null when none
	NodeID        string         `json:"node_id"`
	Advertise     string         `json:"advertise"`
	ReachedAt     string         `json:"reached_at,omitempty"` // the public address of Advertise behind NAT

	ShutDown   bool   `json:"shut_down,omitempty"` // it is unreachable, and had announced a graceful shutdown
	StoppedRun uint64 `json:"-"`                   // the last run of its daemon that announced one

	Reaches map[string]List[Link] `json:"reaches,omitempty"` // of another node: its links to each member, as it sees them
}

// Link is one path to a member.
type Link struct {
	Address string `json:"address"`
	From    string `json:"from,omitempty"` // the own address of this path
	RTTMs   Millis `json:"rtt_ms"`
	State   string `json:"state"` // up, down
}

// OperatorState is a state that a person ordered. It survives reboots.
type OperatorState struct {
	State  string `json:"state"` // stopped, paused, drained, held
	By     string `json:"by"`
	Since  Time   `json:"since"`
	Until  Time   `json:"until"` // null: until undone
	Reason string `json:"reason"`
}

// Service is one service.
type Service struct {
	Name              string           `json:"name"`
	State             string           `json:"state"`
	Run               string           `json:"run"` // active, everywhere
	Protection        string           `json:"protection"`
	ProtectionReasons List[string]     `json:"protection_reasons"`
	LastProtection    string           `json:"last_protection,omitempty"` // in a last known status: the protection at Status.At
	IfActiveFails     string           `json:"if_active_fails"`           // for people; programs read Outlook
	Outlook           Outlook          `json:"outlook,omitempty"`         // absent from older daemons: see EffectiveOutlook
	Active            string           `json:"active"`                    // "" when nobody
	Standby           string           `json:"standby"`                   // "" when none
	StandbyState      string           `json:"standby_state"`             // in-sync, resync, behind, down, ""
	Nodes             List[string]     `json:"nodes"`
	ServedBy          []string         `json:"served_by,omitempty"` // if it runs everywhere: the nodes on which it is ready
	Site              string           `json:"site,omitempty"`      // that holds it, if it has two
	Group             string           `json:"group,omitempty"`
	GroupMembers      List[string]     `json:"group_members,omitempty"` // in start order
	Epoch             uint64           `json:"epoch"`
	Since             Time             `json:"since"` // of the state
	PausedUntil       Time             `json:"paused_until"`
	LeaseRemainingMs  Millis           `json:"lease_remaining_ms"`
	InSync            List[string]     `json:"in_sync"`
	Position          Position         `json:"position"`
	LagBytes          int64            `json:"lag_bytes"`
	LastMove          *LastMove        `json:"last_move"`
	Identity          List[Identity]   `json:"identity"`
	Names             List[DNSName]    `json:"names,omitempty"`
	Volumes           List[Volume]     `json:"volumes"`
	Archives          List[Archive]    `json:"archives,omitempty"` // with a rewind block: one for each archiving node, without ranges, gaps and bookmarks
	Regions           List[Region]     `json:"regions"`
	Processes         List[Process]    `json:"processes"`
	Listens           List[string]     `json:"listens,omitempty"`     // the ports of its processes, from its active: ":80" for all addresses
	ListensUDP        List[string]     `json:"listens_udp,omitempty"` // the same for UDP ports below 10000
	Checks            List[Check]      `json:"checks"`
	Operator          *OperatorState   `json:"operator_state"`
	Jobs              List[Job]        `json:"jobs,omitempty"`          // drill and backups
	Avoids            List[Avoided]    `json:"avoids,omitempty"`        // nodes that an operator keeps it off
	SwitchoverAt      *Arranged        `json:"switchover_at,omitempty"` // what is arranged
	Note              string           `json:"note"`                    // one sentence: why it is in this state; may be ""
	Suspensions       SuspensionCounts `json:"suspensions"`
	LocalProtection   string           `json:"local_protection,omitempty"` // with two sites: within the site that holds it
	Remote            *RemoteReplica   `json:"remote,omitempty"`           // with two sites, unless it is stopped
	Remedy            *Remedy          `json:"remedy,omitempty"`           // it is down, or may be, and does not start without this command

	Replication *Replication `json:"replication,omitempty"` // with a replication block

	OwnerState string `json:"owner_state,omitempty"` // if it is away: its state at the site that owns it, if that site has reported one

	RestartPending bool `json:"restart_pending,omitempty"` // the reporting node has yet to restart it for a spec change

	Recovering  bool `json:"recovering,omitempty"` // it is ready again, and counts as failed until it has stayed ready
	Provisional bool `json:"-"`                    // the reporting daemon is not admitted yet, so it does not know the epoch, InSync and PinnedTo

	UnservedSince Time   `json:"unserved_since,omitzero"` // when its current outage began, according to the availability history
	UnservedExact bool   `json:"-"`                       // if it is away: see Serving.DownExact
	PinnedTo      string `json:"pinned_to,omitempty"`     // the node that may serve it without a quorum, because the witness was lost or there is none
}

// Avoided is a node that a service is kept off.
type Avoided struct {
	Node  string `json:"node"`
	Until Time   `json:"until"` // null: until undone
	By    string `json:"by"`
}

// Arranged is a switchover at a time.
type Arranged struct {
	At     Time   `json:"at"`
	To     string `json:"to"`
	By     string `json:"by"`
	Reason string `json:"reason"`
	Missed string `json:"missed"` // why it was not carried out then; "": it is to come
}

// SuspensionCounts says how often writes or the application were held near the end of a lease.
type SuspensionCounts struct {
	Count   int    `json:"count"`
	TotalMs Millis `json:"total_ms"`
}

// Position is a place in the service's operation stream.
type Position struct {
	Epoch      uint64 `json:"epoch"`
	Generation uint64 `json:"generation"`
	Sequence   uint64 `json:"sequence"`
}

// LastMove is the newest move of a service. OutageMs ends when the VIP answered, ReadyMs when the application was ready;
// -1 means not yet.
type LastMove struct {
	Decision string `json:"decision"`
	Kind     string `json:"kind"` // failover, switchover, failback, force, start
	From     string `json:"from"`
	To       string `json:"to"`
	At       Time   `json:"at"`
	OutageMs Millis `json:"outage_ms"`
	ReadyMs  Millis `json:"ready_ms"`
	ReadyBy  string `json:"ready_by"` // the process or check whose success was awaited
	Reason   string `json:"reason"`   // "a stopped answering on all links"

	Rollback bool `json:"rollback,omitempty"` // this switchover reverted a planned move that had failed
}

// Identity is an address that the service answers on.
type Identity struct {
	Address   string `json:"address"`
	Interface string `json:"interface"`
	State     string `json:"state"`         // announced, held back, absent
	MAC       string `json:"mac,omitempty"` // the virtual MAC that moves with it
}

// Volume is a replicated tree.
type Volume struct {
	Name     string         `json:"name"`
	Path     string         `json:"path"`
	Mode     string         `json:"mode"`
	Copies   List[Copy]     `json:"copies"`
	SetAside List[SetAside] `json:"set_aside"`

	AckTimes List[Took] `json:"ack_times,omitempty"` // of the active, since its volume server started
}

// Copy is one member's copy of a volume.
type Copy struct {
	Member     string `json:"member"`
	State      string `json:"state"` // all, resync, behind, unknown
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"`
	RateBytes  int64  `json:"rate_bytes"`    // per second
	EtaMs      Millis `json:"eta_ms"`        // -1: not known
	Why        string `json:"why,omitempty"` // it cannot follow now

	Held         bool `json:"held,omitempty"`          // see the alarm replica-held; State is then resync, away or unknown
	Async        bool `json:"async,omitempty"`         // all volumes are in mode async, so State is behind even without any lag
	LaterVolumes int  `json:"later_volumes,omitempty"` // volumes that the resync has not reached, and that TotalBytes omits
}

// SetAside is what a member held beyond the fork: kept, never merged by itself.
type SetAside struct {
	Member       string `json:"member"`
	Set          string `json:"set"`
	Epoch        uint64 `json:"epoch"` // in which the last of the operations was done
	Operations   int64  `json:"operations"`
	Bytes        int64  `json:"bytes"`
	Acknowledged bool   `json:"acknowledged"`           // some may have been: a volume is not in mode sync, or no lossless failover is on record
	NeverSynced  bool   `json:"never_synced,omitempty"` // they may have been acknowledged, but no fsync had completed for them
	Do           string `json:"do"`                     // the command that shows it; "" when there is none

	Label string `json:"label,omitempty"` // the two flags in words; older versions omit it, and their flags are not reliable
}

// Claim returns what is proven about the writes in the set.
func (s SetAside) Claim() claim.Label { return claim.ReportedLabel(s.Label) }

// Labeled returns the set with a label and the flags that match it.
func (s SetAside) Labeled(l claim.Label) SetAside {
	s.Label, s.Acknowledged, s.NeverSynced = l.String(), l.MayBeAcknowledged(), l.MayBeAcknowledged() && !l.MayBeSynced()
	return s
}

// Region is a named piece of application memory.
type Region struct {
	Name      string `json:"name"`
	SizeBytes int64  `json:"size_bytes"`
	AgeMs     Millis `json:"age_ms"`  // of the newest checkpoint that is complete on the active (with --local: on the node that answers); -1: there is none
	State     string `json:"state"`   // of the copy that would take over: all, behind, away, no-standby, unknown
	LateMs    Millis `json:"late_ms"` // timed: how long its application has made no checkpoint, where that is too long
}

// Process is a process of a service.
type Process struct {
	Name     string `json:"name"`
	State    string `json:"state"`
	PID      int    `json:"pid"`
	Restarts int    `json:"restarts"`
}

// Check is a check of a service.
type Check struct {
	Name   string `json:"name"`
	State  string `json:"state"` // ok, failing, unknown, paused
	Output string `json:"output" role:"operate"`
	TookMs Millis `json:"took_ms"`
	From   string `json:"from"` // the member that ran it
}

// Alarm is a condition that a person should know of.
type Alarm struct {
	Code     string `json:"code"`
	Severity string `json:"severity"` // info, warn, crit
	Object   string `json:"object"`   // the service, member, link or volume
	Since    Time   `json:"since"`
	Text     string `json:"text"`
	Remedy   string `json:"remedy"`
	Decision string `json:"decision"`
	AckedBy  string `json:"acked_by"`
	Member   string `json:"member,omitempty"`   // which node told it
	Incident string `json:"incident,omitempty"` // the ID of the incident that it is part of
}

// What happens if the active dies: the values of if_active_fails.
func TakesOver(node string) string { return "automatic failover to " + node }

func DownUntil(node string) string { return "DOWN until " + node + " returns" }

// OthersGoOn is the value of a service that runs everywhere.
const OthersGoOn = "other nodes keep serving"

// NoMember is the From or To of a decision where there is no such member.
const NoMember = "nobody"

// Unconfirmed returns a last known status as programs should read it: the protection and the outlook are unknown,
// and the protection at that time is in LastProtection. Any other status is returned unchanged.
func (s *Status) Unconfirmed() *Status {
	if s.Source != SourceLastKnown {
		return s
	}
	out := *s
	out.Cluster.Protection, out.Cluster.LastProtection = ProtectionUnknown, s.Cluster.Protection
	out.Services = slices.Clone(s.Services)
	for i := range out.Services {
		out.Services[i].unconfirm()
	}
	return &out
}

func (s *Service) unconfirm() {
	s.Protection, s.LastProtection, s.LocalProtection = ProtectionUnknown, s.Protection, ""
	s.SetOutlook(OutlookUnknown, "unknown")
}

// Service returns the named service, or nil.
func (s *Status) Service(name string) *Service {
	for i := range s.Services {
		if s.Services[i].Name == name {
			return &s.Services[i]
		}
	}
	return nil
}

// Member returns the named member, or nil.
func (s *Status) Member(name string) *Member {
	for i := range s.Members {
		if s.Members[i].Name == name {
			return &s.Members[i]
		}
	}
	return nil
}
