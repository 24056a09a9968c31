package decide

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/base/pbwire"
)

// Kind is the first byte that tells the frames of the lease channel apart.
type Kind byte

// The frames. Each is sent on every link; the channel drops what arrives twice.
const (
	KindBeat       Kind = 1
	KindRenew      Kind = 2
	KindAck        Kind = 3
	KindPromiseReq Kind = 4
	KindPromise    Kind = 5
	KindRelease    Kind = 6
	KindGranted    Kind = 7
	KindBundle     Kind = 8 // several frames, see Bundle
)

// Frame is a message of the lease channel.
type Frame interface{ Kind() Kind }

// Beat says that a member lives, whom it hears, and how its services are.
type Beat struct {
	Inc     cluster.Incarnation `pb:"1"`
	Heard   []Heard             `pb:"2"`
	Leader  cluster.MemberNo    `pb:"3"`
	Reports []Report            `pb:"4"`

	// A member that carries more services than one frame has room for reports in parts, to those that join them. To others it says what fits.
	Joins bool `pb:"5"` // the sender joins the parts of others
	Part  bool `pb:"6"` // of the services that are not named here, what was said before goes on

	Leaving  bool `pb:"10"` // the sender is shutting down (S1)
	Stopping bool `pb:"11"` // it needs the members that are shutting down until it has stopped its services (S2)
	Alone    bool `pb:"12"` // see Core.WritesAlone
}

// Heard is how long ago the sender heard a member.
type Heard struct {
	No cluster.MemberNo `pb:"1"`
	Ms uint32           `pb:"2"`
}

// Report is the sender's word on one service.
type Report struct {
	Service   cluster.ServiceNo `pb:"1"`
	Epoch     cluster.Epoch     `pb:"2"`
	Ready     bool              `pb:"3"`
	Unhealthy bool              `pb:"4"`
	Serving   bool              `pb:"5"` // it holds Epoch and has not ended its tenure

	// What the sender has found durable of the service's data, said only after a power loss of all that held them.
	Durable  bool               `pb:"6"`
	DurEpoch cluster.Epoch      `pb:"7"`
	DurGen   cluster.Generation `pb:"8"`
	DurSeq   uint64             `pb:"9"`

	NoTicket bool `pb:"10"` // its time from the arbiter has run out

	FenceDoubt bool `pb:"11"` // it cannot be sure to fence the service

	Replica cluster.ReplicaState `pb:"12"`

	WasReady bool `pb:"13"` // see plan.Report; never set together with Ready, so it needs no further space

	CheckFailed bool `pb:"14"` // see plan.Report; never set together with Ready or WasReady

	Unverified bool `pb:"15"` // see plan.Report; never set together with Serving, so it needs no further space

	VerifyFailed bool `pb:"16"` // see plan.Report

	DiskStalled bool `pb:"20"` // see plan.Report

	PingFails bool `pb:"21"` // see plan.Report
}

// Renew asks voters to extend the sender's leases. Sent is by the sender's clock and comes back in the Ack.
type Renew struct {
	Inc    cluster.Incarnation `pb:"1"`
	Sent   cluster.Instant     `pb:"2"`
	Leases []Lease             `pb:"3"`
}

// Lease is one service's part of a Renew or Ack.
type Lease struct {
	Service cluster.ServiceNo `pb:"1"`
	Epoch   cluster.Epoch     `pb:"2"`
	TTL     time.Duration     `pb:"3"`
	Refused bool              `pb:"4"`
	Highest cluster.Epoch     `pb:"5"` // with a refusal
}

// Ack answers a Renew.
type Ack struct {
	Inc       cluster.Incarnation `pb:"1"` // of the holder that asked
	Sent      cluster.Instant     `pb:"2"`
	VoterInc  cluster.Incarnation `pb:"3"`
	Leases    []Lease             `pb:"4"`
	VoterSets uint64              `pb:"5"`
}

// PromiseReq asks a voter never again to extend an epoch.
type PromiseReq struct {
	Service cluster.ServiceNo `pb:"1"`
	Epoch   cluster.Epoch     `pb:"2"`
}

