package api

import "strings"

// Order is the part that all changing requests have in common.
type Order struct {
	Reason string `json:"reason" doc:"Why you run the operation. The first 1 KiB is recorded in the log."`
	Plan   bool   `json:"plan" doc:"Return the plan and change nothing. Operations that have no plan, such as 'token create' and 'rewind mark', refuse this field."`
	Base   uint64 `json:"base" doc:"The 'base' of a plan. The operation fails with 'moved' if the state has changed since then. 0 skips this check."`
	Who    string `json:"who" doc:"Ignored. The daemon sets it to the caller's name."`       // who ordered it; set by the server on the Unix socket, whatever the client says
	Via    string `json:"via" doc:"Ignored. The daemon sets it when it forwards a request."` // the member that passed it on; set by the server. Not "": it must not be passed on again

	// Discard names the services whose data the command may give up although it exists nowhere else.
	Discard []string `json:"discard,omitempty" doc:"Services whose data may be lost even though no other replica has it."`
	// SkipVerify overrides the checks of the target that precede a planned move.
	SkipVerify bool `json:"skip_verify,omitempty" doc:"Planned moves only: do not verify the target first."`
}

// ordered is a request that embeds Order.
type ordered interface{ order() *Order }

func (o *Order) order() *Order { return o }

// Set makes a request that of this order.
func (o *Order) Set(to Order) { *o = to }

// MaxReason is how many bytes of a reason are kept. It stands in the log of every member: a script may have put a program's output there.
const MaxReason = 1 << 10

func (o *Order) shorten() {
	if len(o.Reason) > MaxReason {
		const more = " ..."
		o.Reason = strings.ToValidUTF8(o.Reason[:MaxReason-len(more)], "") + more
	}
}

// StatusQuery asks for the status.
type StatusQuery struct {
	Local bool `json:"local" doc:"Report only what this node knows."`
}

// EventQuery asks for events. Zero times mean: no bound.
type EventQuery struct {
	Since   Time   `json:"since" doc:"Earliest time."`
	Until   Time   `json:"until" doc:"Latest time."`
	Follow  bool   `json:"follow" doc:"Keep the stream open until 'until', or until the client disconnects."`
	Limit   int    `json:"limit" doc:"Return only this many of the latest events. 0 returns all."`
	Service string `json:"service" doc:"Return only the events of this service."`
}

// AckRequest acknowledges an alarm: it stays until its cause is gone, but nags nobody.
type AckRequest struct {
	Order
	Code   string `json:"code" doc:"Alarm code."`
	Object string `json:"object" doc:"Service, member or link. If empty, all alarms with this code."`
}

// SpecText is a spec as it was written.
type SpecText struct {
	Version uint64 `json:"version"`
	At      Time   `json:"at"`
	By      string `json:"by"`
	Reason  string `json:"reason"`
	Text    string `json:"text" role:"read"`
}

// SpecChange is one line of the spec's history.
type SpecChange struct {
	Version  uint64 `json:"version"`
	At       Time   `json:"at"`
	By       string `json:"by"`
	Reason   string `json:"reason"`
	Decision string `json:"decision"`
	Summary  string `json:"summary" role:"read"` // "db: check sql every 1s to 2s"
}

// ApplyRequest replaces the spec.
type ApplyRequest struct {
	Order
	File        string       `json:"file" doc:"File name to use in diagnostics."`
	Text        string       `json:"text" doc:"The complete spec."`
	SpecVersion uint64       `json:"spec_version" doc:"Fail with 'moved' unless this is the current version. 0 skips this check."`
	Remove      List[string] `json:"remove" doc:"Services that may be deleted."`
}

// MoveRequest orders a switchover, failover or failback.
type MoveRequest struct {
	Order
	Service  string `json:"service" doc:"Service name."`
	All      bool   `json:"all" doc:"Failback only: all services."`
	To       string `json:"to" doc:"Target node. Defaults to the standby, or to the preferred node for a failback."`
	WaitSync bool   `json:"wait_sync" doc:"Failback only: wait until the target is in sync instead of failing."`

	RestartFirstMs Millis `json:"restart_first_ms,omitempty" doc:"Failover only: first restart the service on its active node, and move it only if it is not healthy within this time."`
}

// ForceRequest promotes a member that is not in sync.
type ForceRequest struct {
	Order
	Service     string       `json:"service" doc:"Service name."`
	To          string       `json:"to" doc:"Node to promote."`
	AcceptLoss  bool         `json:"accept_loss" doc:"Must be true."`
	Loses       Risk         `json:"loses" doc:"The 'risk' of the plan. The operation fails with 'moved' if the risk has grown."`
	VerifiedOff List[string] `json:"verified_off" doc:"Members that you have verified are powered off."`
}

// RecoverRequest forks the cluster to one member, after the majority was lost for good.
type RecoverRequest struct {
	Order
	Keep        string       `json:"keep" doc:"Name of this node."`
	VerifiedOff List[string] `json:"verified_off" doc:"All other members, which you have verified are powered off."`
}

