package region

import (
	"errors"
	"fmt"

	"github.com/hanode/hanode/replication/memory/wire"
)

// Errors that can be tested with errors.Is. The message of the returned error names the region and says what to do.
var (
	ErrFenced  = errors.New("this process is not active")                  // fenced, standby, or lease expired: exit, or wait for promotion
	ErrBusy    = errors.New("the region is in use by another process")     // also: too many pending checkpoints
	ErrLayout  = errors.New("the region has a different layout version")   // see Options.Layout
	ErrTooBig  = errors.New("the size is out of range")                    // see the spec
	ErrUnknown = errors.New("no such region")                              // see the spec
	ErrForeign = errors.New("this process does not belong to the service") // wrong user or cgroup
	ErrLogFull = errors.New("the message log is full")                     // create a checkpoint
	ErrAway    = errors.New("the memory server is unavailable")            // regions remain valid; the library reconnects automatically
)

var kinds = map[wire.Status]error{wire.NotActive: ErrFenced, wire.Busy: ErrBusy, wire.Layout: ErrLayout, wire.TooBig: ErrTooBig, wire.Unknown: ErrUnknown,
	wire.Foreign: ErrForeign, wire.LogFull: ErrLogFull, wire.Ended: ErrAway}

// answerError is an answer that is not OK.
type answerError struct {
	status wire.Status
	text   string
}

func (e *answerError) Error() string { return e.text }

func (e *answerError) Unwrap() error { return kinds[e.status] }

func away(service string, err error) error {
	return fmt.Errorf("service %s: %w: %w", service, ErrAway, err)
}
