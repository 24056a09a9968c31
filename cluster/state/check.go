package state

import (
	"errors"

	"github.com/hanode/hanode/cluster/lock"
	"github.com/hanode/hanode/internal/base/pbwire"
)

// Check says whether a leader may take the bytes of a command into the log. A member that meets a command there which it does not know must halt, and meets it
// again at each start: one mistake of one proposer would end every daemon for good.
func Check(b []byte) error {
	c, err := Decode(b)
	if err != nil {
		return err
	}
	if !c.known() {
		return errors.New("the leader does not support this command; upgrade hanode on all members first")
	}
	return nil
}

// known says whether Apply knows the command.
func (c *Command) known() bool {
	switch {
	case c.Level != nil:
		return c.Level.Level <= FeatureLevel
	case c.Fence != nil, c.Partition != nil, c.Remount != nil:
		return true
	case c.CheckPause != nil, c.Approval != nil, c.KeyChange != nil, c.OperatorSet != nil, c.GuestSet != nil, c.Avoid != nil, c.Appointment != nil,
		c.Ticket != nil, c.Vacate != nil, c.ArbiterSet != nil, c.Rewind != nil, c.Job != nil,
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
	return Outcome{Result: lock.Unknown, Index: index, Text: "this log entry is not a valid command"}
}