// Promise answers it.
type Promise struct {
	Service cluster.ServiceNo   `pb:"1"`
	Epoch   cluster.Epoch       `pb:"2"`
	Inc     cluster.Incarnation `pb:"3"` // of the voter
	Yes     bool                `pb:"4"`
	In      time.Duration       `pb:"5"` // otherwise: ask again in so long
	Highest cluster.Epoch       `pb:"6"`
}

// Release says that the holder has ended its tenure: all is shut and nothing is in flight.
type Release struct {
	Service cluster.ServiceNo   `pb:"1"`
	Epoch   cluster.Epoch       `pb:"2"`
	Inc     cluster.Incarnation `pb:"3"`
	To      cluster.MemberNo    `pb:"4"` // to whom it should go; 0: to whom the leader chooses
	Why     string              `pb:"5"`
	What    string              `pb:"6"` // switchover, failover, failback, drain, restart (To is the sender), stop; empty: fenced
	By      string              `pb:"7"`
	Reason  string              `pb:"8"`  // the operator's
	Since   time.Duration       `pb:"9"`  // since the order, or since the last sign of life: the zero of the time line
	Flushed bool                `pb:"10"` // the volumes were drained before the tenure ended

	MissingPage bool `pb:"11"` // see Health
	Behind      bool `pb:"12"` // see Drained

	Trigger state.Trigger `pb:"13"`
}

// Granted tells at once what the log will tell a little later.
type Granted struct {
	Service cluster.ServiceNo `pb:"1"`
	Epoch   cluster.Epoch     `pb:"2"`
	To      lock.Holder       `pb:"3"`
	TTL     time.Duration     `pb:"4"`
	Index   uint64            `pb:"5"`
	Since   time.Duration     `pb:"6"` // since the zero of the time line
	// VoterSets is the number of the newest voter set that the log held then: who counts acknowledgements under older ones only must
	// not begin before its own log has come so far.
	VoterSets uint64             `pb:"7"`
	Gen       cluster.Generation `pb:"8"` // of the service's data, from this Grant on
	// TicketRev is the revision of the ticket at the Grant. A node whose log is behind it waits (T10).
	TicketRev uint64            `pb:"9"`
	Standbys  cluster.MemberSet `pb:"12"` // they stay in sync (T17); valid with Gen
}

func (*Beat) Kind() Kind       { return KindBeat }
func (*Renew) Kind() Kind      { return KindRenew }
func (*Ack) Kind() Kind        { return KindAck }
func (*PromiseReq) Kind() Kind { return KindPromiseReq }
func (*Promise) Kind() Kind    { return KindPromise }
func (*Release) Kind() Kind    { return KindRelease }
func (*Granted) Kind() Kind    { return KindGranted }

// EncodeFrame is the frame's payload.
func EncodeFrame(f Frame) []byte { return pbwire.Marshal(f) }

// DecodeFrame reads a payload.
func DecodeFrame(k Kind, b []byte) (Frame, error) {
	var f Frame
	switch k {
	case KindBeat:
		f = new(Beat)
	case KindRenew:
		f = new(Renew)
	case KindAck:
		f = new(Ack)
	case KindPromiseReq:
		f = new(PromiseReq)
	case KindPromise:
		f = new(Promise)
	case KindRelease:
		f = new(Release)
	case KindGranted:
		f = new(Granted)
	default:
		return nil, fmt.Errorf("unknown frame type %d", k)
	}
	if len(b) > 1200 {
		return nil, errors.New("frame exceeds 1200 bytes")
	}
	return f, pbwire.Unmarshal(b, f)
}

// Action is something that the shell does, in the order given.
type Action interface{ action() }

// Send sends a frame to a member, on every link.
type Send struct {
	To    cluster.MemberNo
	Frame Frame
}

// Propose hands a command to the group; the shell answers with Proposed.
type Propose struct {
	ID      uint64
	Command *state.Command
}

// An order names a tenure by any epoch from its Grant to its last Bump: no other tenure of the service has one of these. So a Bump changes nothing for an
// order that is being carried out. Whoever cannot carry one out answers it with an error.

// Prepare asks the node to make a service ready to be given up: to stop what is cold, in good order. Answer: Drained.
type Prepare struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Try     uint64 // how many moves were given up in this tenure before: tells the answer to one of these from that to this one
	Stop    bool   // it will not go anywhere: processes are stopped, hot ones too
	Sync    bool   // the power may be cut next, so all writes must be made durable
}

