package state

import (
	"bytes"
	"fmt"

	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/base/pbwire"
)

// FromWitness returns nil if a member may accept the command from the witness with the given name.
//
// This is an allow-list: a new command is refused until it is added here. A witness proposes its
// own admission, certificate and events. It also forwards automatic commands, both those of a node
// that cannot reach the leader and those that it began as the leader. Operator commands and
// statements about another site must come from a node.
func FromWitness(c *Command, name string) error {
	rest := *c // a message can set several commands, and each one must be allowed
	rest.At, rest.Who, rest.Reason = 0, "", ""
	rest.Unknown = nil // Check refuses a command that this version does not know
	rest.Join, rest.Event, rest.Decision, rest.Nop = nil, nil, nil, nil

	// The lock validates these against epochs and promises, regardless of the sender.
	rest.Grant, rest.Bump, rest.Degrade, rest.InSync, rest.Remount = nil, nil, nil, nil, nil
	rest.Sticky, rest.Confirm, rest.Settle, rest.Vacate = nil, nil, nil, nil

	rest.Partition = nil // a decision of the leader, which always leaves one side running

	if m := c.MemberSet; m != nil && bytes.Equal(pbwire.Marshal(m), pbwire.Marshal(&MemberSet{Name: name, Serial: m.Serial, CertEnd: m.CertEnd})) {
		rest.MemberSet = nil
	}
	// The failover limit holds a service, and on_failure = "stop" stops it.
	if d := c.Desired; d != nil && c.Who == "policy" && (d.Want == "hold" || d.Want == "stop") {
		rest.Desired = nil
	}
	// These only cancel a move, a takeover or automatic mode, and leave the ticket where it is. An active
	// that cannot send Disarm stops when it loses the arbiter.
	if t := c.Ticket; t != nil && len(t.With) == 0 && (t.Op == ticket.TakeBack || t.Op == ticket.Abandon || t.Op == ticket.Disarm) {
		rest.Ticket = nil
	}
	if f := c.Fence; f != nil && f.Op != FenceConfirm {
		rest.Fence = nil
	}
	if len(rest.Encode()) == 0 {
		return nil
	}
	return fmt.Errorf("the witness %s cannot submit or forward this command; run it on a node that can reach the leader", name)
}