// Actions of a ServiceRequest.
const (
	ActionStart   = "start"
	ActionStop    = "stop"
	ActionRestart = "restart"
	ActionClear   = "clear" // forget failures: held and failed end

	ActionAvoid      = "avoid"             // keep it off Node, for ForMs if that is given
	ActionAllow      = "allow"             // end that; Node "": for all
	ActionMoveAt     = "switchover-at"     // to Node, "": the standby
	ActionMoveCancel = "switchover-cancel" // the one that is arranged
)

// ServiceRequest orders a service.
type ServiceRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	Action  string `json:"action" doc:"One of the actions above."`
	Node    string `json:"node,omitempty" doc:"Node name. For a scheduled switchover it defaults to the standby."`
	ForMs   Millis `json:"for_ms,omitempty" doc:"How long to avoid the node."`
	At      Time   `json:"at,omitzero" doc:"Time of the scheduled switchover."`

	WholeGroup bool `json:"whole_group,omitempty" doc:"Apply the action to the whole group of the service. Not needed if 'service' is the name of a group and of no service."`
}

// PauseRequest pauses or resumes the automatic actions.
type PauseRequest struct {
	Order
	Service string `json:"service" doc:"Service name."`
	All     bool   `json:"all" doc:"All services."`
	ForMs   Millis `json:"for_ms" doc:"Pause only: its duration. 0 selects the default."`
}

// Goals of a WaitRequest.
const (
	WaitActive    = "active"
	WaitInSync    = "in-sync"
	WaitProtected = "protected"
)

// WaitRequest waits until a service has reached a state.
type WaitRequest struct {
	Service string `json:"service" doc:"Service name."`
	For     string `json:"for" doc:"State to wait for."`
}

// TokenRequest asks for a token that lets one member join once.
type TokenRequest struct {
	Order
	Role    string `json:"role" doc:"'node' or 'witness'."`
	TTLMs   Millis `json:"ttl_ms" doc:"How long the token is valid."`
	Replace string `json:"replace" doc:"Member that the new member replaces."`
}

// Token is a token. It is shown once and kept only as a hash.
type Token struct {
	Token    string       `json:"token"`
	Role     string       `json:"role"`
	Expires  Time         `json:"expires"`
	Replace  string       `json:"replace"`
	Decision string       `json:"decision"`
	Next     List[string] `json:"next"`
}

// MemberRequest changes one member.
type MemberRequest struct {
	Order
	Name      string       `json:"name" doc:"Member name."`
	Advertise string       `json:"advertise" doc:"Set only: the new address, as IP or IP:PORT."`
	Links     List[string] `json:"links" doc:"Set only: all additional addresses."`
	SetLinks  bool         `json:"set_links" doc:"Set only: apply 'links' even if the list is empty."`
	By        string       `json:"by" doc:"Has no effect."`
	Force     bool         `json:"force" doc:"Has no effect."`
	AllowDown bool         `json:"allow_down" doc:"Drain only: stop the services that cannot run on another node."`

	ReachedAt []string `json:"reached_at,omitempty" doc:"Set only: the public addresses for 'advertise' and 'links' behind NAT. An empty string means none, and an empty list means no change."`

	VerifiedOff List[string] `json:"verified_off,omitempty" doc:"Remove only: the member's name, if you have verified that it is powered off."`
}

// Leadership says who leads the group and since when.
type Leadership struct {
	Leader    string       `json:"leader"`
	Since     Time         `json:"since"`
	Term      uint64       `json:"term"`
	Preferred string       `json:"preferred"`
	Why       string       `json:"why"`
	Next      List[string] `json:"next"`
}

// LeaderRequest hands the leadership over. It moves no service.
type LeaderRequest struct {
	Order
	To string `json:"to" doc:"Member name."`
}

// LeaveRequest takes the asked member out of the cluster.
type LeaveRequest struct {
	Order
	Wipe  bool `json:"wipe" doc:"The caller will empty the state directory afterwards."`
	Force bool `json:"force" doc:"Leave even if services stop or lose their protection."`
}

// Version says what runs.
type Version struct {
	Version      string `json:"version"`
	Commit       string `json:"commit"`
	Go           string `json:"go"`
	FeatureLevel uint64 `json:"feature_level"`
	Node         string `json:"node"`                // "" for the command itself
	Installed    string `json:"installed,omitempty"` // what a restart of the daemon would start, if that is another version
}

// Bounds that both sides keep.
const (
	MaxRequest    = 1 << 20  // bytes of a request's body
	MaxReply      = 16 << 20 // bytes of an answer that is one object
	MaxLine       = 1 << 20  // bytes of one line of a stream
	DefaultSocket = "/run/hanode/hanode.sock"
	DefaultGroup  = "hanode"
)