// Begin tells the node that it was granted a service; serving waits for the first Extend.
type Begin struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Since   time.Duration // since the zero of the time line, as far as it is known
}

// Extend moves the deadline of the gates. The first one of an epoch opens them.
type Extend struct {
	Service  cluster.ServiceNo
	Epoch    cluster.Epoch
	Grant    cluster.Epoch // with which the tenure began
	Deadline cluster.Instant
	TTL      time.Duration
	First    bool
}

// Lower takes back what the gates were given beyond what voters have acknowledged. Answer: Lowered.
type Lower struct {
	Service  cluster.ServiceNo
	Epoch    cluster.Epoch
	Deadline cluster.Instant
}

// Bumped changes the epoch of a running tenure. The page names the new one, with the deadline that it has, before the facts do.
type Bumped struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
}

// Close shuts the gates at once, and then everything else. Answer: Shut, when nothing is in flight any more.
type Close struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Why     string
	Planned bool // the processes were prepared; a hot one may live on as standby
}

// Restart orders the node to restart the service's processes in place.
type Restart struct {
	Service cluster.ServiceNo
	Why     string
	Ordered bool // by an operator: what was said of it before is over
}

// ResetRestarts makes the node forget the restarts that count toward the limit of on_failure. It restarts nothing.
type ResetRestarts struct{ Service cluster.ServiceNo }

func (ResetRestarts) action() {}

// Standby orders the node to run what a standby runs, or to stop it, because an operator has started or stopped the service.
type Standby struct {
	Service cluster.ServiceNo
	Barred  bool // the cause is a partition, and the processes must be killed: see Core.Barred
}

// Kick makes this member a candidate for the leadership at once.
type Kick struct{ Why string }

// Transfer hands the leadership to another member.
type Transfer struct {
	To  cluster.MemberNo
	Why string
}

// Announce makes the node announce its addresses again: members came back.
type Announce struct{}

// Joined says that the log has admitted this run.
type Joined struct{}

// SpecChanged says that the spec or the members changed.
type SpecChanged struct{}

// Alarm raises or clears an alarm of this member.
type Alarm struct {
	alarm.Alarm
	Clear bool // of such a one the code and the object are given
}

// OrderDone answers an Order.
type OrderDone struct {
	Service cluster.ServiceNo
	ID      uint64
	Err     error // nil: released, and granted to the target
	Epoch   cluster.Epoch
}

// Restore orders the node to bring a service back that was prepared for a move which does not take place.
type Restore struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
}

func (Send) action()        {}
func (Propose) action()     {}
func (Prepare) action()     {}
func (Begin) action()       {}
func (Extend) action()      {}
func (Lower) action()       {}
func (Bumped) action()      {}
func (Close) action()       {}
func (Restart) action()     {}
func (Standby) action()     {}
func (Kick) action()        {}
func (Transfer) action()    {}
func (Announce) action()    {}
func (Joined) action()      {}
func (SpecChanged) action() {}
func (Alarm) action()       {}
func (OrderDone) action()   {}
func (Restore) action()     {}

// Event is something that happened to this member.
type Event interface{ event() }

// Tick lets time pass; see Next.
type Tick struct{}

// Received is a frame from an authenticated member.
type Received struct {
	From  cluster.MemberNo
	Frame Frame
}

// Leadership says who leads the group, as far as Raft knows here, and whether it is this member with everything applied that
// was committed before its election.
type Leadership struct {
	Leader   cluster.MemberNo
	ServerID string // instead of Leader, where the member may not be known here yet
	Mine     bool
}

// Proposed answers Propose. An error means that the outcome is not known.
type Proposed struct {
	ID      uint64
	Outcome state.Outcome
	Err     error
}

// ErrMadeAnew answers a Prepare or an Order that came while the service was being made anew for its new spec. It passes by itself.
var ErrMadeAnew = errors.New("the service is being restarted to apply a spec change; try again in a moment")

// Drained answers Prepare, whose Epoch and Try it repeats. After ErrMadeAnew the core asks again.
type Drained struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Try     uint64
	Err     error
	Behind  bool // the standbys of a database in mode async may be missing commits
}

