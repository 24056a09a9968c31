package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/cluster/ticket"
	"github.com/hanode/hanode/internal/pbwire"
)

// Check says whether a leader may take the bytes of a command into the log. A member that meets a command there which it does not know must halt, and meets it
// again at each start: one mistake of one proposer would end every daemon for good.
func Check(b []byte) error {
	c, err := Decode(b)
	if err != nil {
		return err
	}
	if !c.known() {
		return errors.New("the leader does not know this command: upgrade hanode on every member first")
	}
	return nil
}

// known says whether Apply knows the command.
func (c *Command) known() bool {
	switch {
	case c.Level != nil:
		return c.Level.Level <= FeatureLevel
	case c.CheckPause != nil, c.Approval != nil, c.KeyChange != nil, c.OperatorSet != nil, c.GuestSet != nil, c.Avoid != nil, c.Appointment != nil,
		c.Ticket != nil, c.Vacate != nil, c.ArbiterSet != nil,
		c.Init != nil, c.MemberAdd != nil, c.MemberSet != nil, c.MemberRemove != nil, c.Join != nil, c.TokenCreate != nil, c.SpecApply != nil, c.Desired != nil,
		c.Pin != nil, c.AckAlarm != nil, c.Fork != nil, c.Settle != nil, c.Event != nil, c.Nop != nil,
		c.Grant != nil, c.Force != nil, c.Bump != nil, c.Degrade != nil, c.InSync != nil, c.Sticky != nil, c.Confirm != nil:
		return true
	}
	return c.Decision != nil && len(c.Unknown) == 0
}

// Nonsense says whether Decode failed at bytes that are no message at all. No version reads them, whatever it may have learned, so every member passes over such an
// entry of the log in the same way. Any other failure may be a newer version's doing, and halts the member.
func Nonsense(err error) bool { return errors.Is(err, pbwire.ErrMalformed) }

// Skipped is what such an entry came to.
func Skipped(index uint64) Outcome {
	return Outcome{Result: lock.Unknown, Index: index, Text: "this entry of the log is no command"}
}

// FromWitness says whether a command may come from a witness; nil: it may. A witness runs nothing and holds no data, and whoever has taken one over must not get the
// nodes with it. It asks for its own admission, tells of its own certificate and of events. It also hands on what nodes that do not reach the leader need to go on,
// and what it began itself as the leader: the log judges those commands by what they are based on, whoever brings them. What only people order, and all that gives
// somebody power over a node, has to come from a node.
func FromWitness(c *Command, name string) error {
	var what string
	switch {
	case c.SpecApply != nil:
		what = "a spec"
	case c.Init != nil, c.MemberAdd != nil, c.MemberRemove != nil, c.GuestSet != nil, c.ArbiterSet != nil:
		what = "a change of the members"
	case c.TokenCreate != nil, c.OperatorSet != nil, c.KeyChange != nil:
		what = "a key or an invitation"
	case c.Force != nil, c.Fork != nil:
		what = "a takeover by force"
	case c.Ticket != nil && slices.Contains([]ticket.Op{ticket.Give, ticket.Release, ticket.Inherit, ticket.Seize, ticket.Declare, ticket.Retire}, c.Ticket.Op):
		what = "a move between sites"
	case c.Approval != nil:
		what = "an approver's word"
	case c.Level != nil:
		what = "a new feature level"
	case c.MemberSet != nil:
		if m := c.MemberSet; m.Name != name || len(m.Addrs) > 0 || m.Site != "" || m.Drain || m.Undrain || m.Renew {
			what = "a change of a member"
		}
	}
	if what == "" {
		return nil
	}
	return fmt.Errorf("%s is not taken from the witness %s: give the order on a node that reaches the leader", what, name)
}