// Lowered answers Lower. An error means that a gate may still pass packets until the deadline of before.
type Lowered struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Err     error
}

// Shut answers Close. An error means that it could not be made sure that nothing is in flight: no Release then.
type Shut struct {
	Service cluster.ServiceNo
	Epoch   cluster.Epoch
	Err     error
}

// MadeAnew says that everything of a tenure here has ended in good order, because a change of the spec can take effect in no other way, and that the service
// is being made anew: it goes on here with its next Grant.
type MadeAnew struct {
	Service cluster.ServiceNo
	Since   cluster.Instant // when it last served
	Flushed bool            // its volumes were drained
	Err     error           // it could not be made sure that all has ended
}

// Health is the node's word on a service's processes and checks here.
type Health struct {
	Service   cluster.ServiceNo
	Ready     bool
	Unhealthy bool
	GaveUp    string // not empty: restarts are used up, or a check has failed for good, and how
	Then      string // what on_failure says is to follow: failover, stop, ignore
	Leave     string // not empty: it runs here and should go to a node that is ready for it, and why

	Outdated string // see plan.Active

	FenceDoubt bool // this node cannot be sure to fence it
	Standby    bool // Ready is about a standby, and says nothing of a tenure that has just begun

	CheckFailed bool // see plan.Report
	Unverified  bool // see plan.Report

	VerifyFailed bool // see plan.Report
	StartFailed  FailedStart
	Retrying     string // not empty: it is still down after on_failure called for a failover, and why
	MissingPage  bool   // it was given up only because its checks ask for something that the server does not have

	PingFails bool // see plan.Report
	NoClients bool // with Leave: none of its addresses can be reached
	Up        bool // the active service is ready now, even if not for long enough to count as healthy
	Served    bool // the active service has worked in this tenure, so a failure is not a failed start
}

// Order is an operator's order to move a service that this member holds.
type Order struct {
	ID      uint64
	Service cluster.ServiceNo
	To      string // empty: the best other node
	What    string // switchover, failover, failback
	By      string
	Reason  string

	Trigger state.Trigger

	at     cluster.Instant
	to     cluster.MemberNo
	flush  flushState
	behind bool        // see Drained
	failed FailedStart // when the move began; the service may become ready while its hooks run

	stickyAt cluster.Instant // when the service was last seen to be sticky during the move; 0: never
}

func (Tick) event()       {}
func (Received) event()   {}
func (Leadership) event() {}
func (Proposed) event()   {}
func (Drained) event()    {}
func (Shut) event()       {}
func (Lowered) event()    {}
func (MadeAnew) event()   {}
func (Health) event()     {}
func (*Order) event()     {}

// A bundle is several frames to one member in one datagram: what a member says at one moment wakes the other up once. Each is kind (1 byte), length (16 bits,
// big endian), payload. A bundle is not put into another one.

// bundleHead is what a frame takes besides its payload.
const bundleHead = 3

// Bundle puts an encoded frame into b, if no more than limit bytes come of it.
func Bundle(b []byte, k Kind, payload []byte, limit int) ([]byte, bool) {
	if len(b)+bundleHead+len(payload) > limit {
		return b, false
	}
	b = append(b, byte(k))
	b = binary.BigEndian.AppendUint16(b, uint16(len(payload)))
	return append(b, payload...), true
}

// Unbundle decodes a datagram: one frame, or those of a bundle in their order. A bundle of which one frame cannot be read is refused whole.
func Unbundle(k Kind, b []byte) ([]Frame, error) {
	if k != KindBundle {
		f, err := DecodeFrame(k, b)
		if err != nil {
			return nil, err
		}
		return []Frame{f}, nil
	}
	var out []Frame
	for len(b) > 0 {
		if len(b) < bundleHead {
			return nil, errors.New("truncated frame header in bundle")
		}
		k, n := Kind(b[0]), int(binary.BigEndian.Uint16(b[1:]))
		if b = b[bundleHead:]; n > len(b) {
			return nil, fmt.Errorf("truncated frame in bundle: got %d of %d bytes", len(b), n)
		}
		f, err := DecodeFrame(k, b[:n])
		if err != nil {
			return nil, err
		}
		out, b = append(out, f), b[n:]
	}
	return out, nil
}
